//! `/dispatches`: creates dispatches and reports the state of their deliveries.
//!
//! A *dispatch* is a restart, a push or a custom message for any number of agents. It has one *delivery* per agent.
//! For a selector, the deliveries are created in steps, which is called *expanding* the dispatch.

mod recipients;
pub(crate) mod response;
mod target;

use std::sync::Arc;

use ampora_api_types::dispatches::{
    self as rest, CANCEL_DISPATCH, CREATE_DISPATCH, DEFAULT_EXPIRY_SECONDS, DispatchDryRun, DispatchList,
    DispatchQuery, LIST_DISPATCHES, NewAction, NewDispatch, NewMessage, NoOptions, RestartPlan, SHOW_DISPATCH,
};
use ampora_api_types::paging::PageQuery;
use ampora_changes::scan::STRIDE;
use ampora_fleet::proposal::{CancelDispatch, CreateDispatch, ExpandDispatch};
use ampora_fleet::records::{Dispatch, DispatchAction, DispatchState, Target};
use ampora_fleet::rows::RowKey;
use ampora_fleet::state::limits::{EXPAND_SCAN_MAX, EXPIRY_MAX_MS, EXPIRY_MIN_MS};
use ampora_ids::DispatchId;
use ampora_proto::capabilities::agent;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{StatusCode, header};
use serde_json::json;

use self::recipients::Recipients;
use self::response::{describe_dispatch, summarize};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::paging::{PageRequest, Paged};
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{OPERATOR, Route, VIEWER};

pub(super) const RESOURCE: Resource = Resource {
    tag: "dispatches",
    text: "Restarts, pushes and custom messages to agents, and their deliveries.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::number("{id}", "The number of a dispatch.", "1")],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_DISPATCHES, VIEWER, list)
            .description("Deliveries are not included.")
            .returns(200, "A page of results"),
        Route::write(CREATE_DISPATCH, OPERATOR, create)
            .description(
                "A restart or custom message is delivered at most once, a configuration push at \
                 least once. A missing capability causes 409 if the target is one agent, and a \
                 `failed` delivery if it is a selector. A dispatch that matches no agent is `done` \
                 immediately. `agents` and `filter` skip agents that are not connected or lack the \
                 capability. A restart of more than ten agents runs in batches, and stops when \
                 `rollout.block_after_failures` agents are not healthy again in time.",
            )
            .example(json!({
                "action": {"restart": {}},
                "target": {"selector": "env=staging"},
                "ttl_seconds": 600,
            }))
            .returns(202, "The dispatch with the first page of its deliveries")
            .response_header("Location", "The path of the dispatch.")
            .response::<DispatchDryRun>(200, "With `dry_run`, the number of recipients")
            .errors(&[Code::AgentNotFound, Code::InvalidSelector, Code::LacksCapability, Code::TooManyAffected]),
        Route::new(SHOW_DISPATCH, VIEWER, show).returns(200, "The dispatch").errors(&[Code::DispatchNotFound]),
        Route::write(CANCEL_DISPATCH, OPERATOR, cancel)
            .description("Deliveries that were already sent are not affected.")
            .returns(200, "The dispatch with the first page of its deliveries")
            .errors(&[Code::DispatchNotFound, Code::InvalidParameter]),
    ]
}

/// Validates the action and returns it with the capability bits that it requires.
fn parse_action(action: NewAction) -> Result<(DispatchAction, u64), Problem> {
    match (action.restart, action.push_config, action.custom_message) {
        (Some(NoOptions {}), None, None) => Ok((DispatchAction::Restart, agent::ACCEPTS_RESTART_COMMAND)),
        (None, Some(NoOptions {}), None) => Ok((DispatchAction::PushConfig, agent::ACCEPTS_REMOTE_CONFIG)),
        (None, None, Some(message)) => Ok((parse_message(message)?, 0)),
        _ => Err(Problem::at(
            Code::ValidationFailed,
            "/action",
            "action must have exactly one of restart, push_config and custom_message",
        )),
    }
}

fn parse_message(message: NewMessage) -> Result<DispatchAction, Problem> {
    let invalid = |pointer, text: &str| Problem::at(Code::ValidationFailed, pointer, text);
    if message.capability.is_empty() {
        return Err(invalid("/action/custom_message/capability", "the capability must not be empty"));
    }
    let data = BASE64_STANDARD
        .decode(message.data_base64)
        .map_err(|_| invalid("/action/custom_message/data_base64", "the data is not base64"))?;
    Ok(DispatchAction::CustomMessage {
        capability: message.capability.into(),
        message_type: message.r#type.into(),
        data,
    })
}

/// Converts `ttl_seconds` to milliseconds.
fn expiry_ms(seconds: Option<u64>) -> Result<u64, Problem> {
    let expiry_ms = seconds.unwrap_or(DEFAULT_EXPIRY_SECONDS).saturating_mul(1000);
    if !(EXPIRY_MIN_MS..=EXPIRY_MAX_MS).contains(&expiry_ms) {
        return Err(Problem::at(
            Code::ValidationFailed,
            "/ttl_seconds",
            format_args!("ttl_seconds must be from 1 to {}", EXPIRY_MAX_MS / 1000),
        ));
    }
    Ok(expiry_ms)
}

/// `POST /dispatches`.
async fn create(
    State(api): State<Api>,
    QueryParams(query): QueryParams<DispatchQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let form: NewDispatch = write.json()?;
    let is_dry_run = query.dry_run == Some(true);
    let (action, required_capabilities) = parse_action(form.action)?;
    let expires_in_ms = expiry_ms(form.ttl_seconds)?;
    let (target_choice, chosen_agents) = target::resolve(form.target, &api).await?;
    let index = api.index().await?;
    let recipients =
        Recipients::of(&index, &chosen_agents, target_choice.waits_for_offline(), &action, required_capabilities).await;
    // A retried request returns its original result, even if more agents match by now.
    let key = write.origin.idempotency.as_ref().map(|idempotency| RowKey::Idempotency(idempotency.key.clone()));
    let is_retry = key.is_some_and(|key| api.backend.view().fleet.row(&key).is_some());
    if is_dry_run || !is_retry {
        recipients.check_max_affected(query.max_affected.into_iter().chain(form.max_affected).min())?;
    }
    if is_dry_run {
        return Ok(Json(recipients.to_dry_run(&index.fleet)).into_response());
    }
    let is_paced = action == DispatchAction::Restart && form.plan != Some(RestartPlan::AllAtOnce);
    let proposal = CreateDispatch {
        action,
        target: target_choice.into_target(&recipients, is_paced),
        requires: required_capabilities,
        expires_in_ms,
    };
    let dispatch = write.propose(&api, proposal).await?;
    let dispatch = target::add_agents(&api, &write, dispatch, &recipients.agents).await?;
    if let Target::Agent(uid) = &dispatch.target {
        let view = api.backend.view();
        let session = view.fleet.agent(*uid).and_then(|record| view.fleet.valid_session(record));
        let owner = session.map(|session| session.node);
        ampora_base::observability::dispatches::count_accepted(owner, api.backend.status().node);
    } else {
        api.backend.dispatch_accepted(dispatch.id);
    }
    let dispatch = finish_if_unmatched(&api, &write, dispatch).await;
    let location = format!("/api/v1/dispatches/{}", dispatch.id);
    let page = first_delivery_page(&dispatch)?;
    let body = describe_dispatch(&api.backend.view(), &dispatch, &page, None);
    Ok((StatusCode::ACCEPTED, [(header::LOCATION, location)], Json(body)).into_response())
}

/// Completes a dispatch that matches no agent, so that the response already shows it as done.
///
/// The delivery task expands all other dispatches. It also completes this one if a proposal fails here.
async fn finish_if_unmatched(api: &Api, write: &WriteRequest, created: Arc<Dispatch>) -> Arc<Dispatch> {
    let Target::Selector(selector) = &created.target else {
        return created;
    };
    let view = api.backend.view();
    let search = view.fleet.search(Some(selector));
    let mut after = None;
    loop {
        let step = search.step(after, STRIDE);
        if !step.agents.is_empty() {
            return created;
        }
        if step.next.is_none() {
            break;
        }
        after = step.next;
        tokio::task::yield_now().await;
    }
    // No agent matches, so expand the dispatch to its end. Each step scans up to `EXPAND_SCAN_MAX` agents. Allow one
    // more step for the remainder, and one to read the result.
    let steps_max = view.fleet.agents_len() / EXPAND_SCAN_MAX + 2;
    for _ in 0..steps_max {
        let current = api.backend.view().fleet.dispatch(created.id).cloned();
        let Some(current) = current else {
            return created;
        };
        let DispatchState::Expanding { cursor } = current.state else {
            return current;
        };
        let dispatch = created.id;
        let proposal = ExpandDispatch { dispatch, cursor };
        let result = write.propose_step(api, proposal).await;
        if result.is_err() {
            return current;
        }
    }
    created
}

fn first_delivery_page(dispatch: &Dispatch) -> Result<PageRequest, Problem> {
    PageRequest::new(SHOW_DISPATCH.signature.path, None, &[Some(&dispatch.id.to_string())])
}

/// `GET /dispatches`, newest first, without deliveries.
async fn list(State(api): State<Api>, Paged(page, after): Paged<u64>) -> Json<DispatchList> {
    let view = api.backend.view();
    let dispatches = view.fleet.dispatches(after.map(DispatchId));
    page.respond(
        view.applied_index,
        dispatches,
        |dispatch| dispatch.id.0.to_be_bytes(),
        |dispatch| summarize(&view.fleet, dispatch),
    )
}

fn parse_id(text: &str) -> Result<DispatchId, Problem> {
    text.parse::<u64>()
        .map(DispatchId)
        .map_err(|_| Problem::at(Code::InvalidParameter, "/path/id", "the dispatch ID must be a number"))
}

/// `GET /dispatches/{id}` with a page of deliveries in uid order.
async fn show(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<PageQuery>,
) -> Result<Json<rest::Dispatch>, Problem> {
    let id = parse_id(&id)?;
    let view = api.backend.view();
    let dispatch = view.fleet.dispatch(id).cloned().ok_or_else(|| {
        Problem::new(Code::DispatchNotFound, format_args!("there is no restart, push or message {id}"))
    })?;
    let limit = query.limit.as_deref();
    let page = PageRequest::new(SHOW_DISPATCH.signature.path, limit, &[Some(&id.to_string())])?;
    let after = page.after(query.r#continue.as_deref())?;
    Ok(Json(describe_dispatch(&view, &dispatch, &page, after)))
}

/// `DELETE /dispatches/{id}`: cancels queued deliveries. Sent deliveries are not affected.
async fn cancel(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<rest::Dispatch>, Problem> {
    let id = parse_id(&id)?;
    let proposal = || CancelDispatch { dispatch: id };
    let mut cancelled = write.propose(&api, proposal()).await?;
    for _ in 0..CANCEL_STEPS_MAX {
        if !cancelled.more {
            break;
        }
        // Only the first step creates an audit record.
        cancelled = write.propose_step(&api, proposal()).await??;
    }
    let view = api.backend.view();
    let dispatch = view.fleet.dispatch(id).cloned().ok_or_else(|| {
        Problem::new(Code::DispatchNotFound, format_args!("there is no restart, push or message {id}"))
    })?;
    let page = first_delivery_page(&dispatch)?;
    Ok(Json(describe_dispatch(&view, &dispatch, &page, None)))
}

/// Maximum number of Raft log entries per cancellation: a million deliveries in steps of 256.
const CANCEL_STEPS_MAX: usize = 4_096;

#[cfg(test)]
mod bulk_tests;
#[cfg(test)]
mod tests;

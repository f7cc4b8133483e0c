//! `/dispatches`: sends instructions to agents and reports the state of their deliveries.
//!
//! A *dispatch* is one instruction, such as a restart, for any number of agents. It has one *delivery* per agent. For a
//! selector, the deliveries are created in steps, which is called *expanding* the dispatch.

mod recipients;
pub(crate) mod response;
mod spec;
mod target;

use std::sync::Arc;

use ampora_proto::capabilities::agent;
use ampora_raft::fleet::limits::{EXPAND_SCAN_MAX, EXPIRY_MAX_MS, EXPIRY_MIN_MS};
use ampora_raft::ids::{DispatchId, InstanceUid};
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{CancelDispatch, CreateDispatch, ExpandDispatch, Proposal};
use ampora_raft::records::{Action, Dispatch, DispatchState, Target};
use ampora_raft::rows::RowKey;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{StatusCode, header};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use self::recipients::Recipients;
use self::response::{DispatchBody, DispatchList, DispatchSummary, describe_dispatch};
pub(crate) use self::spec::operations;
use self::target::NewTarget;
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::paging::{ListKind, PageRequest, take};
use crate::http::problem::{Code, Problem};
use crate::http::reject::outcome_error;
use crate::resources::agents::STRIDE;
use crate::resources::groups::dry_run::ChangeQuery;

/// The default for `expires_in_seconds`.
const DEFAULT_EXPIRY_SECONDS: u64 = 3600;

/// Pagination parameters for dispatches and deliveries.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct DispatchListQuery {
    limit: Option<String>,
    r#continue: Option<String>,
}

/// An instruction to send to agents.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewDispatch {
    action: NewAction,
    target: NewTarget,
    /// Seconds after which queued deliveries expire. Defaults to 3600.
    #[schema(minimum = 1, maximum = 604_800, default = 3600)]
    expires_in_seconds: Option<u64>,
    /// Fails the request with 409 `too_many_affected` if more agents would receive the instruction.
    max_affected: Option<usize>,
    /// A restart of more than ten agents runs in batches unless this is `all-at-once`. Other actions have no batches.
    pace: Option<RestartPace>,
}

/// The action to perform. Exactly one field must be set.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewAction, min_properties = 1, max_properties = 1)]
struct NewAction {
    /// Restarts the agent at most once. The restart is not repeated if the agent's node fails.
    restart: Option<NoOptions>,
    /// Offers the desired configuration again, even if the agent rejected it.
    push_config: Option<NoOptions>,
    custom_message: Option<NewMessage>,
}

/// A custom message, which the server passes on without interpreting it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewMessage {
    /// A custom capability that the agent announces.
    #[schema(min_length = 1)]
    capability: String,
    r#type: String,
    #[serde(default)]
    #[schema(format = Byte)]
    data_base64: String,
}

/// An empty object.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NoOptions {}

/// How fast agents are restarted.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
enum RestartPace {
    /// In batches. Each batch starts once the agents of the previous batch are healthy again.
    SlowStart,
    /// All agents at the same time.
    AllAtOnce,
}

impl NewAction {
    /// Validates the action and returns it with the capability bits that it requires.
    fn into_action(self) -> Result<(Action, u64), Problem> {
        match (self.restart, self.push_config, self.custom_message) {
            (Some(NoOptions {}), None, None) => Ok((Action::Restart, agent::ACCEPTS_RESTART_COMMAND)),
            (None, Some(NoOptions {}), None) => Ok((Action::PushConfig, agent::ACCEPTS_REMOTE_CONFIG)),
            (None, None, Some(message)) => Ok((message.into_action()?, 0)),
            _ => Err(Problem::at(
                Code::ValidationFailed,
                "/action",
                "action must have exactly one of restart, push_config and custom_message",
            )),
        }
    }
}

impl NewMessage {
    fn into_action(self) -> Result<Action, Problem> {
        let invalid = |pointer, text: &str| Problem::at(Code::ValidationFailed, pointer, text);
        if self.capability.is_empty() {
            return Err(invalid("/action/custom_message/capability", "the capability must not be empty"));
        }
        let data = BASE64_STANDARD
            .decode(self.data_base64)
            .map_err(|_| invalid("/action/custom_message/data_base64", "the data is not base64"))?;
        Ok(Action::CustomMessage { capability: self.capability.into(), message_type: self.r#type.into(), data })
    }
}

/// Converts `expires_in_seconds` to milliseconds.
fn expiry_ms(seconds: Option<u64>) -> Result<u64, Problem> {
    let expiry_ms = seconds.unwrap_or(DEFAULT_EXPIRY_SECONDS).saturating_mul(1000);
    if !(EXPIRY_MIN_MS..=EXPIRY_MAX_MS).contains(&expiry_ms) {
        return Err(Problem::at(
            Code::ValidationFailed,
            "/expires_in_seconds",
            format_args!("expires_in_seconds must be from 1 to {}", EXPIRY_MAX_MS / 1000),
        ));
    }
    Ok(expiry_ms)
}

/// `POST /dispatches`.
pub(crate) async fn create(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let form: NewDispatch = write.json()?;
    let query = query.with_max_affected(form.max_affected);
    let (action, required_capabilities) = form.action.into_action()?;
    let expires_in_ms = expiry_ms(form.expires_in_seconds)?;
    let (target_choice, chosen_agents) = form.target.resolve(&api).await?;
    let index = api.index().await?;
    let recipients =
        Recipients::of(&index, &chosen_agents, target_choice.waits_for_disconnected(), &action, required_capabilities)
            .await;
    // A replayed request returns its original result, even if more agents match by now.
    let key = write.origin.idempotency.as_ref().map(|idempotency| RowKey::Idempotency(idempotency.key.clone()));
    let is_replay = key.is_some_and(|key| api.backend.view().fleet.row(&key).is_some());
    if query.is_dry_run() || !is_replay {
        recipients.check_max_affected(query.max_affected())?;
    }
    if query.is_dry_run() {
        return Ok(Json(recipients.to_dry_run()).into_response());
    }
    let is_paced = action == Action::Restart && form.pace != Some(RestartPace::AllAtOnce);
    let proposal = Proposal::CreateDispatch(CreateDispatch {
        action,
        target: target_choice.into_target(&recipients, is_paced),
        requires: required_capabilities,
        expires_in_ms,
    });
    let committed = write.propose(&api, proposal).await?;
    let Outcome::Dispatch(dispatch) = committed.outcome else {
        return Err(outcome_error(committed.outcome));
    };
    let dispatch = target::add_agents(&api, &write, dispatch, &recipients.agents).await?;
    if let Target::Agent(uid) = &dispatch.target {
        let view = api.backend.view();
        let session = view.fleet.agent(*uid).and_then(|record| view.fleet.valid_session(record));
        let owner = session.map(|session| session.node);
        ampora_base::telemetry::dispatches::count_accepted(owner, api.backend.status().node);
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
        let proposal = Proposal::ExpandDispatch(ExpandDispatch { dispatch, cursor });
        let result = api.backend.propose(write.step_origin(), proposal).await;
        if result.is_err() {
            return current;
        }
    }
    created
}

fn first_delivery_page(dispatch: &Dispatch) -> Result<PageRequest, Problem> {
    PageRequest::new(ListKind::Deliveries, None, &[Some(&dispatch.id.to_string())])
}

/// `GET /dispatches`, newest first, without deliveries.
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<DispatchListQuery>,
) -> Result<Json<DispatchList>, Problem> {
    let page = PageRequest::new(ListKind::Dispatches, query.limit.as_deref(), &[])?;
    let before = match page.after(query.r#continue.as_deref())? {
        None => None,
        Some(key) => {
            let id: [u8; 8] = key.try_into().map_err(|_| page.invalid_token())?;
            Some(DispatchId(u64::from_be_bytes(id)))
        }
    };
    let view = api.backend.view();
    let (items, next_token) = take(view.fleet.dispatches(before), &page, |dispatch| dispatch.id.0.to_be_bytes());
    Ok(Json(DispatchList {
        applied_index: view.applied_index,
        r#continue: next_token,
        items: items.into_iter().map(|item| DispatchSummary::of(item)).collect(),
    }))
}

fn parse_id(text: &str) -> Result<DispatchId, Problem> {
    text.parse::<u64>()
        .map(DispatchId)
        .map_err(|_| Problem::at(Code::InvalidParameter, "/path/id", "the dispatch ID must be a number"))
}

/// `GET /dispatches/{id}` with a page of deliveries in uid order.
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<DispatchListQuery>,
) -> Result<Json<DispatchBody>, Problem> {
    let id = parse_id(&id)?;
    let view = api.backend.view();
    let dispatch = view
        .fleet
        .dispatch(id)
        .cloned()
        .ok_or_else(|| Problem::new(Code::DispatchNotFound, format_args!("there is no dispatch {id}")))?;
    let limit = query.limit.as_deref();
    let page = PageRequest::new(ListKind::Deliveries, limit, &[Some(&id.to_string())])?;
    let after = page
        .after(query.r#continue.as_deref())?
        .map(|key| InstanceUid::from_slice(&key).map_err(|_| page.invalid_token()))
        .transpose()?;
    Ok(Json(describe_dispatch(&view, &dispatch, &page, after)))
}

/// `DELETE /dispatches/{id}`: cancels queued deliveries. Sent deliveries are not affected.
pub(crate) async fn cancel(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<Json<DispatchBody>, Problem> {
    let id = parse_id(&id)?;
    let proposal = || Proposal::CancelDispatch(CancelDispatch { dispatch: id });
    let mut committed = write.propose(&api, proposal()).await?;
    for _ in 0..CANCEL_STEPS_MAX {
        let Outcome::Deliveries { more, .. } = committed.outcome else {
            return Err(outcome_error(committed.outcome));
        };
        if !more {
            break;
        }
        // Only the first step creates an audit record.
        committed = api.backend.propose(write.step_origin(), proposal()).await?;
    }
    let view = api.backend.view();
    let dispatch = view
        .fleet
        .dispatch(id)
        .cloned()
        .ok_or_else(|| Problem::new(Code::DispatchNotFound, format_args!("there is no dispatch {id}")))?;
    let page = first_delivery_page(&dispatch)?;
    Ok(Json(describe_dispatch(&view, &dispatch, &page, None)))
}

/// Maximum number of log entries per cancellation: a million deliveries in steps of 256.
const CANCEL_STEPS_MAX: usize = 4_096;

#[cfg(test)]
mod bulk_tests;
#[cfg(test)]
mod tests;

//! `/agents`: lists agents and returns the data that they have reported.

mod adoption;
#[cfg(test)]
mod body_tests;
mod counts;
pub(crate) mod coverage;
pub(crate) mod credential;
mod desired_config;
#[cfg(test)]
mod desired_tests;
pub(super) mod failure;
pub(crate) mod faults;
pub(crate) mod filter;
mod forget;
pub(crate) mod history;
mod labels;
mod list;
#[cfg(test)]
mod list_tests;
mod log_stream;
#[cfg(test)]
mod manage_tests;
mod past;
mod raw;
pub(crate) mod response;
#[cfg(test)]
mod tests;
mod tree;

use std::sync::Arc;

use ampora_api_types::agents::{
    Agent, BodyQuery, COUNT_AGENTS, Components, DELETE_LABELS, EffectiveConfig, FORGET_AGENT, HealthTree,
    LIST_AGENT_HISTORY, LIST_AGENTS, PUT_LABELS, SHOW_ADOPTION, SHOW_AGENT, SHOW_AGENT_HEALTH, SHOW_COMPONENTS,
    SHOW_EFFECTIVE_CONFIG, SUGGEST_FILTERS,
};
use ampora_base::tasks::heavy;
use ampora_fleet::proposal::{NoteRead, RawBody};
use ampora_fleet::records::{AgentRecord, Role};
use ampora_fleet::state::Fleet;
use ampora_ids::{BodyHash, InstanceUid};
use axum::Json;
use axum::extract::State;
pub(crate) use response::AgentPresenter;
use serde_json::{Value, json};

use self::raw::RawAccess;
use crate::Api;
use crate::http::backend::{ReportedBodyRef, ReportedKind, View};
use crate::http::extract::{PathParams, QueryParams, ReadRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::read_error;
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{AcrossRegions, OPERATOR, Route, VIEWER};

pub(super) const RESOURCE: Resource = Resource {
    tag: "agents",
    text: "Agents, their reports and their configuration state.",
    routes_open_to_teams: &[
        routes,
        credential::routes,
        super::flow::routes,
        super::summary::routes,
        super::events::routes,
    ],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter {
        path_suffix: "{uid}",
        text: "The instance uid of an agent.",
        example: "018f6b1c-7a5d-7c3e-9b2a-4d5e6f708192",
        schema: || json!({"type": "string", "format": "uuid"}),
    }],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_AGENTS, VIEWER, list::list)
            .across_regions(AcrossRegions::List)
            .description("With `at`, returns their state at that time from the history in Postgres.")
            .returns(200, "A page of results")
            .errors(&[Code::HistoryUnavailable, Code::HistoryUnsupported, Code::InvalidSelector]),
        Route::new(COUNT_AGENTS, VIEWER, counts::counts)
            .across_regions(AcrossRegions::Counts)
            .returns(200, "The counts")
            .errors(&[Code::Forbidden, Code::InvalidSelector]),
        Route::new(SUGGEST_FILTERS, VIEWER, counts::suggestions)
            .across_regions(AcrossRegions::Object)
            .description("Keys whose value differs for each agent are suggested only if `text` names them.")
            .returns(200, "Values and keys")
            .errors(&[Code::Forbidden, Code::InvalidSelector]),
        Route::new(SHOW_AGENT, VIEWER, show)
            .across_regions(AcrossRegions::Agent)
            .returns(200, "The agent")
            .errors(&[Code::AgentNotFound, Code::InvalidParameter]),
        report_route(Route::new(SHOW_EFFECTIVE_CONFIG, VIEWER, effective_config)).returns(200, "The reported files"),
        report_route(Route::new(SHOW_AGENT_HEALTH, VIEWER, health)).returns(200, "The health tree"),
        report_route(Route::new(SHOW_COMPONENTS, VIEWER, components)).returns(200, "The reported components"),
        desired_config::route(),
        log_stream::route(),
        Route::new(LIST_AGENT_HISTORY, VIEWER, history::history)
            .description(
                "Secrets are redacted. The history of a forgotten agent is retained for \
                 `history.retention_days`. `coverage` says which events the page may lack.",
            )
            .returns(200, "A page of results")
            .errors(&[Code::AgentNotFound, Code::HistoryUnavailable, Code::HistoryUnsupported, Code::InvalidParameter]),
        Route::new(SHOW_ADOPTION, VIEWER, adoption::adoption)
            .description(
                "Stores nothing. Secrets become `${env:NAME}`. Known defaults of the collector, the \
                 OpAMP extension and the identity of the agent are removed. For an admin, values that are hidden \
                 elsewhere but are unlikely to be secrets stay, and such a read creates an audit record. For \
                 other roles, they become variables too, with a warning.",
            )
            .returns(200, "The draft")
            .errors(&[
                Code::AgentNotFound,
                Code::BodyUnavailable,
                Code::InvalidParameter,
                Code::LimitReached,
                Code::NotReported,
            ])
            .with_proposal_errors(),
        Route::write(FORGET_AGENT, OPERATOR, forget::forget)
            .description(
                "The agent must be disconnected. Its history is retained, and so are the labels that people gave it.",
            )
            .returns(204, "The agent was forgotten")
            .errors(&[
                Code::AgentConnected,
                Code::AgentNotFound,
                Code::ApprovalRequired,
                Code::InvalidParameter,
                Code::RolloutOpen,
            ]),
        labels_route(Route::change(PUT_LABELS, labels::put_labels))
            .description(
                "Server labels override reported labels with the same key. At most 32 are allowed. \
                 Keys consist of letters, digits, `.`, `_`, `/` and `-`; values must not contain \
                 control characters. Labels from the enrollment token are preserved.",
            )
            .example(json!({"team": "core"})),
        labels_route(Route::change(DELETE_LABELS, labels::delete_labels)),
    ]
}

/// Completes a route that reads a reported body.
fn report_route(route: Route) -> Route {
    route
        .across_regions(AcrossRegions::Object)
        .description(
            "Secrets are redacted unless an admin sets `raw`. A raw read is audited first, so it requires \
     a quorum. Returns 503 `body_unavailable` if no reachable node stores the body.",
        )
        .errors(&[Code::AgentNotFound, Code::BodyUnavailable, Code::InvalidParameter, Code::NotReported])
        .with_proposal_errors()
}

/// Completes a route that changes server labels.
fn labels_route(route: Route) -> Route {
    route
        .returns(200, "The updated agent, or a preview with `dry_run`")
        .errors(&[Code::AgentNotFound, Code::TooManyAffected])
        .with_approval()
}

/// Prevents viewers from selecting by redacted labels. With glob patterns, a viewer could otherwise guess their values
/// character by character.
///
/// # Errors
///
/// Returns 403 if a viewer's selector refers to such a label.
pub(crate) fn authorize_selector(selector: Option<&str>, role: Role) -> Result<(), Problem> {
    if role > Role::Viewer || !selector.is_some_and(ampora_redact::is_sensitive_selector) {
        return Ok(());
    }
    Err(Problem::at(
        Code::Forbidden,
        "/query/selector",
        "selecting by a label whose name suggests a secret requires the operator role",
    ))
}

/// Returns the redacted name of an agent, if it is known and has one.
pub(crate) fn agent_name(fleet: &Fleet, uid: InstanceUid) -> Option<Arc<str>> {
    Some(ampora_redact::text(fleet.agent(uid)?.description.name()).into())
}

/// Parses a UID path parameter.
pub(crate) fn parse_uid(text: &str) -> Result<InstanceUid, Problem> {
    InstanceUid::parse_str(text)
        .map_err(|_| Problem::at(Code::InvalidParameter, "/path/uid", "the agent UID must be a UUID"))
}

fn find_agent(view: &View, uid: &str) -> Result<Arc<AgentRecord>, Problem> {
    let uid = parse_uid(uid)?;
    view.fleet
        .agent(uid)
        .cloned()
        .ok_or_else(|| Problem::new(Code::AgentNotFound, format_args!("there is no agent {uid}")))
}

/// `GET /agents/{uid}`.
async fn show(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    reader: ReadRequest,
) -> Result<Json<Agent>, Problem> {
    let view = api.backend.view();
    let record = find_agent(&view, &uid)?;
    let mut presenter = AgentPresenter::new(&api, &view);
    presenter.fetch_live_details(std::slice::from_ref(&record)).await;
    Ok(Json(presenter.agent(&record, reader.caller.role)))
}

/// Describes an unredacted read of `body` for its audit record.
fn raw_read_note(record: &AgentRecord, body: RawBody, hash: Option<BodyHash>) -> NoteRead {
    NoteRead { agent: record.uid, body, hash }
}

/// Returns a reference to a body that the agent reported. It names the agent's body node, which stores the body.
pub(crate) fn body_ref(record: &AgentRecord, hash: BodyHash) -> ReportedBodyRef {
    ReportedBodyRef { hash, body_node: record.body_node }
}

fn not_reported(what: &str) -> Problem {
    Problem::new(Code::NotReported, format_args!("the agent has not reported {what}"))
}

fn body_unavailable() -> Problem {
    Problem::new(
        Code::BodyUnavailable,
        "no reachable node holds the report; the agent sends it again when it reconnects",
    )
}

/// `GET /agents/{uid}/effective-config`.
async fn effective_config(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<BodyQuery>,
    reader: ReadRequest,
) -> Result<Json<EffectiveConfig>, Problem> {
    let access = RawAccess::authorize(&query, &reader)?;
    let record = find_agent(&api.backend.view(), &uid)?;
    let hash = record.effective.ok_or_else(|| not_reported("an effective configuration"))?;
    let note = raw_read_note(&record, RawBody::EffectiveConfig, Some(hash));
    access.audit(&api, &reader, note).await?;
    let files = api.backend.reported_files(body_ref(&record, hash)).await.map_err(|error| read_error(&error))?;
    let shown_hash = api.backend.view().fleet.meta().hash_key.effective_hash(hash);
    let Some(files) = files else {
        return from_history(&api, access, record.uid, shown_hash).await.map(Json);
    };
    let files = heavy(move || files.iter().map(|file| access.present_file(file)).collect());
    Ok(Json(EffectiveConfig {
        files: files.await.map_err(|error| read_error(&error))?,
        hash: shown_hash.to_string(),
        redacted: !access.is_raw(),
        region: None,
    }))
}

/// Falls back to history if the body node cannot provide an effective configuration. History has
/// only the redacted form, under the keyed hash.
async fn from_history(
    api: &Api,
    access: RawAccess,
    agent: InstanceUid,
    hash: BodyHash,
) -> Result<EffectiveConfig, Problem> {
    if access.is_raw() {
        return Err(body_unavailable());
    }
    let stored = api.backend.history_config(agent, hash).await;
    let stored = stored.ok_or_else(body_unavailable)?;
    let parsing = heavy(move || {
        let config = serde_json::from_str(&stored).ok();
        config.map(raw::redacted_again)
    });
    let config = parsing.await.map_err(|error| read_error(&error))?;
    config.ok_or_else(body_unavailable)
}

struct ReportedJson {
    value: Value,
    is_truncated: bool,
}

/// Returns a reported body as JSON, redacted unless `access` is raw.
async fn read_reported_json(
    api: &Api,
    kind: ReportedKind,
    body: ReportedBodyRef,
    access: RawAccess,
) -> Result<ReportedJson, Problem> {
    let mut value = api
        .backend
        .reported_json(kind, body)
        .await
        .map_err(|error| read_error(&error))?
        .ok_or_else(body_unavailable)?;
    let task = heavy(move || {
        let is_truncated = tree::truncate(&mut value);
        access.redact_unless_raw(&mut value);
        ReportedJson { value, is_truncated }
    });
    task.await.map_err(|error| read_error(&error))
}

/// `GET /agents/{uid}/health`.
async fn health(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<BodyQuery>,
    reader: ReadRequest,
) -> Result<Json<Value>, Problem> {
    let access = RawAccess::authorize(&query, &reader)?;
    let record = find_agent(&api.backend.view(), &uid)?;
    let health = record.health.as_ref().ok_or_else(|| not_reported("its health"))?;
    let note = raw_read_note(&record, RawBody::Health, health.body);
    access.audit(&api, &reader, note).await?;
    let value = match health.body {
        Some(hash) => {
            let body = body_ref(&record, hash);
            let ReportedJson { value: mut tree, is_truncated } =
                read_reported_json(&api, ReportedKind::Health, body, access).await?;
            if is_truncated {
                tree["truncated"] = true.into();
            }
            tree
        }
        None => {
            let mut value = json!(HealthTree {
                healthy: health.healthy,
                last_error: health.last_error.clone(),
                status: health.status.clone(),
                ..HealthTree::default()
            });
            access.redact_unless_raw(&mut value);
            value
        }
    };
    Ok(Json(value))
}

/// `GET /agents/{uid}/components`.
async fn components(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<BodyQuery>,
    reader: ReadRequest,
) -> Result<Json<Components>, Problem> {
    let access = RawAccess::authorize(&query, &reader)?;
    let record = find_agent(&api.backend.view(), &uid)?;
    if record.profile.components_hash.is_none() && record.profile.components.is_none() {
        return Err(not_reported("its components"));
    }
    let note = raw_read_note(&record, RawBody::Components, record.profile.components);
    access.audit(&api, &reader, note).await?;
    let ReportedJson { value: components, is_truncated } = match record.profile.components {
        Some(hash) => read_reported_json(&api, ReportedKind::Components, body_ref(&record, hash), access).await?,
        None => ReportedJson { value: Value::Null, is_truncated: false },
    };
    Ok(Json(Components {
        truncated: is_truncated.then_some(true),
        components,
        hash: record.profile.components_hash.as_ref().map(hex::encode),
        region: None,
    }))
}

//! `/agents`: lists agents and returns the data that they have reported.

mod adoption;
#[cfg(test)]
mod body_tests;
pub(crate) mod counts;
mod failure;
pub(crate) mod faults;
pub(crate) mod filter;
mod forget;
mod history;
mod labels;
mod list;
#[cfg(test)]
mod list_tests;
#[cfg(test)]
mod manage_tests;
mod past;
mod raw;
pub(crate) mod response;
mod spec;
#[cfg(test)]
mod tests;
mod tree;

use std::sync::Arc;

pub(crate) use adoption::adoption;
use ampora_base::tasks::heavy;
use ampora_raft::ids::{BodyHash, InstanceUid};
use ampora_raft::proposal::{NoteRead, RawBody};
use ampora_raft::records::{AgentRecord, Role};
use ampora_raft::selector::Selector;
use ampora_view::redact;
use axum::Json;
use axum::extract::State;
pub(crate) use forget::forget;
pub(crate) use history::history;
pub(crate) use labels::{delete_labels, put_labels};
pub(crate) use list::list;
pub(crate) use response::AgentPresenter;
use serde_json::{Value, json};
pub(crate) use spec::operations;

use self::raw::{BodyQuery, Components, EffectiveConfig, HealthTree, RawAccess};
use self::response::Agent;
use crate::Api;
use crate::http::backend::{ReportedBodyRef, ReportedKind, View};
use crate::http::extract::{PathParams, QueryParams, ReadRequest};
use crate::http::problem::{Code, Problem, ProblemDetail};
use crate::http::reject::read_error;

/// The number of records to scan before yielding to other tasks. Scanning them takes a few hundred microseconds.
pub(crate) const STRIDE: usize = 1024;

/// Parses a selector in a request.
///
/// # Errors
///
/// Returns 422 with the position of the syntax error.
pub(crate) fn parse_selector(text: &str, pointer: &str) -> Result<Selector, Problem> {
    Selector::parse(text).map_err(|error| {
        Problem::new(Code::InvalidSelector, &error.message).with(ProblemDetail {
            pointer: Some(pointer.to_owned()),
            line: Some(1),
            column: Some(error.offset as u64 + 1),
            detail: error.message,
        })
    })
}

/// Prevents viewers from selecting by redacted labels. With glob patterns, a viewer could otherwise guess their values
/// character by character.
///
/// # Errors
///
/// Returns 403 if a viewer's selector refers to such a label.
pub(crate) fn authorize_selector(selector: Option<&str>, role: Role) -> Result<(), Problem> {
    if role > Role::Viewer || !selector.is_some_and(redact::is_sensitive_selector) {
        return Ok(());
    }
    Err(Problem::at(
        Code::Forbidden,
        "/query/selector",
        "selecting by a label whose name suggests a secret requires the operator role",
    ))
}

/// Parses a UID path parameter.
fn parse_uid(text: &str) -> Result<InstanceUid, Problem> {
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
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    reader: ReadRequest,
) -> Result<Json<Agent>, Problem> {
    let view = api.backend.view();
    let record = find_agent(&view, &uid)?;
    let mut presenter = AgentPresenter::new(&api, &view);
    presenter.fetch_live_details(std::slice::from_ref(&record)).await;
    Ok(Json(presenter.agent(&record).redacted_for(reader.caller.role)))
}

/// Describes an unredacted read of `body` for its audit record.
fn raw_read_note(record: &AgentRecord, body: RawBody, hash: Option<BodyHash>) -> NoteRead {
    NoteRead { agent: record.uid, body, hash }
}

/// Returns a reference to a body that the agent reported. It names the agent's home node, which stores the body.
pub(crate) fn body_ref(record: &AgentRecord, hash: BodyHash) -> ReportedBodyRef {
    ReportedBodyRef { hash, home: record.home }
}

fn not_reported(what: &str) -> Problem {
    Problem::new(Code::NotReported, format_args!("the agent has not reported {what}"))
}

fn body_unavailable(hash: BodyHash) -> Problem {
    Problem::new(
        Code::BodyUnavailable,
        format_args!("no reachable node holds the body {hash}; the agent sends it again when it reconnects"),
    )
}

/// `GET /agents/{uid}/effective-config`.
pub(crate) async fn effective_config(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<BodyQuery>,
    reader: ReadRequest,
) -> Result<Json<EffectiveConfig>, Problem> {
    let access = query.authorize_raw(&reader)?;
    let record = find_agent(&api.backend.view(), &uid)?;
    let hash = record.effective.ok_or_else(|| not_reported("an effective configuration"))?;
    let note = raw_read_note(&record, RawBody::EffectiveConfig, Some(hash));
    access.audit(&api, &reader, note).await?;
    let files = api.backend.reported_files(body_ref(&record, hash)).await.map_err(|error| read_error(&error))?;
    let Some(files) = files else {
        return from_history(&api, access, hash).await.map(Json);
    };
    let files = heavy(move || files.iter().map(|file| access.present_file(file)).collect());
    Ok(Json(EffectiveConfig {
        files: files.await.map_err(|error| read_error(&error))?,
        hash: hash.to_string(),
        redacted: !access.is_raw(),
    }))
}

/// Falls back to history if the home node cannot provide an effective configuration. History has
/// only the redacted form.
async fn from_history(api: &Api, access: RawAccess, hash: BodyHash) -> Result<EffectiveConfig, Problem> {
    if access.is_raw() {
        return Err(body_unavailable(hash));
    }
    let stored = api.backend.history_document(hash).await;
    let stored = stored.ok_or_else(|| body_unavailable(hash))?;
    let parsing = heavy(move || {
        let config = serde_json::from_str(&stored).ok();
        config.map(EffectiveConfig::redacted_again)
    });
    let config = parsing.await.map_err(|error| read_error(&error))?;
    config.ok_or_else(|| body_unavailable(hash))
}

/// Returns a reported body as JSON, redacted unless `access` is raw, and whether it was truncated.
async fn read_reported_json(
    api: &Api,
    kind: ReportedKind,
    body: ReportedBodyRef,
    access: RawAccess,
) -> Result<(Value, bool), Problem> {
    let mut value = api
        .backend
        .reported_json(kind, body)
        .await
        .map_err(|error| read_error(&error))?
        .ok_or_else(|| body_unavailable(body.hash))?;
    let task = heavy(move || {
        let is_truncated = tree::truncate(&mut value);
        access.redact_unless_raw(&mut value);
        (value, is_truncated)
    });
    task.await.map_err(|error| read_error(&error))
}

/// `GET /agents/{uid}/health`.
pub(crate) async fn health(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<BodyQuery>,
    reader: ReadRequest,
) -> Result<Json<Value>, Problem> {
    let access = query.authorize_raw(&reader)?;
    let record = find_agent(&api.backend.view(), &uid)?;
    let health = record.health.as_ref().ok_or_else(|| not_reported("its health"))?;
    let note = raw_read_note(&record, RawBody::Health, health.body);
    access.audit(&api, &reader, note).await?;
    let value = match health.body {
        Some(hash) => {
            let body = body_ref(&record, hash);
            let (mut tree, is_truncated) = read_reported_json(&api, ReportedKind::Health, body, access).await?;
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
pub(crate) async fn components(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<BodyQuery>,
    reader: ReadRequest,
) -> Result<Json<Components>, Problem> {
    let access = query.authorize_raw(&reader)?;
    let record = find_agent(&api.backend.view(), &uid)?;
    if record.components_hash.is_none() && record.components.is_none() {
        return Err(not_reported("its components"));
    }
    let note = raw_read_note(&record, RawBody::Components, record.components);
    access.audit(&api, &reader, note).await?;
    let (components, is_truncated) = match record.components {
        Some(hash) => read_reported_json(&api, ReportedKind::Components, body_ref(&record, hash), access).await?,
        None => (Value::Null, false),
    };
    Ok(Json(Components {
        truncated: is_truncated.then_some(true),
        components,
        hash: record.components_hash.as_ref().map(hex::encode),
    }))
}

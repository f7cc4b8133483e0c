//! `/agents/{uid}/labels`: manages an agent's server labels. They are set by operators and enrollment tokens, and
//! override the labels that the agent reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_changes::impact::agent_would_change;
use ampora_raft::fleet::limits::{
    SERVER_LABEL_KEY_BYTES_MAX, SERVER_LABEL_VALUE_BYTES_MAX, SERVER_LABELS_BYTES_MAX, SERVER_LABELS_MAX,
};
use ampora_raft::ids::InstanceUid;
use ampora_raft::proposal::{Proposal, SetLabels};
use ampora_rest::agents::{Agent, LabelsQuery, ServerLabels};
use ampora_rest::changes::WouldChange;
use axum::Json;
use axum::extract::State;

use super::parse_uid;
use super::response::AgentPresenter;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem, ProblemDetail};

/// `PUT /agents/{uid}/labels`: replaces the server labels.
pub(super) async fn put_labels(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<LabelsQuery>,
    write: WriteRequest,
) -> Result<Json<Agent>, Problem> {
    let labels = validate(write.json()?)?;
    set_labels(&api, &uid, query, &write, labels).await
}

/// `DELETE /agents/{uid}/labels`: removes the server labels.
pub(super) async fn delete_labels(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<LabelsQuery>,
    write: WriteRequest,
) -> Result<Json<Agent>, Problem> {
    set_labels(&api, &uid, query, &write, BTreeMap::new()).await
}

/// Proposes the labels and returns the updated agent, or a preview with `dry_run`.
async fn set_labels(
    api: &Api,
    uid: &str,
    query: LabelsQuery,
    write: &WriteRequest,
    labels: BTreeMap<Arc<str>, Arc<str>>,
) -> Result<Json<Agent>, Problem> {
    let uid = parse_uid(uid)?;
    protect_token_labels(&api.backend.view(), uid, &labels)?;
    let proposal = Proposal::SetLabels(SetLabels { agent: uid, labels: labels.into_iter().collect() });
    let dry_run = query.dry_run == Some(true);
    if dry_run || query.max_affected.is_some() {
        let before = api.backend.view();
        let (after, _) = api.change_context(write.step_origin()).apply_to_copy(&before, &proposal)?;
        let record = after.fleet.agent(uid);
        let is_config_changed = record.is_some_and(|record| agent_would_change(&before.fleet, &after.fleet, record));
        let is_connected = record.is_some_and(|record| after.fleet.session_valid(record));
        if is_config_changed && is_connected && query.max_affected == Some(0) {
            return Err(Problem::at(
                Code::TooManyAffected,
                "/query/max_affected",
                "this agent would change, 0 are allowed",
            ));
        }
        if dry_run {
            let mut body = agent_response(api, &after, uid)?;
            let affected_uid = (is_config_changed && is_connected).then_some(uid);
            let agents: Vec<InstanceUid> = affected_uid.into_iter().collect();
            body.dry_run = Some(true);
            body.would_change = Some(WouldChange {
                count: agents.len(),
                agents,
                disconnected: usize::from(is_config_changed && !is_connected),
            });
            return Ok(Json(body));
        }
    }
    write.submit(api, proposal).await?.check()?;
    agent_response(api, &api.backend.view(), uid).map(Json)
}

fn agent_response(api: &Api, view: &View, uid: InstanceUid) -> Result<Agent, Problem> {
    let record = super::find_agent(view, &uid.to_string())?;
    Ok(AgentPresenter::new(api, view).agent(&record))
}

/// Validates label syntax and size limits, and reports every violation.
fn validate(requested: ServerLabels) -> Result<BTreeMap<Arc<str>, Arc<str>>, Problem> {
    let mut violations = Vec::new();
    if requested.len() > SERVER_LABELS_MAX {
        violations.push((String::new(), format!("an agent may have at most {SERVER_LABELS_MAX} labels")));
    }
    let bytes: usize = requested.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > SERVER_LABELS_BYTES_MAX {
        violations
            .push((String::new(), format!("keys and values must not exceed {SERVER_LABELS_BYTES_MAX} bytes in total")));
    }
    for (key, value) in &requested {
        let pointer = label_pointer(key);
        violations.extend(key_error(key).map(|why| (pointer.clone(), why)));
        violations.extend(value_error(value).map(|why| (pointer, why)));
    }
    reject_violations(violations)?;
    let pair = |(key, value): (String, String)| (key.into(), value.into());
    Ok(requested.into_iter().map(pair).collect())
}

/// Rejects new values for the labels that the agent's enrollment token sets. A request may omit these labels, because
/// the agent keeps them anyway.
fn protect_token_labels(
    view: &View,
    uid: InstanceUid,
    requested: &BTreeMap<Arc<str>, Arc<str>>,
) -> Result<(), Problem> {
    let token_labels = view.fleet.token_labels(uid).iter();
    let changed = token_labels.filter(|(key, value)| requested.get(key).is_some_and(|new| new != value));
    let violations = changed.map(|(key, value)| {
        let detail = format!("the agent's enrollment token sets {key}={value}, which cannot be changed");
        (label_pointer(key), detail)
    });
    reject_violations(violations.collect())
}

/// Returns a validation error if there are violations, each given as a pointer and a message.
fn reject_violations(violations: Vec<(String, String)>) -> Result<(), Problem> {
    if violations.is_empty() {
        return Ok(());
    }
    let problem = Problem::new(Code::ValidationFailed, "the labels are not valid");
    let details = violations.into_iter().map(|(pointer, detail)| ProblemDetail {
        pointer: Some(pointer),
        detail,
        ..ProblemDetail::default()
    });
    Err(details.fold(problem, Problem::with))
}

/// Returns the JSON pointer of a label in the request body.
fn label_pointer(key: &str) -> String {
    format!("/{}", key.replace('~', "~0").replace('/', "~1"))
}

/// Returns an error message if selectors could not refer to a label by this key.
fn key_error(key: &str) -> Option<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'/' | b'-');
    let has_valid_start = key.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric());
    if !has_valid_start || key.len() > SERVER_LABEL_KEY_BYTES_MAX || !key.bytes().all(is_allowed) {
        return Some(format!(
            "a key must have 1 to {SERVER_LABEL_KEY_BYTES_MAX} letters, digits, '.', '_', '/' and \
             '-', and begin with a letter or digit"
        ));
    }
    let has_reserved_prefix = key.starts_with("reported.") || key.starts_with("server.");
    let is_field_name = matches!(key, "name" | "agent_type" | "agent_version");
    (has_reserved_prefix || is_field_name).then(|| "this key is reserved in selectors".to_owned())
}

fn value_error(value: &str) -> Option<String> {
    let is_invalid = value.len() > SERVER_LABEL_VALUE_BYTES_MAX || value.chars().any(char::is_control);
    is_invalid.then(|| {
        format!(
            "a value must have at most {SERVER_LABEL_VALUE_BYTES_MAX} bytes and no control \
             characters"
        )
    })
}

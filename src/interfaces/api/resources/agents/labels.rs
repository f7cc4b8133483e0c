//! `/agents/{uid}/labels`: manages an agent's server labels. They are set by operators and enrollment tokens, and
//! override the labels that the agent reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::agents::{Agent, LabelsQuery, ServerLabels};
use ampora_api_types::changes::ChangeQuery;
use ampora_changes::RequestedChange;
use ampora_fleet::proposal::{Edit, SetLabels};
use ampora_fleet::records::{FORGET_AFTER_LABEL, Role, TEAM_LABEL};
use ampora_fleet::state::limits::{
    SERVER_LABEL_KEY_BYTES_MAX, SERVER_LABEL_VALUE_BYTES_MAX, SERVER_LABELS_BYTES_MAX, SERVER_LABELS_MAX,
};
use ampora_ids::InstanceUid;
use axum::Json;
use axum::extract::State;

use super::parse_uid;
use super::response::AgentPresenter;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem, ProblemDetail};
use crate::http::run_change::{ChangeOutcome, NotApplied, run_change};

/// `PUT /agents/{uid}/labels`: replaces the server labels.
pub(super) async fn put_labels(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<LabelsQuery>,
    write: WriteRequest,
) -> Result<Json<Agent>, NotApplied> {
    let labels = validate(write.json()?)?;
    set_labels(&api, &uid, query, &write, labels).await
}

/// `DELETE /agents/{uid}/labels`: removes the server labels.
pub(super) async fn delete_labels(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<LabelsQuery>,
    write: WriteRequest,
) -> Result<Json<Agent>, NotApplied> {
    set_labels(&api, &uid, query, &write, BTreeMap::new()).await
}

/// Proposes the labels and returns the updated agent, or a preview with `dry_run`.
async fn set_labels(
    api: &Api,
    uid: &str,
    query: LabelsQuery,
    write: &WriteRequest,
    mut labels: BTreeMap<Arc<str>, Arc<str>>,
) -> Result<Json<Agent>, NotApplied> {
    let uid = parse_uid(uid)?;
    if write.caller.role == Role::Viewer {
        refuse_guesses(&labels)?;
    }
    protect_token_labels(&api.backend.view(), uid, &labels)?;
    keep_retention(&api.backend.view(), uid, &labels)?;
    if write.caller.role < Role::Admin {
        keep_team(&api.backend.view(), uid, &mut labels)?;
    }
    let edit = Edit::SetLabels(SetLabels { agent: uid, labels: labels.into_iter().collect() });
    let LabelsQuery { dry_run, max_affected, comment, skip_approval } = query;
    let query = ChangeQuery { dry_run, max_affected, comment, skip_approval, ..ChangeQuery::default() };
    let request = RequestedChange::new(vec![edit], &query)?;
    Ok(Json(match run_change(api, write, &request, query.is_dry_run()).await? {
        ChangeOutcome::DryRun(planned, ()) => Agent {
            dry_run: Some(true),
            effect: Some(planned.effect),
            ..agent_response(api, &planned.after, uid, write.caller.role)?
        },
        ChangeOutcome::Applied(applied) => {
            Agent { effect: Some(applied.effect), ..agent_response(api, &api.backend.view(), uid, write.caller.role)? }
        }
    }))
}

/// Refuses a team label that differs from the agent's team. A label with the same team is removed from `labels`, so
/// that the request cannot undo a concurrent move to another team.
fn keep_team(view: &View, uid: InstanceUid, labels: &mut BTreeMap<Arc<str>, Arc<str>>) -> Result<(), Problem> {
    match labels.remove(TEAM_LABEL).zip(view.fleet.agent(uid)) {
        Some((team, agent)) if agent.team() != Some(&team) => {
            let detail = "only an administrator can change the team of an agent";
            Err(Problem::at(Code::Forbidden, label_pointer(TEAM_LABEL), detail))
        }
        Some(_) | None => Ok(()),
    }
}

/// Refuses a change of the label that says after how long the agent is forgotten.
fn keep_retention(view: &View, uid: InstanceUid, labels: &BTreeMap<Arc<str>, Arc<str>>) -> Result<(), Problem> {
    match labels.get_key_value(FORGET_AFTER_LABEL).zip(view.fleet.agent(uid)) {
        Some(((key, value), agent)) if !agent.profile.server_labels.contains(&(Arc::clone(key), Arc::clone(value))) => {
            let detail = "only an enrollment token or rule sets this label, with --forget-after";
            Err(Problem::at(Code::ValidationFailed, label_pointer(key), detail))
        }
        Some(_) | None => Ok(()),
    }
}

/// Refuses labels that a viewer would read in redacted form. A dry run would tell whether a selector has their values.
fn refuse_guesses(labels: &BTreeMap<Arc<str>, Arc<str>>) -> Result<(), Problem> {
    let mut labels = labels.iter();
    match labels.find(|(key, value)| {
        ampora_redact::is_sensitive_selector(key) || ampora_redact::labelled(key, value) != ***value
    }) {
        Some((key, _)) => {
            let detail = "a label that may hold a secret requires the operator role";
            Err(Problem::at(Code::Forbidden, label_pointer(key), detail))
        }
        None => Ok(()),
    }
}

fn agent_response(api: &Api, view: &View, uid: InstanceUid, role: Role) -> Result<Agent, Problem> {
    let record = super::find_agent(view, &uid.to_string())?;
    Ok(AgentPresenter::new(api, view).agent(&record, role))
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
        let value = ampora_redact::labelled(key, value);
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

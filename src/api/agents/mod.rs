//! `/agents`: lists agents and serves their reports.

#[cfg(test)]
mod body_tests;
mod failure;
mod forget;
mod history;
mod labels;
#[cfg(test)]
mod manage_tests;
mod past;
mod raw;
pub(crate) mod response;
mod spec;
pub(crate) mod state;
#[cfg(test)]
mod tests;
mod tree;

use std::sync::Arc;

use ampora_raft::ids::{BodyHash, InstanceUid};
use ampora_raft::proposal::{NoteRead, RawBody};
use ampora_raft::records::{AgentRecord, Role};
use ampora_raft::selector::Selector;
use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::{IntoParams, ToSchema};

pub(crate) use forget::forget;
pub(crate) use history::history;
pub(crate) use labels::{delete_labels, put_labels};
pub(crate) use response::AgentPresenter;
pub(crate) use spec::operations;

use self::past::PastAgentList;
use self::raw::{BodyQuery, Components, EffectiveConfig, HealthTree, RawAccess};
use self::response::Agent;
use self::state::AgentState;
use super::Api;
use super::backend::{Reported, ReportedKind, View};
use super::extract::{PathParams, QueryParams, ReadRequest};
use super::paging::{List, Page};
use super::problem::{Code, Problem, ProblemDetail};
use super::reject::read_error;
use crate::tasks::heavy;
use crate::view::redact;

/// Number of records to scan before yielding, which takes a few hundred microseconds.
pub(crate) const STRIDE: usize = 1024;

/// The query of `GET /agents`.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct AgentListQuery {
    /// A label selector such as `env in (prod,staging), !legacy, team=core`. Supports `&&`, `||`,
    /// `!`, parentheses and `=~ glob`; `*` matches all agents.
    #[param(
        format = "ampora-selector",
        min_length = 1,
        max_length = 4096,
        example = "env=prod"
    )]
    selector: Option<String>,
    /// A case-insensitive substring of the name, UID, type or version.
    #[param(example = "edge")]
    q: Option<String>,
    /// `connected`, `stale` or `disconnected`.
    #[param(pattern = "^(connected|stale|disconnected)$", example = "connected")]
    state: Option<String>,
    /// The exact name of a group.
    #[param(example = "edge")]
    group: Option<String>,
    /// Returns the state at this RFC 3339 time from history. Cannot be combined with filters.
    #[param(format = DateTime, example = "2026-11-24T17:00:00Z")]
    at: Option<String>,
    limit: Option<String>,
    r#continue: Option<String>,
}

/// A page of current or historical agents.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum AgentPage {
    /// Without `at`.
    Current(AgentList),
    /// With `at`.
    Past(PastAgentList),
}

/// A page of agents, in uid order.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AgentList {
    items: Vec<Agent>,
    r#continue: Option<String>,
    applied_index: u64,
    /// The total number of agents. Present only if no filter is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    total: Option<usize>,
}

/// The parsed filters of an agent list.
struct Filter {
    selector: Option<Selector>,
    /// The search text, in lower case.
    needle: Option<String>,
    state: Option<AgentState>,
    group: Option<String>,
}

impl Filter {
    fn parse(query: &AgentListQuery) -> Result<Filter, Problem> {
        let selector = query
            .selector
            .as_deref()
            .map(|text| parse_selector(text, "/query/selector"))
            .transpose()?;
        let state = match query.state.as_deref() {
            None => None,
            Some(word) => Some(AgentState::parse(word).ok_or_else(|| {
                Problem::at(
                    Code::InvalidParameter,
                    "/query/state",
                    "state must be connected, stale or disconnected",
                )
            })?),
        };
        Ok(Filter {
            selector,
            needle: query
                .q
                .as_deref()
                .filter(|q| !q.is_empty())
                .map(str::to_lowercase),
            state,
            group: query.group.clone(),
        })
    }

    fn is_empty(&self) -> bool {
        self.selector.is_none()
            && self.needle.is_none()
            && self.state.is_none()
            && self.group.is_none()
    }

    /// Returns the selector to search by: the explicit one, or else that of the group.
    fn search_selector<'a>(&'a self, view: &'a View) -> Option<&'a Selector> {
        let group = self.group.as_deref();
        let group = group.and_then(|name| view.fleet.group(name));
        self.selector
            .as_ref()
            .or(group.map(|group| &group.selector))
    }

    /// Applies the filters that the selector search does not cover.
    fn matches(&self, record: &AgentRecord, view: &View, presenter: &AgentPresenter<'_>) -> bool {
        self.needle
            .as_ref()
            .is_none_or(|needle| contains(record, needle))
            && self.group.as_ref().is_none_or(|group| {
                let member = view.fleet.desired(record).group;
                member.is_some_and(|member| &*member.name == group)
            })
            && self
                .state
                .is_none_or(|state| presenter.state(record) == state)
    }
}

/// Returns whether the name, UID, type or version contains `needle`, ignoring case.
fn contains(record: &AgentRecord, needle: &str) -> bool {
    let description = &record.description;
    [
        &*description.name,
        &*description.agent_type,
        &*description.agent_version,
    ]
    .into_iter()
    .any(|text| text.to_lowercase().contains(needle))
        || record.uid.to_string().contains(needle)
}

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

/// `GET /agents`.
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<AgentListQuery>,
    reader: ReadRequest,
) -> Result<Json<AgentPage>, Problem> {
    let role = reader.caller.role;
    authorize_selector(query.selector.as_deref(), role)?;
    if let Some(at) = query.at.as_deref() {
        let then = past::list(&api, &query, at).await?;
        return Ok(Json(AgentPage::Past(then)));
    }
    let list = now(&api, &query, role).await?;
    Ok(Json(AgentPage::Current(list)))
}

/// Prevents viewers from selecting by redacted labels, whose values glob patterns would reveal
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

/// Lists the current agents.
async fn now(api: &Api, query: &AgentListQuery, role: Role) -> Result<AgentList, Problem> {
    let filter = Filter::parse(query)?;
    let page = Page::new(
        List::Agents,
        query.limit.as_deref(),
        &[
            query.selector.as_deref(),
            query.q.as_deref(),
            query.state.as_deref(),
            query.group.as_deref(),
        ],
    )?;
    let mut after = page
        .after(query.r#continue.as_deref())?
        .map(|key| InstanceUid::from_slice(&key).map_err(|_| page.invalid_token()))
        .transpose()?;
    let view = api.backend.view();
    let mut presenter = AgentPresenter::new(api, &view);
    let search = view.fleet.search(filter.search_selector(&view));
    let mut found: Vec<Arc<AgentRecord>> = Vec::new();
    let mut more = false;
    'scan: loop {
        // An indexed search visits almost only matches, so request just enough for the page.
        let most = if search.is_indexed() {
            page.limit + 1 - found.len()
        } else {
            STRIDE
        };
        let stride = search.stride(after, most);
        for record in stride.agents {
            if !filter.matches(record, &view, &presenter) {
                continue;
            }
            if found.len() == page.limit {
                more = true;
                break 'scan;
            }
            found.push(Arc::clone(record));
        }
        match stride.next {
            Some(next) => after = Some(next),
            None => break,
        }
        tokio::task::yield_now().await;
    }
    presenter.fetch_last_seen(&found).await;
    let last = found.last().map(|record| record.uid);
    Ok(AgentList {
        items: found
            .iter()
            .map(|record| presenter.agent(record).redacted_for(role))
            .collect(),
        r#continue: last.filter(|_| more).map(|uid| page.token(uid.as_bytes())),
        applied_index: view.applied_index,
        total: filter.is_empty().then(|| view.fleet.agents_len()),
    })
}

/// Parses a UID path parameter.
fn parse_uid(text: &str) -> Result<InstanceUid, Problem> {
    InstanceUid::parse_str(text).map_err(|_| {
        Problem::at(
            Code::InvalidParameter,
            "/path/uid",
            "the agent UID must be a UUID",
        )
    })
}

fn find(view: &View, uid: &str) -> Result<Arc<AgentRecord>, Problem> {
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
    let record = find(&view, &uid)?;
    let mut presenter = AgentPresenter::new(&api, &view);
    presenter
        .fetch_last_seen(std::slice::from_ref(&record))
        .await;
    Ok(Json(
        presenter.agent(&record).redacted_for(reader.caller.role),
    ))
}

fn raw_read(record: &AgentRecord, body: RawBody, hash: Option<BodyHash>) -> NoteRead {
    NoteRead {
        agent: record.uid,
        body,
        hash,
    }
}

/// Returns a reference to a reported body on the agent's home node.
pub(crate) fn body_ref(record: &AgentRecord, hash: BodyHash) -> Reported {
    Reported {
        hash,
        home: record.home,
    }
}

fn not_reported(what: &str) -> Problem {
    Problem::new(
        Code::NotReported,
        format_args!("the agent has not reported {what}"),
    )
}

fn unavailable(hash: BodyHash) -> Problem {
    Problem::new(
        Code::BodyUnavailable,
        format_args!(
            "no reachable node holds the body {hash}; the agent sends it again when it reconnects"
        ),
    )
}

/// `GET /agents/{uid}/effective-config`.
pub(crate) async fn effective_config(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<BodyQuery>,
    reader: ReadRequest,
) -> Result<Json<EffectiveConfig>, Problem> {
    let raw = query.authorize_raw(&reader)?;
    let record = find(&api.backend.view(), &uid)?;
    let hash = record
        .effective
        .ok_or_else(|| not_reported("an effective configuration"))?;
    let read = raw_read(&record, RawBody::EffectiveConfig, Some(hash));
    raw.audit(&api, &reader, read).await?;
    let files = api
        .backend
        .reported_files(body_ref(&record, hash))
        .await
        .map_err(|error| read_error(&error))?;
    let Some(files) = files else {
        return from_history(&api, raw, hash).await.map(Json);
    };
    let files = heavy(move || files.iter().map(|file| raw.file(file)).collect());
    Ok(Json(EffectiveConfig {
        files: files.await.map_err(|error| read_error(&error))?,
        hash: hash.to_string(),
        redacted: !raw.0,
    }))
}

/// Falls back to history if the home node cannot provide an effective configuration. History has
/// only the redacted form.
async fn from_history(
    api: &Api,
    raw: RawAccess,
    hash: BodyHash,
) -> Result<EffectiveConfig, Problem> {
    if raw.0 {
        return Err(unavailable(hash));
    }
    let kept = api.backend.history_document(hash).await;
    let kept = kept.ok_or_else(|| unavailable(hash))?;
    let read = heavy(move || {
        let read = serde_json::from_str(&kept).ok();
        read.map(EffectiveConfig::redacted_again)
    });
    let read = read.await.map_err(|error| read_error(&error))?;
    read.ok_or_else(|| unavailable(hash))
}

/// Returns a reported body as JSON, redacted unless `raw` is set, and whether it was truncated.
async fn reported(
    api: &Api,
    kind: ReportedKind,
    body: Reported,
    raw: RawAccess,
) -> Result<(Value, bool), Problem> {
    let mut value = api
        .backend
        .reported_json(kind, body)
        .await
        .map_err(|error| read_error(&error))?
        .ok_or_else(|| unavailable(body.hash))?;
    let shown = heavy(move || {
        let is_cut = tree::truncate(&mut value);
        raw.json(&mut value);
        (value, is_cut)
    });
    shown.await.map_err(|error| read_error(&error))
}

/// `GET /agents/{uid}/health`.
pub(crate) async fn health(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<BodyQuery>,
    reader: ReadRequest,
) -> Result<Json<Value>, Problem> {
    let raw = query.authorize_raw(&reader)?;
    let record = find(&api.backend.view(), &uid)?;
    let health = record
        .health
        .as_ref()
        .ok_or_else(|| not_reported("its health"))?;
    let read = raw_read(&record, RawBody::Health, health.body);
    raw.audit(&api, &reader, read).await?;
    let value = match health.body {
        Some(hash) => {
            let body = body_ref(&record, hash);
            let (mut tree, is_cut) = reported(&api, ReportedKind::Health, body, raw).await?;
            if is_cut {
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
            raw.json(&mut value);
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
    let raw = query.authorize_raw(&reader)?;
    let record = find(&api.backend.view(), &uid)?;
    if record.components_hash.is_none() && record.components.is_none() {
        return Err(not_reported("its components"));
    }
    let read = raw_read(&record, RawBody::Components, record.components);
    raw.audit(&api, &reader, read).await?;
    let (components, is_cut) = match record.components {
        Some(hash) => {
            reported(&api, ReportedKind::Components, body_ref(&record, hash), raw).await?
        }
        None => (Value::Null, false),
    };
    Ok(Json(Components {
        truncated: is_cut.then_some(true),
        components,
        hash: record.components_hash.as_ref().map(hex::encode),
    }))
}

//! `GET /agents/{uid}/history`: lists the events of an agent, newest first.

use ampora_api_types::agents::{DesiredVersion, HistoryItem, HistoryList, HistoryQuery, LIST_AGENT_HISTORY};
use ampora_base::tasks::heavy;
use ampora_history::reader::HistoryError;
use ampora_ids::InstanceUid;
use ampora_storage_history::event::{EventKind, StreamId};
use ampora_storage_history::query::{Item, Position, Query};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{coverage, parse_uid};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, parse_time_parameter};
use crate::http::paging::{PageKey, PageRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::read_error;

/// Size of a position in a `continue` token: time, stream and sequence number.
const POSITION_BYTES: usize = 8 + 16 + 8;

/// Parses and redacts the JSON of a history event.
pub(super) fn parse_body(item: &Item) -> Value {
    // Return an unparsable body as text instead of dropping the event.
    let mut body: Value = serde_json::from_str(&item.body).unwrap_or_else(|_| json!({"unreadable": item.body}));
    if let (EventKind::EffectiveConfig, Some(fields)) = (item.kind, body.as_object_mut()) {
        // These fields only say how history stores the configuration.
        fields.retain(|name, _| !matches!(name.as_str(), "base" | "lines"));
    }
    ampora_redact::json(&mut body);
    body
}

pub(crate) fn history_item(item: Item) -> HistoryItem {
    let body = parse_body(&item);
    let version =
        if item.kind == EventKind::ConfigStatus { DesiredVersion::deserialize(&body["version"]).ok() } else { None };
    // An event whose day had no partition is stored at another time, with its own in the body.
    let at = body["at"].as_str().map_or_else(|| rfc3339(item.position.at), str::to_owned);
    HistoryItem {
        at,
        node: item.node.0,
        seq: item.position.seq,
        stream: item.position.stream.to_string(),
        kind: item.kind.as_str().to_owned(),
        body,
        version,
    }
}

/// `GET /agents/{uid}/history`.
pub(super) async fn history(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    QueryParams(query): QueryParams<HistoryQuery>,
) -> Result<Json<HistoryList>, Problem> {
    let agent = parse_uid(&uid)?;
    let page = PageRequest::new(
        LIST_AGENT_HISTORY.signature.path,
        query.limit.as_deref(),
        &[Some(&uid), query.since.as_deref(), query.until.as_deref(), query.kind.as_deref()],
    )?;
    let TimeRange { since, until } = parse_time_range(&query)?;
    let below = page.after(query.r#continue.as_deref())?;
    let history_query = Query {
        agent,
        since,
        until,
        kinds: parse_kinds(query.kind.as_deref())?,
        below,
        limit: u16::try_from(page.limit).unwrap_or(u16::MAX),
    };
    let view = api.backend.view();
    let found = api.backend.history(history_query).await.map_err(history_error)?;
    let items = found.page.items;
    let is_empty = items.is_empty() && found.page.next.is_none() && below.is_none();
    // An unreachable store might have events of the agent, so only a complete result justifies a 404.
    let is_certainly_empty = is_empty && found.coverage.is_complete();
    if is_certainly_empty && view.fleet.agent(agent).is_none() && !has_history(&api, agent).await? {
        let text = format_args!("there is no agent {agent} in the fleet or in history");
        return Err(Problem::new(Code::AgentNotFound, text));
    }
    let items = heavy(move || items.into_iter().map(history_item).collect());
    Ok(Json(HistoryList {
        r#continue: found.page.next.map(|next| page.token(&encode_position(next))),
        items: items.await.map_err(|error| read_error(&error))?,
        applied_index: view.applied_index,
        complete: found.coverage.is_complete(),
        coverage: coverage::present(&api, &found.coverage),
    }))
}

/// Returns whether history has any event for an agent.
async fn has_history(api: &Api, agent: InstanceUid) -> Result<bool, Problem> {
    let any_event = Query { agent, since: None, until: None, kinds: Vec::new(), below: None, limit: 1 };
    let found = api.backend.history(any_event).await.map_err(history_error)?;
    Ok(!found.page.items.is_empty())
}

struct TimeRange {
    since: Option<WallTime>,
    until: Option<WallTime>,
}

/// Parses `since` and `until` and checks their order.
fn parse_time_range(query: &HistoryQuery) -> Result<TimeRange, Problem> {
    let parse_time = |text: &Option<String>, pointer| {
        let text = text.as_deref();
        text.map(|text| parse_time_parameter(text, pointer)).transpose()
    };
    let since = parse_time(&query.since, "/query/since")?;
    let until = parse_time(&query.until, "/query/until")?;
    if since.zip(until).is_some_and(|(since, until)| since >= until) {
        let text = "since must be before until";
        return Err(Problem::at(Code::InvalidParameter, "/query/since", text));
    }
    Ok(TimeRange { since, until })
}

fn parse_kinds(names: Option<&str>) -> Result<Vec<EventKind>, Problem> {
    let Some(names) = names else {
        return Ok(Vec::new());
    };
    let mut kinds = Vec::new();
    for name in names.split(',') {
        let Some(kind) = EventKind::from_name(name.trim()) else {
            let valid_names = EventKind::ALL.map(EventKind::as_str).join(", ");
            let text = format_args!("kind must be one of {valid_names}");
            return Err(Problem::at(Code::InvalidParameter, "/query/kind", text));
        };
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    Ok(kinds)
}

fn encode_position(position: Position) -> [u8; POSITION_BYTES] {
    let mut key = [0; POSITION_BYTES];
    key[..8].copy_from_slice(&position.at.as_ms().to_be_bytes());
    key[8..24].copy_from_slice(&position.stream.0.to_be_bytes());
    key[24..].copy_from_slice(&position.seq.to_be_bytes());
    key
}

impl PageKey for Position {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (at, rest) = bytes.split_first_chunk()?;
        let (stream, seq) = rest.split_first_chunk()?;
        let at = WallTime::from_ms(u64::from_be_bytes(*at));
        let stream = StreamId(u128::from_be_bytes(*stream));
        Some(Self { at, stream, seq: u64::decode(seq)? })
    }
}

/// Converts a history error to a problem.
pub(crate) fn history_error(error: HistoryError) -> Problem {
    match error {
        HistoryError::Unavailable(reason) => Problem::new(Code::HistoryUnavailable, reason),
        HistoryError::Unsupported(reason) => Problem::new(Code::HistoryUnsupported, reason),
    }
}

#[cfg(test)]
mod tests;

//! `GET /agents?at=TIME`: reconstructs the past state of agents from history.

use std::collections::BTreeMap;

use ampora_api_types::agents::{AgentListQuery, AgentState, LIST_AGENTS, PastAgent, PastAgentList};
use ampora_base::tasks::heavy;
use ampora_storage_history::event::EventKind;
use ampora_storage_history::query::{AgentSnapshot, Item};
use ampora_time::timestamp::rfc3339;
use serde_json::Value;

use super::coverage;
use super::history::{history_error, parse_body};
use super::list::criteria_parameters;
use crate::Api;
use crate::http::extract::parse_time_parameter;
use crate::http::paging::PageRequest;
use crate::http::problem::{Code, Problem};
use crate::http::reject::read_error;

fn past_agent(snapshot: AgentSnapshot) -> PastAgent {
    let last_change = snapshot.items.iter().map(|item| item.position.at).max();
    // Events are in order, so the last connect or disconnect determines the state.
    let mut kinds = snapshot.items.iter().rev().map(|item| item.kind);
    let last_connection_event = kinds.find(|kind| [EventKind::Connected, EventKind::Disconnected].contains(kind));
    let is_connected = last_connection_event == Some(EventKind::Connected);
    let mut by_kind: BTreeMap<EventKind, Item> = BTreeMap::new();
    for item in snapshot.items {
        by_kind.insert(item.kind, item);
    }
    let connect_event = if is_connected { by_kind.remove(&EventKind::Connected) } else { None };
    let owner_node = connect_event.as_ref().map(|connect_event| connect_event.node.0);
    let mut take_body = |kind| by_kind.remove(&kind).as_ref().map(parse_body);
    let mut description = take_body(EventKind::Description).unwrap_or_default();
    let mut take_text = |field: &str| Some(description.get_mut(field)?.take().as_str()?.to_owned());
    PastAgent {
        instance_uid: snapshot.agent,
        name: take_text("name"),
        agent_type: take_text("agent_type"),
        agent_version: take_text("agent_version"),
        state: if is_connected { AgentState::Connected } else { AgentState::Disconnected }.into(),
        transport: connect_event
            .as_ref()
            .map(parse_body)
            .and_then(|connect_event| Some(connect_event["transport"].as_str()?.to_owned())),
        owner_node,
        reported_labels: match description.get_mut("labels").map(Value::take) {
            Some(labels @ Value::Object(_)) => labels,
            Some(_) | None => Value::Object(serde_json::Map::new()),
        },
        health: take_body(EventKind::Health),
        config_status: take_body(EventKind::ConfigStatus),
        effective_config: take_body(EventKind::EffectiveConfig),
        packages: take_body(EventKind::Packages),
        last_change: rfc3339(last_change.unwrap_or_default()),
    }
}

/// Lists agents at a past time.
pub(super) async fn list(api: &Api, query: &AgentListQuery, at: &str) -> Result<PastAgentList, Problem> {
    let time = parse_time_parameter(at, "/query/at")?;
    for (value, pointer) in criteria_parameters(query) {
        if value.is_some() {
            let text = "filters cannot be combined with `at`";
            return Err(Problem::at(Code::HistoryUnsupported, pointer, text));
        }
    }
    let page = PageRequest::new(LIST_AGENTS.signature.path, query.limit.as_deref(), &[Some(at)])?;
    let after = page.after(query.r#continue.as_deref())?;
    let view = api.backend.view();
    let limit = u16::try_from(page.limit).unwrap_or(u16::MAX);
    let response = api.backend.fleet_at(time, after, limit);
    let found = response.await.map_err(history_error)?;
    let agents = found.agents;
    let items = heavy(move || agents.into_iter().map(past_agent).collect());
    Ok(PastAgentList {
        r#continue: found.next.map(|uid| page.token(uid.as_bytes())),
        items: items.await.map_err(|error| read_error(&error))?,
        applied_index: view.applied_index,
        complete: found.coverage.is_complete(),
        coverage: coverage::present(api, &found.coverage),
        at: rfc3339(time),
    })
}

#[cfg(test)]
mod tests;

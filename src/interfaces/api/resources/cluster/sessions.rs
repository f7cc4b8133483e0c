//! `GET /cluster/sessions`: lists the agent sessions and the node that owns each.
//!
//! A node *claims* a session when the agent connects to it. The session's *fence* is a number that increases with each
//! claim, so that writes from a previous owner can be rejected.

use ampora_api_types::cluster::{AgentSession, AgentSessionList, LIST_SESSIONS, SessionQuery};
use ampora_changes::scan::STRIDE;
use ampora_fleet::records::{AgentRecord, SessionRecord};
use ampora_fleet::state::Fleet;
use ampora_history::names::transport_name;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::extract::QueryParams;
use crate::http::paging::PageRequest;
use crate::http::problem::{Code, Problem};
use crate::http::route::{Route, VIEWER};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_SESSIONS, VIEWER, list)
            .description("Shows which node owns each agent, according to the responding node.")
            .returns(200, "A page of sessions, in uid order"),
    ]
}

async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<SessionQuery>,
) -> Result<Json<AgentSessionList>, Problem> {
    let page = PageRequest::new(LIST_SESSIONS.signature.path, query.limit.as_deref(), &[query.node.as_deref()])?;
    let node = query.node.as_deref().map(parse_node_id).transpose()?;
    let mut after = page.after(query.r#continue.as_deref())?;
    let view = api.backend.view();
    let mut items: Vec<AgentSession> = Vec::new();
    let mut last_listed = None;
    let mut has_more = false;
    loop {
        let mut visited = 0;
        for record in view.fleet.agent_records(after).take(STRIDE) {
            visited += 1;
            let session = record.session.filter(|session| node.is_none_or(|node| session.node.0 == node));
            let Some(session) = session else {
                after = Some(record.uid);
                continue;
            };
            if items.len() == page.limit {
                has_more = true;
                break;
            }
            after = Some(record.uid);
            last_listed = after;
            items.push(describe_session(&view.fleet, record, session));
        }
        if has_more || visited < STRIDE {
            break;
        }
        tokio::task::yield_now().await;
    }
    let continue_after = if has_more { last_listed } else { None };
    Ok(Json(AgentSessionList {
        applied_index: view.applied_index,
        r#continue: continue_after.map(|uid| page.token(uid.as_bytes())),
        items,
    }))
}

fn describe_session(fleet: &Fleet, record: &AgentRecord, session: SessionRecord) -> AgentSession {
    AgentSession {
        agent: record.uid.to_string(),
        epoch: session.epoch.0,
        fence: session.fence.0,
        node_id: session.node.0,
        node_name: fleet.node(session.node).map(|node| node.name.clone()),
        transport: transport_name(session.transport).into(),
        valid: fleet.session_valid(record),
    }
}

fn parse_node_id(text: &str) -> Result<u64, Problem> {
    text.parse().map_err(|_| Problem::at(Code::InvalidParameter, "/query/node", "the node ID must be a number"))
}

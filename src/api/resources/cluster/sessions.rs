//! `GET /cluster/sessions`: lists the agent sessions and the node that owns each.
//!
//! A node *claims* a session when the agent connects to it. The session's *fence* is a number that increases with each
//! claim, so that writes from a previous owner can be rejected.

use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{AgentRecord, Session};
use ampora_view::names::transport_name;
use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::Api;
use crate::http::extract::QueryParams;
use crate::http::paging::{ListKind, PageRequest};
use crate::http::problem::{Code, Problem};
use crate::resources::agents::STRIDE;
use crate::router::legacy::Operation;

/// The query of `GET /cluster/sessions`.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct SessionQuery {
    /// Lists only the sessions of this node.
    #[param(pattern = "^[0-9]{1,19}$", example = "1")]
    node: Option<String>,
    /// The page size, from 1 to 1000.
    limit: Option<String>,
    /// The token from the previous page.
    r#continue: Option<String>,
}

/// A page of sessions, in uid order.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AgentSessionList {
    applied_index: u64,
    r#continue: Option<String>,
    items: Vec<AgentSession>,
}

/// An agent's session and its owner.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AgentSession {
    /// The instance uid.
    agent: String,
    /// The owner's epoch when it claimed the session. A node gets a new epoch each time it registers.
    epoch: u64,
    /// The fencing number, which increases with each claim.
    fence: u64,
    node_id: u64,
    node_name: Option<Arc<str>>,
    /// `websocket` or `http`.
    transport: &'static str,
    /// Whether the owner is still live in that epoch. If not, the agent has no owner.
    valid: bool,
}

pub(super) fn operation() -> Operation {
    Operation::get("/api/v1/cluster/sessions", "list_sessions", "List agent sessions")
        .description("Shows which node owns each agent, according to the responding node.")
        .query::<SessionQuery>()
        .response::<AgentSessionList>(200, "A page of sessions, in uid order")
}

/// `GET /cluster/sessions`.
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<SessionQuery>,
) -> Result<Json<AgentSessionList>, Problem> {
    let page = PageRequest::new(ListKind::Sessions, query.limit.as_deref(), &[query.node.as_deref()])?;
    let node = query.node.as_deref().map(parse_node_id).transpose()?;
    let mut after = match page.after(query.r#continue.as_deref())? {
        None => None,
        Some(key) => {
            let uid: [u8; 16] = key.try_into().map_err(|_| page.invalid_token())?;
            Some(InstanceUid::from_bytes(uid))
        }
    };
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
    let last_listed = last_listed.filter(|_| has_more);
    Ok(Json(AgentSessionList {
        applied_index: view.applied_index,
        r#continue: last_listed.map(|uid| page.token(uid.as_bytes())),
        items,
    }))
}

fn describe_session(fleet: &Fleet, record: &AgentRecord, session: Session) -> AgentSession {
    AgentSession {
        agent: record.uid.to_string(),
        epoch: session.epoch.0,
        fence: session.fence.0,
        node_id: session.node.0,
        node_name: fleet.node(session.node).map(|node| node.name.clone()),
        transport: transport_name(session.transport),
        valid: fleet.session_valid(record),
    }
}

fn parse_node_id(text: &str) -> Result<u64, Problem> {
    text.parse().map_err(|_| Problem::at(Code::InvalidParameter, "/query/node", "the node ID must be a number"))
}

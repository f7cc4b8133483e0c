//! `DELETE /agents/{uid}`: removes a disconnected agent from the fleet. Its history is retained.

use ampora_api_types::agents::AgentState;
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::ForgetAgent;
use ampora_ids::InstanceUid;
use axum::extract::State;
use http::StatusCode;

use super::parse_uid;
use super::response::AgentPresenter;
use crate::Api;
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::problem::{Code, Problem};

/// The maximum number of Raft log entries per request. Forgetting an agent ends its deliveries, about 250 per entry,
/// and an agent has at most one delivery per dispatch.
const STEPS_MAX: usize = 64;

/// `DELETE /agents/{uid}`.
pub(super) async fn forget(
    State(api): State<Api>,
    PathParams(uid): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    let uid = parse_uid(&uid)?;
    let mut removal = write.propose(&api, forget_proposal(&api, uid)?).await?;
    for _ in 0..STEPS_MAX {
        if !removal.more {
            return Ok(StatusCode::NO_CONTENT);
        }
        // Only the first step creates an audit record.
        removal = match write.propose_step(&api, forget_proposal(&api, uid)?).await? {
            Err(Rejection::UnknownAgent(_)) => return Ok(StatusCode::NO_CONTENT),
            result => result?,
        };
    }
    Err(Rejection::AgentConnected(uid).into())
}

/// Builds the proposal that forgets an agent, based on the state that the API shows for it.
///
/// A stale agent is rejected because it may reconnect, and so is an agent whose disconnect still counts in the gates
/// (health checks) of an active rollout. An agent that has been silent for too long counts as disconnected even if its
/// socket is open, so the proposal also ends its session. Unknown and connected agents are not rejected here but when
/// the proposal is applied, so that a repeated request with the same idempotency key still gets its original response.
fn forget_proposal(api: &Api, uid: InstanceUid) -> Result<ForgetAgent, Problem> {
    let view = api.backend.view();
    let presenter = AgentPresenter::new(api, &view);
    let record = view.fleet.agent(uid);
    let session_to_end = match record.map(|record| (record, presenter.state(record))) {
        Some((_, AgentState::Stale)) => {
            return Err(Problem::new(
                Code::AgentConnected,
                format_args!("agent {uid} is stale and may reconnect; wait until it is disconnected"),
            ));
        }
        Some((record, AgentState::Disconnected)) => {
            if let Some(rollout) = view.fleet.rollout_counting(record, 0) {
                let id = rollout.id;
                let group = &rollout.group;
                let detail = format!("rollout {id} of group {group} keeps the agents that have gone since its start");
                return Err(Problem::new(Code::RolloutOpen, detail));
            }
            view.fleet.valid_session(record).map(|session| session.fence)
        }
        Some((_, AgentState::Connected)) | None => None,
    };
    Ok(ForgetAgent { agent: uid, fence: session_to_end })
}

//! Keeps what sessions should offer in step with the fleet: the desired configuration of an agent is a
//! function of the fleet, and this task tells the sessions of this node when it may have changed.

use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{Fence, InstanceUid};
use tokio_util::sync::CancellationToken;

use super::changes::Agents;
use super::desired;
use super::server::AgentServer;

/// How many agents are looked at before other tasks get their turn: some hundred microseconds.
const AGENTS_PER_TURN: usize = 256;

/// Runs until `stop`.
pub async fn drive(server: Arc<AgentServer>, stop: CancellationToken) {
    loop {
        let (agents, moved, forgotten) = tokio::select! {
            taken = server.changes.next_desired() => taken,
            () = stop.cancelled() => return,
        };
        for (uid, fence) in moved {
            server.session_moved(uid, fence);
        }
        for (uid, hash) in forgotten {
            if let Some(agent) = server.registry.get(uid) {
                agent.forget_failure(hash.0);
            }
        }
        let uids = match agents {
            Agents::Named(uids) => uids.into_iter().collect(),
            Agents::All => server.registry.uids(),
        };
        for some in uids.chunks(AGENTS_PER_TURN) {
            let view = server.consensus.view();
            for uid in some {
                let Some(agent) = server.registry.get(*uid) else {
                    continue;
                };
                // a snapshot brings no word of the sessions that were lost on its way
                if let Some(fence) = agent.with(|state| state.fence)
                    && !is_held(&view.fleet, *uid, fence)
                    // a grant may be newer than the copy that was looked at
                    && !is_held(&server.consensus.view().fleet, *uid, fence)
                {
                    server.session_moved(*uid, fence);
                }
                // the agent may have described itself since the copy was taken
                let view = server.consensus.view();
                let Some(record) = view.fleet.agent_record(*uid) else {
                    continue;
                };
                let over_ms = agent.with(|state| {
                    let is_over = desired::choose(&view.fleet, record, state);
                    is_over.then(|| state.session.poll_timeout()).flatten()
                });
                // a push that waited for what is not assigned any more has come to its end
                server.arm(*uid, over_ms);
                agent.wake();
            }
            tokio::task::yield_now().await;
        }
    }
}

/// Whether the fleet has the session of an agent under this fence.
fn is_held(fleet: &Fleet, uid: InstanceUid, fence: Fence) -> bool {
    let session = fleet.agent_record(uid).and_then(|record| record.session);
    session.is_some_and(|session| session.fence == fence)
}

//! Updates the desired configuration of this node's sessions when the fleet changes.

use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{Fence, InstanceUid};
use tokio_util::sync::CancellationToken;

use super::changes::AgentSet;
use super::server::AgentServer;
use super::{claims, desired};

/// The number of agents processed before yielding, which takes a few hundred microseconds.
const AGENTS_PER_YIELD: usize = 256;

/// Applies changes of the fleet to this node's sessions until `stop` is cancelled.
pub async fn drive(server: Arc<AgentServer>, stop: CancellationToken) {
    loop {
        let (agents, lost_sessions) = tokio::select! {
            changes = server.changes.next_desired() => changes,
            () = stop.cancelled() => return,
        };
        for (uid, fence) in lost_sessions {
            claims::session_moved(&server, uid, fence);
        }
        let uids = match agents {
            AgentSet::Named(uids) => uids.into_iter().collect(),
            AgentSet::All => server.registry.uids(),
        };
        for chunk in uids.chunks(AGENTS_PER_YIELD) {
            let view = server.consensus.view();
            for uid in chunk {
                let Some(agent) = server.registry.get(*uid) else {
                    continue;
                };
                // Installing a snapshot does not report which sessions this node has lost, so check each one.
                if let Some(fence) = agent.fence()
                    && !has_session(&view.fleet, *uid, fence)
                    // The session may have been granted after `view` was taken, so check a fresh view too.
                    && !has_session(&server.consensus.view().fleet, *uid, fence)
                {
                    claims::session_moved(&server, *uid, fence);
                }
                // The agent may have sent a description since `view` was taken.
                let view = server.consensus.view();
                let Some(record) = view.fleet.agent_record(*uid) else {
                    continue;
                };
                let deadline = agent.with(|state| {
                    let is_unassigned = desired::update_session(&server, &view.fleet, record, state);
                    is_unassigned.then(|| state.session.poll_timeout()).flatten()
                });
                // If the configuration is no longer assigned, this timer ends any pending push.
                server.schedule(*uid, deadline);
                agent.wake();
            }
            tokio::task::yield_now().await;
        }
    }
}

/// Whether the agent's session in the fleet has this fence.
fn has_session(fleet: &Fleet, uid: InstanceUid, fence: Fence) -> bool {
    let session = fleet.agent_record(uid).and_then(|record| record.session);
    session.is_some_and(|session| session.fence == fence)
}

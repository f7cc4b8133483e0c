//! Updates the desired configuration of this node's sessions when the fleet changes.
//!
//! Every offer causes reports, which wait in memory for the log. A pass that starts very many offers is therefore
//! paced by the log. Changes of single agents overtake such a pass.

use std::sync::Arc;
use std::time::Duration;

use ampora_raft::ids::InstanceUid;
use tokio_util::sync::CancellationToken;

use super::changes::{AgentSet, MovedSessions};
use super::server::AgentServer;
use super::{claims, desired};

/// The number of agents processed before yielding, which takes a few hundred microseconds.
const AGENTS_PER_YIELD: usize = 256;

/// The number of offers that a pass starts at full speed.
const UNPACED_OFFERS: usize = 16_384;

/// The pause for each further offer, which gives the sockets time to send it.
const OFFER_PAUSE: Duration = Duration::from_micros(30);

/// The pause while the log is behind. It is bounded, so that a flood of reports cannot hold up a rollback.
const OFFER_PAUSE_WHEN_BEHIND: Duration = Duration::from_micros(400);

/// The wait of the oldest report from which the log is behind.
const LAG_MAX_MS: u64 = 500;

/// Applies changes of the fleet to this node's sessions until `stop` is cancelled.
pub async fn drive(server: Arc<AgentServer>, stop: CancellationToken) {
    let work = async {
        loop {
            let mut is_pass_due = apply(&server, server.changes.next_desired().await).await;
            while is_pass_due {
                is_pass_due = reconcile_all(&server).await;
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Handles the changes of single agents. Returns `true` if all agents must be checked.
async fn apply(server: &Arc<AgentServer>, (agents, lost_sessions): (AgentSet, MovedSessions)) -> bool {
    for (uid, fence) in lost_sessions {
        claims::session_moved(server, uid, fence);
    }
    let AgentSet::Named(uids) = agents else { return true };
    for chunk in Vec::from_iter(uids).chunks(AGENTS_PER_YIELD) {
        for uid in chunk {
            reconcile(server, *uid);
        }
        tokio::task::yield_now().await;
    }
    false
}

/// Checks all agents. Returns `true` if the fleet has meanwhile changed so that they must be checked again.
async fn reconcile_all(server: &Arc<AgentServer>) -> bool {
    let (mut offers, mut is_pass_due) = (0, false);
    for chunk in server.registry.uids_by_connection().chunks(AGENTS_PER_YIELD) {
        let started = chunk.iter().filter(|uid| reconcile(server, **uid)).count();
        offers += started;
        if started > 0 && offers > UNPACED_OFFERS {
            let is_behind = server.batches.lag_ms(server.clock.boot_time()) > LAG_MAX_MS;
            let pause = if is_behind { OFFER_PAUSE_WHEN_BEHIND } else { OFFER_PAUSE };
            tokio::time::sleep(pause * u32::try_from(started).unwrap_or(u32::MAX)).await;
        } else {
            tokio::task::yield_now().await;
        }
        is_pass_due |= apply(server, server.changes.take_desired()).await;
    }
    is_pass_due
}

/// Updates the session of one agent. Returns `true` if it has got another configuration to offer.
fn reconcile(server: &Arc<AgentServer>, uid: InstanceUid) -> bool {
    let Some(agent) = server.registry.get(uid) else {
        return false;
    };
    // The fence is read before the view, so that the view includes its grant.
    let (fence, view) = (agent.fence(), server.consensus.view());
    let record = view.fleet.agent_record(uid);
    // Installing a snapshot does not report which sessions this node has lost, so check each one.
    if let Some(fence) = fence.filter(|fence| record.and_then(|it| it.session).is_none_or(|it| it.fence != *fence)) {
        claims::session_moved(server, uid, fence);
    }
    let Some(record) = record else {
        return false;
    };
    let (is_new, deadline) = agent.with(|state| {
        let before = state.session.desired();
        let is_unassigned = desired::update_session(server, &view.fleet, record, state);
        let is_new = state.session.desired().is_some_and(|hash| Some(hash) != before);
        (is_new, is_unassigned.then(|| state.session.poll_timeout()).flatten())
    });
    // If the configuration is no longer assigned, this timer ends any pending push.
    server.schedule(uid, deadline);
    agent.wake();
    is_new
}

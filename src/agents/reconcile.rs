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

/// While the log is behind, the number of this node's operations that it must take for each further offer. A fixed rate
/// would overload a slow machine, and waiting for the log to catch up would let a flood of reports hold up a rollback.
const OPS_PER_OFFER: u64 = 2;

/// The longest pause for each offer, in case the log takes nothing.
const OFFER_PAUSE_MAX: Duration = Duration::from_millis(10);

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
            let mut pause = Pause::new(started, server.batches.taken_ops());
            let lag_ms = || server.batches.lag_ms(server.clock.boot_time());
            while let Some(step) = pause.next_step(lag_ms(), server.batches.taken_ops()) {
                tokio::time::sleep(step).await;
                is_pass_due |= apply(server, server.changes.take_desired()).await;
            }
        } else {
            tokio::task::yield_now().await;
            is_pass_due |= apply(server, server.changes.take_desired()).await;
        }
    }
    is_pass_due
}

/// The pause after some offers of a paced pass.
struct Pause {
    offers: u32,
    /// The count of taken operations at which the offers are paid for.
    until_ops: u64,
    waited: Duration,
}

impl Pause {
    fn new(offers: usize, taken_ops: u64) -> Self {
        let offers = u32::try_from(offers).unwrap_or(u32::MAX);
        Self { offers, until_ops: taken_ops + u64::from(offers) * OPS_PER_OFFER, waited: Duration::ZERO }
    }

    /// Returns how long to sleep before the next call, or `None` if the pause is over.
    fn next_step(&mut self, lag_ms: u64, taken_ops: u64) -> Option<Duration> {
        let is_behind = lag_ms > LAG_MAX_MS && taken_ops < self.until_ops;
        let length = if is_behind { OFFER_PAUSE_MAX } else { OFFER_PAUSE } * self.offers;
        let step = length.saturating_sub(self.waited).min(OFFER_PAUSE_MAX);
        self.waited += step;
        (!step.is_zero()).then_some(step)
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the milliseconds of the pause after 200 offers, if the log takes `ops_per_second`.
    fn pause_ms(lag_ms: u64, ops_per_second: u64) -> u64 {
        let (mut pause, mut ms) = (Pause::new(200, 7_000), 0);
        while let Some(step) = pause.next_step(lag_ms, 7_000 + ops_per_second * ms / 1_000) {
            ms += u64::try_from(step.as_millis()).unwrap();
        }
        ms
    }

    #[test]
    fn offers_follow_the_speed_of_a_log_that_is_behind() {
        assert_eq!(pause_ms(0, 0), 6, "the log is idle");
        assert_eq!([20_000, 2_000, 500].map(|speed| pause_ms(60_000, speed)), [20, 200, 800]);
        assert_eq!(pause_ms(60_000, 0), 2_000, "the log stands still");
    }
}

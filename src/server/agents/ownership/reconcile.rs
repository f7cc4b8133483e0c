//! Updates the desired configuration of this node's sessions when the fleet changes.
//!
//! Every offer causes reports, which wait in memory for the Raft log. If a change starts very many offers, most of them
//! therefore wait in a *backlog*, which is paced by the log. Groups take turns in it, and changes of single agents
//! overtake it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ampora_ids::{ConfigHash, InstanceUid};
use tokio_util::sync::CancellationToken;

use super::{Owner, claims};
use crate::node::changes::{AgentSet, SessionChanges};
use crate::offers::desired;
use crate::sessions::Sessions;
use crate::sessions::registry::pause_after_scan;

/// The number of agents processed before yielding, which takes a few hundred microseconds.
const AGENTS_PER_YIELD: usize = 256;

/// The number of offers that start at full speed while there is no backlog.
const UNPACED_OFFERS: usize = 16_384;

/// The pause for each further offer, which gives the sockets time to send it.
const OFFER_PAUSE: Duration = Duration::from_micros(30);

/// While the log is behind, the number of this node's operations that must be proposed for each further offer. A fixed
/// rate would overload a slow machine, and waiting for the log to catch up would let a flood of reports hold up a
/// rollback.
const OPS_PER_OFFER: u64 = 2;

/// The longest pause for each offer, in case the log makes no progress.
const OFFER_PAUSE_MAX: Duration = Duration::from_millis(10);

/// The log counts as *behind* if the oldest pending report is overdue by more than this.
const LAG_MAX_MS: u64 = 500;

/// The name of an agent's group, if it has one.
type GroupName = Option<Arc<str>>;

/// The agents whose next offer has to wait.
#[derive(Default)]
struct Backlog {
    by_group: BTreeMap<GroupName, VecDeque<InstanceUid>>,
    last_turn: GroupName,
}

impl Backlog {
    /// Takes up to `AGENTS_PER_YIELD` agents of the next group, in round-robin order.
    fn next_turn(&mut self) -> Option<Vec<InstanceUid>> {
        let later = self.by_group.keys().find(|group| **group > self.last_turn);
        self.last_turn = later.or_else(|| self.by_group.keys().next())?.clone();
        let agents = self.by_group.get_mut(&self.last_turn)?;
        let turn = agents.drain(..agents.len().min(AGENTS_PER_YIELD)).collect();
        self.by_group.retain(|_, agents| !agents.is_empty());
        Some(turn)
    }
}

/// Applies changes of the fleet to this node's sessions until `stop` is cancelled.
pub async fn drive(owner: Arc<Owner>, stop: CancellationToken) {
    let work = async {
        let mut backlog = Backlog::default();
        loop {
            let mut is_scan_due = apply(&owner, owner.node.changes.next_desired().await).await;
            while is_scan_due {
                is_scan_due = scan(&owner, &mut backlog).await;
                is_scan_due = drain_backlog(&owner, &mut backlog, is_scan_due).await;
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Starts the offers in the backlog until it is empty or a scan of all agents must run. Returns whether a scan is due.
async fn drain_backlog(owner: &Arc<Owner>, backlog: &mut Backlog, mut is_scan_due: bool) -> bool {
    // Delay the next scan, so that frequent changes leave time for the backlog.
    let mut until_scan = pause_after_scan(Duration::ZERO, owner.sessions.registry.count());
    while (!is_scan_due || !until_scan.is_zero())
        && let Some(turn) = backlog.next_turn()
    {
        for uid in &turn {
            reconcile(owner, *uid);
        }
        let mut pause = Pause::new(turn.len(), owner.reports.batches.taken_ops());
        let lag_ms = || owner.reports.batches.lag_ms(owner.node.clock.boot_time());
        while let Some(step) = pause.next_step(lag_ms(), owner.reports.batches.taken_ops()) {
            tokio::time::sleep(step).await;
            is_scan_due |= apply(owner, owner.node.changes.take_desired()).await;
        }
        until_scan = until_scan.saturating_sub(pause.waited);
    }
    is_scan_due
}

/// Handles the changes of single agents. Returns `true` if all agents must be checked.
async fn apply(owner: &Arc<Owner>, changes: SessionChanges) -> bool {
    for (uid, fence) in changes.moved {
        claims::session_moved(owner, uid, fence);
    }
    let AgentSet::Named(uids) = changes.agents else { return true };
    for chunk in Vec::from_iter(uids).chunks(AGENTS_PER_YIELD) {
        for uid in chunk {
            reconcile(owner, *uid);
        }
        tokio::task::yield_now().await;
    }
    false
}

/// Checks all agents, and replaces the backlog. Returns `true` if the fleet has meanwhile changed so that they must be
/// checked again.
async fn scan(owner: &Arc<Owner>, backlog: &mut Backlog) -> bool {
    let mut unpaced = if std::mem::take(&mut backlog.by_group).is_empty() { UNPACED_OFFERS } else { 0 };
    let mut is_scan_due = false;
    for chunk in owner.sessions.registry.uids_by_connection().await.chunks(AGENTS_PER_YIELD) {
        for &uid in chunk {
            match group_of_new_offer(&owner.sessions, uid) {
                Some(group) if unpaced == 0 => backlog.by_group.entry(group).or_default().push_back(uid),
                group => {
                    unpaced -= usize::from(group.is_some());
                    reconcile(owner, uid);
                }
            }
        }
        tokio::task::yield_now().await;
        is_scan_due |= apply(owner, owner.node.changes.take_desired()).await;
    }
    is_scan_due
}

/// Returns the group of an agent whose update would only start another offer, and can therefore wait.
///
/// An update cannot wait if it ends the session, or replaces an offer that the agent has yet to fetch.
fn group_of_new_offer(sessions: &Sessions, uid: InstanceUid) -> Option<GroupName> {
    let (fence, hash, has_telemetry) = sessions
        .registry
        .get(uid)?
        .with(|state| (state.ownership.fence(), state.session.desired(), state.session.offered_telemetry().is_some()));
    let view = sessions.node.consensus.view();
    let record = view
        .fleet
        .agent_record(uid)
        .filter(|record| record.session.is_some_and(|session| Some(session.fence) == fence))?;
    let desired = view.fleet.desired(record);
    let offer = record.offer_of(desired.version.as_ref()?);
    let config = &record.config;
    let has_fetched =
        |hash| config.sent_hash == Some(ConfigHash(hash)) || config.reported_hash.as_deref() == Some(&hash[..]);
    let is_new = (Some(offer.hash.0), offer.telemetry) != (hash, has_telemetry);
    (is_new && hash.is_none_or(has_fetched)).then(|| desired.group.map(|group| Arc::clone(&group.name)))
}

/// The pause after one turn of the backlog.
struct Pause {
    offers: u32,
    /// The value of `Batcher::taken_ops` at which the log has made enough progress for these offers.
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

/// Updates the session of one agent.
fn reconcile(owner: &Arc<Owner>, uid: InstanceUid) {
    let Some(agent) = owner.sessions.registry.get(uid) else {
        return;
    };
    // The fence is read before the view, so that the view includes its grant.
    let fence = agent.fence();
    let view = owner.node.consensus.view();
    let record = view.fleet.agent_record(uid);
    // Installing a snapshot does not report which sessions this node has lost, so check each one.
    if let Some(fence) =
        fence.filter(|fence| record.and_then(|record| record.session).is_none_or(|session| session.fence != *fence))
    {
        claims::session_moved(owner, uid, fence);
    }
    let Some(record) = record else {
        return;
    };
    agent.with(|state| {
        if desired::update_session(&owner.sessions, &view.fleet, record, state) {
            // The configuration is no longer assigned. This timer ends any pending push.
            owner.sessions.schedule(uid, state);
        }
    });
    agent.wake();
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
    fn a_small_group_does_not_wait_for_a_large_one() {
        let group = |name: Option<&str>, size| (name.map(Arc::from), (0..size).map(InstanceUid::from_u128).collect());
        let by_group = [group(None, 1), group(Some("large"), 600), group(Some("small"), 10)].into();
        let mut backlog = Backlog { by_group, last_turn: None };
        let turns = std::iter::from_fn(|| backlog.next_turn()).map(|turn| turn.len());
        assert_eq!(Vec::from_iter(turns), [256, 10, 1, 256, 88]);
    }

    #[test]
    fn offers_follow_the_speed_of_a_log_that_is_behind() {
        assert_eq!(pause_ms(0, 0), 6, "the log is idle");
        assert_eq!([20_000, 2_000, 500].map(|speed| pause_ms(60_000, speed)), [20, 200, 800]);
        assert_eq!(pause_ms(60_000, 0), 2_000, "the log stands still");
    }
}

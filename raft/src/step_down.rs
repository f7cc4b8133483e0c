//! Makes a leader give way if the other voters cannot call it.
//!
//! Raft needs only the connections that the leader opens. Renewals, proposals and consistent reads need those that the
//! followers open. If a firewall drops the latter, the leader would go on leading a cluster in which no other node works.
//!
//! Such a leader sends nothing for a moment, so that the others elect one of themselves. If they cannot, it goes on
//! leading, and tries again later. See `docs/adr/2027-01-01-reachability.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use ampora_fleet::mutants::{self, Mutant};
use ampora_ids::NodeId;
use ampora_time::{BootTime, Clock};
use parking_lot::Mutex;

use crate::handle::Consensus;
use crate::status::{RaftStatus, majority};

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The time that is added to half a lease before a voter counts as unable to call. A renewal can take this long.
const RENEWAL_MARGIN_MS: u64 = 1_000;

/// How long the leader sends nothing. The others begin an election within a second, and may need several rounds.
const SILENCE: Duration = Duration::from_secs(3);

/// The pause after an attempt in which no other node was elected. It doubles up to [`RETRY_PAUSE_MAX_MS`], because no
/// change is committed during an attempt.
const RETRY_PAUSE_FIRST_MS: u64 = 15_000;
const RETRY_PAUSE_MAX_MS: u64 = 600_000;

/// The boot time of the last request from each other member.
#[derive(Debug, Default)]
pub(super) struct Callers(Mutex<BTreeMap<NodeId, BootTime>>);

impl Callers {
    pub(super) fn note(&self, node: NodeId, now: BootTime) {
        self.0.lock().insert(node, now);
    }
}

/// One term in which this node leads.
#[derive(Clone, Copy, Debug)]
struct Leadership {
    term: u64,
    /// The earliest time at which it may give way.
    kept_until: BootTime,
    retry_pause_ms: u64,
}

impl Leadership {
    fn back_off(&mut self, now: BootTime) {
        self.kept_until = now + self.retry_pause_ms;
        self.retry_pause_ms = (self.retry_pause_ms * 2).min(RETRY_PAUSE_MAX_MS);
    }
}

/// Returns `true` if the leader and the voters that have called it at `since` or later are a majority.
fn is_reached_by_majority(status: &RaftStatus, last_calls: &BTreeMap<NodeId, BootTime>, since: BootTime) -> bool {
    let has_called = |voter: &&NodeId| **voter == status.node || last_calls.get(voter).is_some_and(|at| *at >= since);
    status.voters.iter().filter(has_called).count() >= majority(status.voters.len())
}

impl Consensus {
    /// Gives up the leadership whenever most voters follow this node, but cannot call it. Never returns; drop the future
    /// to stop it.
    pub async fn drive_step_down(self) {
        // Followers renew four times per lease. After half a lease, there is still time to renew at a new leader.
        let patience_ms = self.renewals.ttl_ms / 2 + RENEWAL_MARGIN_MS;
        let mut leadership: Option<Leadership> = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let status = self.status();
            if status.leader != Some(status.node) || mutants::is_active(Mutant::UnreachableLeaderStays) {
                continue;
            }
            let now = self.clock.boot_time();
            leadership.take_if(|leadership| leadership.term != status.term);
            let current = leadership.get_or_insert(Leadership {
                term: status.term,
                kept_until: now + patience_ms,
                retry_pause_ms: RETRY_PAUSE_FIRST_MS,
            });
            if now < current.kept_until || self.is_reached(&status, now - patience_ms) {
                continue;
            }
            if !self.can_others_elect(&status).await {
                // Voters that return need some time to start before they call.
                current.kept_until = self.clock.boot_time() + patience_ms;
            } else if !self.is_reached(&status, now - patience_ms) && self.status().term == status.term {
                tracing::warn!(
                    "the other voters receive the log, but have not called this node for {} s: it lets them elect another \
                     leader; check that they can connect to its peer address",
                    patience_ms / 1_000
                );
                self.stay_silent().await;
                // This matters only if the term goes on.
                current.back_off(self.clock.boot_time());
            }
        }
    }

    fn is_reached(&self, status: &RaftStatus, since: BootTime) -> bool {
        is_reached_by_majority(status, &self.callers.0.lock(), since)
    }

    /// Returns `true` if the other voters that answer this leader are a majority by themselves.
    async fn can_others_elect(&self, status: &RaftStatus) -> bool {
        let others: BTreeSet<_> = status.voters.iter().copied().filter(|voter| *voter != status.node).collect();
        self.answering_among(&others).await.is_ok_and(|answering| answering.len() >= majority(status.voters.len()))
    }

    /// Sends no log entries and no heartbeats for a moment.
    async fn stay_silent(&self) {
        self.is_silent.store(true, Ordering::Relaxed);
        tokio::time::sleep(SILENCE).await;
        self.is_silent.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_calls_of_voters_make_a_majority() {
        let is_reached = |voters: u64, calls: &[(u64, u64)]| {
            let status =
                RaftStatus { node: NodeId(1), voters: (1..=voters).map(NodeId).collect(), ..RaftStatus::default() };
            let calls = calls.iter().map(|(node, ms)| (NodeId(*node), BootTime::from_ms(*ms))).collect();
            is_reached_by_majority(&status, &calls, BootTime::from_ms(100))
        };
        assert!(is_reached(1, &[]));
        assert!(is_reached(3, &[(2, 99), (3, 100)]));
        assert!(!is_reached(3, &[(2, 99), (4, 100)]), "a learner has no vote");
        assert!(!is_reached(5, &[(2, 100)]));
        assert!(is_reached(5, &[(2, 100), (5, 100)]));
    }
}

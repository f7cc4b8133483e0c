//! The leader's membership task: adds learners, and promotes, demotes and removes members.
//!
//! Unlike a singleton task, this task needs no lease to exclude other nodes. Only the leader can change the
//! membership, and each step takes effect only if the term and the membership are still those that the task observed.

use std::collections::BTreeMap;
use std::time::Duration;

use ampora_fleet::records::NodeRole;
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_raft::{Consensus, MemberStep, RaftStatus};
use tokio_util::sync::CancellationToken;

use super::plan::{self, MembershipChange, MembershipView};
use super::quorum::Voters;

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A removed node keeps receiving the Raft log for at least this many checks, so that it receives the entry that
/// removes it.
const LEAVING_CHECKS_MIN: u32 = 3;

/// After this many checks, a removed node stops receiving the log even if it has not caught up.
const LEAVING_CHECKS_MAX: u32 = 12;

/// The time limit for a role change, which may need a leadership transfer and two log entries.
const ROLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const ROLE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The state that the leader keeps between checks.
#[derive(Debug, Default)]
struct MembershipTracker {
    /// The number of checks for which each removed node has remained a learner.
    leaving_checks: BTreeMap<NodeId, u32>,
}

impl MembershipTracker {
    /// Drops nodes that are no longer learners.
    fn observe(&mut self, status: &RaftStatus) {
        self.leaving_checks.retain(|node, _| status.learners.contains(node));
    }

    /// Counts one check for a removed node. Returns whether the node has had enough time to learn of its removal.
    fn count_leaving_check(&mut self, node: NodeId, lag: Option<u64>) -> bool {
        let checks = self.leaving_checks.entry(node).or_default();
        *checks += 1;
        let has_caught_up = lag == Some(0) && *checks >= LEAVING_CHECKS_MIN;
        has_caught_up || *checks >= LEAVING_CHECKS_MAX
    }
}

/// Waits until a member has `role`. Returns `false` on timeout.
pub async fn wait_for_role(consensus: &Consensus, node: NodeId, role: NodeRole) -> bool {
    let mut waited = Duration::ZERO;
    loop {
        let status = consensus.status();
        if status.voters.contains(&node) == (role == NodeRole::Voter) {
            return true;
        }
        if waited >= ROLE_CHANGE_TIMEOUT {
            return false;
        }
        tokio::time::sleep(ROLE_POLL_INTERVAL).await;
        waited += ROLE_POLL_INTERVAL;
    }
}

/// Applies planned membership changes whenever this node is the leader. Runs until `stop` is cancelled.
pub async fn drive(consensus: Consensus, voters_max: u32, stop: CancellationToken) {
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut tracker = MembershipTracker::default();
    loop {
        tokio::select! {
            _ = interval.tick() => {}
            () = stop.cancelled() => return,
        }
        let (status, basis) = consensus.status_and_basis();
        // `basis` identifies the term and the membership. Only the leader has one.
        let basis = match basis {
            Some(basis) if status.quorum => basis,
            Some(_) | None => {
                tracker = MembershipTracker::default();
                continue;
            }
        };
        tracker.observe(&status);
        let view = consensus.view();
        let mut membership = membership_view(&status, &view.fleet, voters_max);
        let Some(change) = next_safe_change(&consensus, &mut membership).await else {
            continue;
        };
        let step = match change {
            MembershipChange::AddLearner(node) => MemberStep::AddLearner {
                node,
                address: view.fleet.peer(node).map(|peer| peer.address.to_string()).unwrap_or_default(),
            },
            MembershipChange::SetVoters(voters) => MemberStep::SetVoters(voters),
            MembershipChange::Remove(node) if tracker.count_leaving_check(node, membership.lag.get(&node).copied()) => {
                MemberStep::Remove(node)
            }
            MembershipChange::Remove(_) => continue,
            MembershipChange::TransferLeadership => MemberStep::TransferLeadership(None),
        };
        // The step has no effect if the leader or the membership has changed since the check.
        match consensus.change_membership_if_current(step.clone(), basis).await {
            Ok(()) => tracing::info!(?step, "the membership changed"),
            Err(error) => tracing::warn!(?step, %error, "the membership could not be changed yet"),
        }
    }
}

/// Plans the next change. One that affects the voters is planned again with only the nodes that answer now, because the
/// lease of a crashed node lasts for several more seconds.
async fn next_safe_change(consensus: &Consensus, membership: &mut MembershipView) -> Option<MembershipChange> {
    match plan::next_change(membership)? {
        change @ (MembershipChange::AddLearner(_) | MembershipChange::Remove(_)) => Some(change),
        MembershipChange::SetVoters(_) | MembershipChange::TransferLeadership => {
            membership.current.live = consensus.responsive_nodes().await.ok()?;
            plan::next_change(membership)
        }
    }
}

fn membership_view(status: &RaftStatus, fleet: &Fleet, voters_max: u32) -> MembershipView {
    let lag = status.matched.iter().map(|(node, index)| {
        let entries_behind = status.committed_index.saturating_sub(*index);
        (*node, entries_behind)
    });
    MembershipView {
        current: Voters::new(status, fleet.nodes().filter(|node| node.live).map(|node| node.id).collect()),
        learners: status.learners.iter().copied().collect(),
        peers: fleet.peers().map(|peer| peer.id).collect(),
        lag: lag.collect(),
        leader: status.node,
        demoted: fleet.demoted_nodes().collect(),
        voters_max: usize::try_from(voters_max).unwrap_or(usize::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(voters: &[u64], learners: &[u64]) -> RaftStatus {
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        RaftStatus {
            node: NodeId(1),
            leader: Some(NodeId(1)),
            term: 1,
            last_log_index: 0,
            committed_index: 0,
            applied_index: 0,
            snapshot_index: 0,
            purged_index: 0,
            voters: ids(voters),
            learners: ids(learners),
            quorum: true,
            leader_contact_ms: Some(0),
            matched: Vec::new(),
        }
    }

    #[test]
    fn removal_waits_a_limited_time_for_the_node_to_catch_up() {
        let mut tracker = MembershipTracker::default();
        let checks_until_notified = |tracker: &mut MembershipTracker, lag| {
            (1..=LEAVING_CHECKS_MAX).find(|_| tracker.count_leaving_check(NodeId(2), lag))
        };
        assert_eq!(checks_until_notified(&mut tracker, Some(0)), Some(LEAVING_CHECKS_MIN));
        tracker.observe(&status(&[1], &[]));
        assert_eq!(checks_until_notified(&mut tracker, Some(5)), Some(LEAVING_CHECKS_MAX));
    }
}

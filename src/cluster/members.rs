//! The leader's membership task: adds learners, and promotes, demotes and removes members.
//!
//! It needs no named lease. Only the leader can change the membership, and each step is conditional
//! on the term and membership that it observed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ampora_raft::consensus::{Consensus, MemberStep, RaftStatus};
use ampora_raft::fleet::{Fleet, MEMBERS_LEVEL};
use ampora_raft::ids::NodeId;
use ampora_raft::records::MemberRole;
use tokio_util::sync::CancellationToken;

use super::plan::{self, MembershipChange, MembershipView};
use super::quorum::Voters;

/// The interval between checks.
const PERIOD: Duration = Duration::from_millis(250);

/// The minimum number of checks for which a removed node still receives the log, so that it learns
/// of its removal.
const LEAVING_CHECKS_MIN: u32 = 3;

/// The maximum number of such checks, for a node that does not respond.
const LEAVING_CHECKS_MAX: u32 = 12;

/// The time limit for a role change, which may take a leadership transfer and two entries.
const ROLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const ROLE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The state that the leader keeps between checks.
#[derive(Debug, Default)]
struct MembershipTracker {
    /// The voters at the previous check.
    voters: BTreeSet<NodeId>,
    /// The demoted nodes, for feature levels at which the fleet cannot store them. Lost when the
    /// leader changes.
    demoted: BTreeSet<NodeId>,
    /// The number of checks for which each removed node has remained a learner.
    leaving: BTreeMap<NodeId, u32>,
}

impl MembershipTracker {
    fn observe(&mut self, status: &RaftStatus) {
        let learners = status.learners.iter().copied();
        let former_voters: Vec<NodeId> =
            learners.filter(|node| self.voters.contains(node)).collect();
        self.demoted.extend(former_voters);
        self.demoted.retain(|node| status.learners.contains(node));
        self.leaving
            .retain(|node, _| status.learners.contains(node));
        self.voters = status.voters.iter().copied().collect();
    }

    /// Counts a check and returns whether a removed node has had time to learn of its removal.
    fn is_notified(&mut self, node: NodeId, lag: Option<u64>) -> bool {
        let checks = self.leaving.entry(node).or_default();
        *checks += 1;
        let caught_up = lag == Some(0) && *checks >= LEAVING_CHECKS_MIN;
        caught_up || *checks >= LEAVING_CHECKS_MAX
    }
}

/// Waits until a member has `role`. Returns `false` on timeout.
pub async fn wait_for_role(consensus: &Consensus, node: NodeId, role: MemberRole) -> bool {
    let mut waited = Duration::ZERO;
    loop {
        let status = consensus.status();
        if status.voters.contains(&node) == (role == MemberRole::Voter) {
            return true;
        }
        if waited >= ROLE_CHANGE_TIMEOUT {
            return false;
        }
        tokio::time::sleep(ROLE_POLL_INTERVAL).await;
        waited += ROLE_POLL_INTERVAL;
    }
}

/// Returns the current voters and the nodes that the fleet considers live.
#[must_use]
pub fn voters(status: &RaftStatus, fleet: &Fleet) -> Voters {
    let live = fleet.nodes().filter(|node| node.live).map(|node| node.id);
    Voters {
        voters: status.voters.iter().copied().collect(),
        live: live.collect(),
    }
}

/// Applies planned membership changes whenever this node is the leader. Runs until `stop` is cancelled.
pub async fn drive(consensus: Consensus, voters_max: u32, stop: CancellationToken) {
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut tracker = MembershipTracker::default();
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        let (status, basis) = consensus.observe();
        let Some(basis) = basis.filter(|_| status.quorum) else {
            tracker = MembershipTracker::default();
            continue;
        };
        tracker.observe(&status);
        let view = consensus.view();
        let members = membership_view(&status, &view.fleet, &tracker, voters_max);
        let Some(step) = plan::next(&members) else {
            continue;
        };
        let step = match step {
            MembershipChange::AddLearner(node) => MemberStep::AddLearner {
                node,
                address: view
                    .fleet
                    .peer(node)
                    .map(|peer| peer.address.to_string())
                    .unwrap_or_default(),
            },
            MembershipChange::SetVoters(voters) => MemberStep::Vote(voters),
            MembershipChange::Remove(node)
                if tracker.is_notified(node, members.lag.get(&node).copied()) =>
            {
                MemberStep::Remove(node)
            }
            MembershipChange::Remove(_) => continue,
            MembershipChange::TransferLeadership => MemberStep::Lead(None),
        };
        // The step has no effect if the leader or the membership has changed since the check.
        match consensus.step_if(step.clone(), basis).await {
            Ok(()) => tracing::info!(?step, "the membership changed"),
            Err(error) => tracing::warn!(?step, %error, "the membership could not be changed yet"),
        }
    }
}

fn membership_view(
    status: &RaftStatus,
    fleet: &Fleet,
    tracker: &MembershipTracker,
    voters_max: u32,
) -> MembershipView {
    let lag = status.matched.iter().map(|(node, index)| {
        let entries_behind = status.committed_index.saturating_sub(*index);
        (*node, entries_behind)
    });
    MembershipView {
        now: voters(status, fleet),
        learners: status.learners.iter().copied().collect(),
        peers: fleet.peers().map(|peer| peer.id).collect(),
        lag: lag.collect(),
        leader: status.node,
        demoted: if fleet.meta().feature_level >= MEMBERS_LEVEL {
            fleet.demoted_nodes().collect()
        } else {
            tracker.demoted.clone()
        },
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
    fn a_demoted_node_is_not_promoted_again() {
        let mut tracker = MembershipTracker::default();
        tracker.observe(&status(&[1], &[2]));
        assert!(tracker.demoted.is_empty(), "a newcomer is not held back");
        tracker.observe(&status(&[1, 2, 3], &[]));
        tracker.observe(&status(&[1, 2], &[3]));
        tracker.observe(&status(&[1, 2], &[3]));
        assert_eq!(tracker.demoted, [NodeId(3)].into());
        tracker.observe(&status(&[1, 2, 3], &[]));
        assert!(tracker.demoted.is_empty(), "an operator promoted it");
    }

    #[test]
    fn removal_waits_a_limited_time_for_the_node_to_catch_up() {
        let mut tracker = MembershipTracker::default();
        let checks_until_notified = |tracker: &mut MembershipTracker, lag| {
            (1..=LEAVING_CHECKS_MAX).find(|_| tracker.is_notified(NodeId(2), lag))
        };
        assert_eq!(
            checks_until_notified(&mut tracker, Some(0)),
            Some(LEAVING_CHECKS_MIN)
        );
        tracker.observe(&status(&[1], &[]));
        assert_eq!(
            checks_until_notified(&mut tracker, Some(5)),
            Some(LEAVING_CHECKS_MAX)
        );
    }
}

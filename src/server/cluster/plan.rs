//! Plans the leader's next membership change from the current state.
//!
//! A new node starts as a learner. It is promoted once it has caught up, but only if the resulting number of voters is
//! odd.

use std::collections::{BTreeMap, BTreeSet};

use ampora_ids::NodeId;

use super::quorum::Voters;

/// A learner has caught up if it is at most this many entries behind. A busy cluster writes that many in a few seconds.
pub const CAUGHT_UP_LAG: u64 = 1_000;

/// The leader's view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipView {
    /// The current voters, and the nodes that are live.
    pub current: Voters,
    /// The current learners.
    pub learners: BTreeSet<NodeId>,
    /// The nodes that have a peer record in the fleet.
    pub peers: BTreeSet<NodeId>,
    /// The number of Raft log entries by which each follower is behind, where known.
    pub lag: BTreeMap<NodeId, u64>,
    /// The current leader.
    pub leader: NodeId,
    /// The nodes that an operator has demoted, including those that still vote.
    pub demoted: BTreeSet<NodeId>,
    /// The value of `cluster.voters`, which is odd.
    pub voters_max: usize,
}

/// A planned membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Add a newly joined node as a learner.
    AddLearner(NodeId),
    /// Replace the set of voters.
    SetVoters(BTreeSet<NodeId>),
    /// Remove a learner that is no longer in the fleet.
    Remove(NodeId),
    /// Transfer leadership, because the leader is being demoted.
    TransferLeadership,
}

/// Returns the next membership change, if one is needed.
#[must_use]
pub fn next_change(members: &MembershipView) -> Option<MembershipChange> {
    let is_member = |node: &NodeId| members.current.voters.contains(node) || members.learners.contains(node);
    if let Some(joined) = members.peers.iter().find(|node| !is_member(node)) {
        return Some(MembershipChange::AddLearner(*joined));
    }
    // A standalone node has no peer records until it creates a join token, so an empty set does not mean that
    // nodes were removed.
    if !members.peers.is_empty()
        && let Some(removed) = members.learners.iter().find(|node| !members.peers.contains(node))
    {
        return Some(MembershipChange::Remove(*removed));
    }
    plan_demotion(members).or_else(|| plan_promotion(members).map(MembershipChange::SetVoters))
}

/// Plans the next demotion that does not lose the quorum.
fn plan_demotion(members: &MembershipView) -> Option<MembershipChange> {
    let demoted_voters = members.demoted.intersection(&members.current.voters);
    let mut demotable = demoted_voters.filter(|node| members.current.check_removal(**node, "demoting").is_ok());
    let node = demotable.next()?;
    if *node == members.leader {
        return Some(MembershipChange::TransferLeadership);
    }
    let remaining = members.current.voters.iter().filter(|voter| *voter != node);
    Some(MembershipChange::SetVoters(remaining.copied().collect()))
}

/// Returns the voters plus enough promotable learners to reach the next odd number, if possible.
fn plan_promotion(members: &MembershipView) -> Option<BTreeSet<NodeId>> {
    let mut candidates: Vec<NodeId> =
        members.learners.iter().copied().filter(|node| is_promotable(members, *node)).collect();
    // Prefer the smallest lag.
    candidates.sort_by_key(|node| (members.lag.get(node).copied(), *node));
    let voter_count = members.current.voters.len();
    let promotions_needed = if voter_count.is_multiple_of(2) { 1 } else { 2 };
    if candidates.len() < promotions_needed || voter_count + promotions_needed > members.voters_max {
        return None;
    }
    let mut new_voters = members.current.voters.clone();
    new_voters.extend(candidates.into_iter().take(promotions_needed));
    let quorum_check = members.current.check_new_voters(&new_voters, "promoting");
    quorum_check.is_ok().then_some(new_voters)
}

fn is_promotable(members: &MembershipView, node: NodeId) -> bool {
    let lag = members.lag.get(&node).copied();
    !members.demoted.contains(&node)
        && members.current.live.contains(&node)
        && lag.is_some_and(|lag| lag <= CAUGHT_UP_LAG)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Returns a cluster in which all nodes are live and caught up.
    fn members(voters: &[u64], learners: &[u64]) -> MembershipView {
        let nodes: BTreeSet<NodeId> = ids(&[voters, learners].concat());
        MembershipView {
            current: Voters { voters: ids(voters), live: nodes.clone() },
            learners: ids(learners),
            lag: nodes.iter().map(|node| (*node, 0)).collect(),
            peers: nodes,
            leader: NodeId(1),
            demoted: BTreeSet::new(),
            voters_max: 5,
        }
    }

    #[test]
    fn a_joined_node_starts_as_a_learner() {
        let mut joining = members(&[1], &[]);
        joining.peers = ids(&[1, 2, 3]);
        assert_eq!(next_change(&joining), Some(MembershipChange::AddLearner(NodeId(2))));
    }

    #[test]
    fn learners_are_promoted_in_pairs_to_keep_the_voter_count_odd() {
        assert_eq!(next_change(&members(&[1], &[])), None);
        assert_eq!(next_change(&members(&[1], &[2])), None);
        let step = next_change(&members(&[1], &[2, 3]));
        assert_eq!(step, Some(MembershipChange::SetVoters(ids(&[1, 2, 3]))));
        assert_eq!(next_change(&members(&[1, 2, 3], &[4])), None);
        let step = next_change(&members(&[1, 2, 3], &[4, 5]));
        assert_eq!(step, Some(MembershipChange::SetVoters(ids(&[1, 2, 3, 4, 5]))));
    }

    #[test]
    fn one_promotion_restores_an_odd_number() {
        let step = next_change(&members(&[1, 2], &[4]));
        assert_eq!(step, Some(MembershipChange::SetVoters(ids(&[1, 2, 4]))));
        assert_eq!(next_change(&members(&[1, 2], &[])), None);
    }

    #[test]
    fn voters_never_exceed_the_maximum() {
        let mut cluster = members(&[1, 2, 3], &[4, 5]);
        cluster.voters_max = 3;
        assert_eq!(next_change(&cluster), None);
        let mut single_voter = members(&[1], &[2, 3]);
        single_voter.voters_max = 1;
        assert_eq!(next_change(&single_voter), None);
    }

    #[test]
    fn lagging_dead_and_demoted_learners_are_not_promoted() {
        let ready = members(&[1], &[2, 3]);
        let mut slow = ready.clone();
        slow.lag.insert(NodeId(3), CAUGHT_UP_LAG + 1);
        assert_eq!(next_change(&slow), None);
        let mut unknown = ready.clone();
        unknown.lag.remove(&NodeId(3));
        assert_eq!(next_change(&unknown), None);
        let mut dead = ready.clone();
        dead.current.live.remove(&NodeId(3));
        assert_eq!(next_change(&dead), None);
        let mut demoted = ready;
        demoted.demoted.insert(NodeId(2));
        assert_eq!(next_change(&demoted), None);
    }

    #[test]
    fn a_demoted_node_stops_voting_and_a_leader_hands_over_first() {
        let mut cluster = members(&[1, 2, 3], &[]);
        cluster.demoted.insert(NodeId(3));
        assert_eq!(next_change(&cluster), Some(MembershipChange::SetVoters(ids(&[1, 2]))));
        cluster.demoted = ids(&[1]);
        assert_eq!(next_change(&cluster), Some(MembershipChange::TransferLeadership));
        cluster.leader = NodeId(2);
        assert_eq!(next_change(&cluster), Some(MembershipChange::SetVoters(ids(&[2, 3]))));
    }

    #[test]
    fn demotion_waits_while_the_quorum_needs_the_voter() {
        let mut cluster = members(&[1, 2, 3], &[]);
        cluster.demoted.insert(NodeId(2));
        cluster.current.live.remove(&NodeId(3));
        assert_eq!(next_change(&cluster), None);
        let mut single_voter = members(&[1], &[2]);
        single_voter.demoted.insert(NodeId(1));
        assert_eq!(next_change(&single_voter), None);
    }

    #[test]
    fn the_learner_with_the_smallest_lag_is_promoted_first() {
        let mut cluster = members(&[1, 2], &[3, 4]);
        cluster.lag.insert(NodeId(3), 9);
        assert_eq!(next_change(&cluster), Some(MembershipChange::SetVoters(ids(&[1, 2, 4]))));
    }

    #[test]
    fn a_learner_without_a_peer_record_is_removed() {
        let mut cluster = members(&[1, 2, 3], &[4]);
        cluster.peers.remove(&NodeId(4));
        assert_eq!(next_change(&cluster), Some(MembershipChange::Remove(NodeId(4))));
        let mut alone = members(&[1], &[]);
        alone.peers.clear();
        assert_eq!(next_change(&alone), None);
    }
}

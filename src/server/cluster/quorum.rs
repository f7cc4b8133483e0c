//! Checks whether a change of voters or leadership keeps the quorum.

use std::collections::BTreeSet;

use ampora_ids::NodeId;
use ampora_raft::{RaftStatus, majority};
use ampora_text::pluralize;

/// The voters and the live nodes of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voters {
    /// Members that vote.
    pub voters: BTreeSet<NodeId>,
    /// Nodes that are live, voters or not. Before a change, they must come from
    /// [`Consensus::responsive_nodes`](ampora_raft::Consensus::responsive_nodes).
    pub live: BTreeSet<NodeId>,
}

/// The reason why a change is refused. The message includes the relevant voter counts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumError {
    /// No voter would be left.
    #[error("node {0} is the only voter: a cluster needs at least one")]
    LastVoter(NodeId),
    /// Too few voters are live to commit the change.
    #[error("{voters} {}, {live} live: quorum needs {needs}", voter_or_voters(*voters))]
    NoQuorum {
        /// The current number of voters.
        voters: usize,
        /// The current number of live voters.
        live: usize,
        /// The number of live voters required.
        needs: usize,
    },
    /// Too few voters would be live after the change.
    #[error(
        "{before} {}, {live_before} live; {change} leaves {after} {} of which {live_after} {} live: quorum needs {needs}",
        voter_or_voters(*before), voter_or_voters(*after), is_or_are(*live_after)
    )]
    WouldLose {
        /// The current number of voters.
        before: usize,
        /// The current number of live voters.
        live_before: usize,
        /// A description of the change.
        change: String,
        /// The number of voters after the change.
        after: usize,
        /// The number of live voters after the change.
        live_after: usize,
        /// The number of live voters required.
        needs: usize,
    },
    /// The proposed leader is not a live voter.
    #[error(
        "{voters} {}, {live} live; node {node} {}: only a live voter can lead", voter_or_voters(*voters), describe_ineligible(*why)
    )]
    CannotLead {
        /// The proposed leader.
        node: NodeId,
        /// The reason why the node cannot lead.
        why: Ineligible,
        /// The current number of voters.
        voters: usize,
        /// The current number of live voters.
        live: usize,
    },
    /// There is no other live voter.
    #[error("{voters} {}, {live} live: no other node could lead", voter_or_voters(*voters))]
    NoOtherVoter {
        /// The current number of voters.
        voters: usize,
        /// The current number of live voters.
        live: usize,
    },
}

/// The reason why a node cannot become the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ineligible {
    /// The node is not a voter.
    NotVoter,
    /// The node is not live.
    NotLive,
}

/// Explains why this node has no working leader. If too few voters are reachable, the text states how many are needed.
#[must_use]
pub fn explain_no_leader(status: &RaftStatus, unreachable: &BTreeSet<NodeId>) -> String {
    let voters = status.voters.len();
    let mut reachable_voters = status.voters.clone();
    reachable_voters.retain(|voter| !unreachable.contains(voter));
    let reachable = reachable_voters.len();
    let required = majority(voters);
    if reachable < required {
        return format!("{reachable} of {voters} voters {} in reach, {required} are needed", is_or_are(reachable));
    }
    match status.leader {
        Some(leader) if leader == status.node => {
            "this node leads, but too few voters answer its heartbeats within 100 ms".to_owned()
        }
        Some(leader) => format!("the leader, node {leader}, does not answer"),
        None => "the voters are electing a leader".to_owned(),
    }
}

impl Voters {
    /// Returns the current voters, with these live nodes.
    #[must_use]
    pub fn new(status: &RaftStatus, live: BTreeSet<NodeId>) -> Self {
        Self { voters: status.voters.iter().copied().collect(), live }
    }

    /// Returns whether a majority of the voters is live.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        !self.voters.is_empty() && self.count_live(&self.voters) >= majority(self.voters.len())
    }

    /// Checks that `node` can stop voting. `change` describes the operation in the error message, such as
    /// "removing node 3".
    ///
    /// # Errors
    /// Fails if there is no quorum before or after the change.
    pub fn check_removal(&self, node: NodeId, change: &str) -> Result<(), QuorumError> {
        if !self.voters.contains(&node) {
            return Ok(());
        }
        let mut after = self.voters.clone();
        after.remove(&node);
        if after.is_empty() {
            return Err(QuorumError::LastVoter(node));
        }
        self.check_new_voters(&after, change)
    }

    /// Checks that the voters can be replaced by `after`. `change` describes the operation in the error message.
    ///
    /// # Errors
    /// Fails if there is no quorum before or after the change.
    pub fn check_new_voters(&self, after: &BTreeSet<NodeId>, change: &str) -> Result<(), QuorumError> {
        let live_before = self.count_live(&self.voters);
        if !self.has_quorum() {
            return Err(QuorumError::NoQuorum {
                voters: self.voters.len(),
                live: live_before,
                needs: majority(self.voters.len()),
            });
        }
        let live_after = self.count_live(after);
        let needs = majority(after.len());
        if live_after < needs {
            return Err(QuorumError::WouldLose {
                before: self.voters.len(),
                live_before,
                change: change.to_owned(),
                after: after.len(),
                live_after,
                needs,
            });
        }
        Ok(())
    }

    /// Checks that leadership can move from `leader` to `target`, or to any other node if `target` is `None`.
    ///
    /// # Errors
    /// Fails without a quorum or a suitable live voter.
    pub fn check_leader_transfer(&self, target: Option<NodeId>, leader: Option<NodeId>) -> Result<(), QuorumError> {
        let voters = self.voters.len();
        let live = self.count_live(&self.voters);
        if target.is_some() && target == leader {
            return Ok(());
        }
        if !self.has_quorum() {
            let needs = majority(voters);
            return Err(QuorumError::NoQuorum { voters, live, needs });
        }
        let Some(node) = target else {
            let mut live_voters = self.voters.intersection(&self.live);
            let other = live_voters.find(|node| Some(**node) != leader);
            return other.map(drop).ok_or(QuorumError::NoOtherVoter { voters, live });
        };
        let why = match (self.voters.contains(&node), self.live.contains(&node)) {
            (true, true) => return Ok(()),
            (true, false) => Ineligible::NotLive,
            (false, _) => Ineligible::NotVoter,
        };
        Err(QuorumError::CannotLead { node, why, voters, live })
    }

    fn count_live(&self, voters: &BTreeSet<NodeId>) -> usize {
        voters.intersection(&self.live).count()
    }
}

fn voter_or_voters(count: usize) -> &'static str {
    pluralize(count, "voter", "voters")
}

const fn describe_ineligible(why: Ineligible) -> &'static str {
    match why {
        Ineligible::NotVoter => "does not vote",
        Ineligible::NotLive => "is not live",
    }
}

fn is_or_are(count: usize) -> &'static str {
    pluralize(count, "is", "are")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_leader_is_explained_by_the_voters_in_reach() {
        let mut status = RaftStatus {
            node: NodeId(1),
            leader: Some(NodeId(1)),
            voters: [1, 2, 3].map(NodeId).into(),
            ..RaftStatus::default()
        };
        let why = |status: &RaftStatus, unreachable: &[u64]| {
            explain_no_leader(status, &unreachable.iter().copied().map(NodeId).collect())
        };
        assert_eq!(why(&status, &[2, 3]), "1 of 3 voters is in reach, 2 are needed");
        assert!(why(&status, &[]).starts_with("this node leads"));
        status.leader = None;
        assert_eq!(why(&status, &[2, 9]), "the voters are electing a leader");
        status.leader = Some(NodeId(3));
        assert_eq!(why(&status, &[]), "the leader, node 3, does not answer");
    }

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn voters(voters: &[u64], live: &[u64]) -> Voters {
        Voters { voters: ids(voters), live: ids(live) }
    }

    fn try_remove(cluster: &Voters, node: u64) -> Result<(), String> {
        cluster.check_removal(NodeId(node), &format!("removing node {node}")).map_err(|error| error.to_string())
    }

    #[test]
    fn errors_include_the_calculation() {
        let three_voters = voters(&[1, 2, 3], &[1, 2]);
        assert_eq!(
            try_remove(&three_voters, 2),
            Err("3 voters, 2 live; removing node 2 leaves 2 voters of which 1 is live: quorum needs 2".to_owned())
        );
        let two_voters = voters(&[1, 2], &[1]);
        assert_eq!(try_remove(&two_voters, 2), Err("2 voters, 1 live: quorum needs 2".to_owned()));
        let one_voter = voters(&[1], &[1]);
        assert_eq!(try_remove(&one_voter, 1), Err("node 1 is the only voter: a cluster needs at least one".to_owned()));
    }

    #[test]
    fn a_voter_can_be_removed_if_a_live_majority_remains() {
        assert_eq!(try_remove(&voters(&[1, 2, 3], &[1, 2]), 3), Ok(()));
        assert_eq!(try_remove(&voters(&[1, 2, 3], &[1, 2, 3]), 3), Ok(()));
        assert_eq!(try_remove(&voters(&[1, 2], &[1, 2]), 2), Ok(()));
        assert_eq!(try_remove(&voters(&[1, 2, 3, 4, 5], &[1, 2, 3]), 5), Ok(()));
        let error = try_remove(&voters(&[1, 2, 3, 4, 5], &[1, 2, 3]), 3).unwrap_err();
        assert!(error.ends_with("quorum needs 3"), "{error}");
    }

    #[test]
    fn learners_do_not_count_toward_the_quorum() {
        let learner = voters(&[1], &[1, 2]);
        assert_eq!(try_remove(&learner, 2), Ok(()));
        assert!(try_remove(&learner, 1).unwrap_err().starts_with("node 1 is the only voter"));
        assert!(!voters(&[1, 2, 3], &[1, 4, 5]).has_quorum());
        assert!(!Voters::default().has_quorum());
    }

    #[test]
    fn only_a_live_voter_may_lead() {
        let three_voters = voters(&[1, 2, 3], &[1, 2, 4]);
        let transfer = |cluster: &Voters, to: Option<u64>| {
            cluster.check_leader_transfer(to.map(NodeId), Some(NodeId(1))).map_err(|error| error.to_string())
        };
        let refused = |why: &str| Err(why.to_owned());
        assert_eq!(transfer(&three_voters, Some(1)), Ok(()), "node 1 is already the leader");
        assert_eq!(transfer(&three_voters, Some(2)), Ok(()));
        assert_eq!(transfer(&three_voters, None), Ok(()));
        assert_eq!(
            transfer(&three_voters, Some(3)),
            refused("3 voters, 2 live; node 3 is not live: only a live voter can lead")
        );
        assert_eq!(
            transfer(&three_voters, Some(4)),
            refused("3 voters, 2 live; node 4 does not vote: only a live voter can lead")
        );
        let one_voter = voters(&[1], &[1, 2]);
        assert_eq!(transfer(&one_voter, None), refused("1 voter, 1 live: no other node could lead"));
        let without_quorum = voters(&[1, 2, 3], &[1]);
        assert_eq!(transfer(&without_quorum, Some(2)), refused("3 voters, 1 live: quorum needs 2"));
    }

    #[test]
    fn promotion_requires_a_live_majority_afterwards() {
        let one_voter = voters(&[1], &[1]);
        let checked = one_voter.check_new_voters(&ids(&[1, 2, 3]), "promoting");
        assert!(matches!(checked, Err(QuorumError::WouldLose { live_after: 1, needs: 2, .. })), "{checked:?}");
        assert!(voters(&[1], &[1, 2]).check_new_voters(&ids(&[1, 2, 3]), "x").is_ok());
    }

    #[test]
    fn a_removal_is_allowed_exactly_if_there_is_a_quorum_before_and_after() {
        // Try every set of up to five voters, every live subset, and every voter to remove.
        for voter_mask in 1u32..32 {
            for live in 0u32..32 {
                let ids_in_mask = |mask: u32| (0..5).filter(|n| mask & (1 << n) != 0).collect::<Vec<u64>>();
                let cluster = voters(&ids_in_mask(voter_mask), &ids_in_mask(live));
                for node in ids_in_mask(voter_mask) {
                    let after = voter_mask & !(1 << node);
                    let has_quorum_after = (after & live).count_ones() * 2 > after.count_ones();
                    let had_quorum = (voter_mask & live).count_ones() * 2 > voter_mask.count_ones();
                    assert_eq!(
                        try_remove(&cluster, node).is_ok(),
                        has_quorum_after && had_quorum,
                        "{cluster:?} {node}"
                    );
                }
            }
        }
    }
}

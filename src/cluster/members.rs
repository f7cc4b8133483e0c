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

use super::duty::{self, Members, Step};
use super::quorum::Voters;

/// The interval between checks.
const PERIOD: Duration = Duration::from_millis(250);

/// The minimum number of checks for which a removed node still receives the log, so that it learns
/// of its removal.
const LEAVING_LOOKS_MIN: u32 = 3;

/// The maximum number of such checks, for a node that does not respond.
const LEAVING_LOOKS_MAX: u32 = 12;

/// The time limit for a role change, which may take a leadership transfer and two entries.
const SETTLE_WITHIN: Duration = Duration::from_secs(10);
const SETTLE_LOOK: Duration = Duration::from_millis(10);

/// The state that the leader keeps between checks.
#[derive(Debug, Default)]
struct Memory {
    /// The voters at the previous check.
    voters: BTreeSet<NodeId>,
    /// The demoted nodes, for feature levels at which the fleet cannot store them. Lost when the
    /// leader changes.
    held: BTreeSet<NodeId>,
    /// The number of checks for which each removed node has remained a learner.
    leaving: BTreeMap<NodeId, u32>,
}

impl Memory {
    fn look(&mut self, status: &RaftStatus) {
        let learners = status.learners.iter().copied();
        let told: Vec<NodeId> = learners.filter(|node| self.voters.contains(node)).collect();
        self.held.extend(told);
        self.held.retain(|node| status.learners.contains(node));
        self.leaving
            .retain(|node, _| status.learners.contains(node));
        self.voters = status.voters.iter().copied().collect();
    }

    /// Counts a check and returns whether a removed node has had time to learn of its removal.
    fn has_heard(&mut self, node: NodeId, lag: Option<u64>) -> bool {
        let looks = self.leaving.entry(node).or_default();
        *looks += 1;
        let caught_up = lag == Some(0) && *looks >= LEAVING_LOOKS_MIN;
        caught_up || *looks >= LEAVING_LOOKS_MAX
    }
}

/// Waits until a member has `role`. Returns `false` on timeout.
pub async fn settled(consensus: &Consensus, node: NodeId, role: MemberRole) -> bool {
    let mut waited = Duration::ZERO;
    loop {
        let status = consensus.status();
        if status.voters.contains(&node) == (role == MemberRole::Voter) {
            return true;
        }
        if waited >= SETTLE_WITHIN {
            return false;
        }
        tokio::time::sleep(SETTLE_LOOK).await;
        waited += SETTLE_LOOK;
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

/// Runs until `stop`.
pub async fn drive(consensus: Consensus, voters_max: u32, stop: CancellationToken) {
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut memory = Memory::default();
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        let (status, standing) = consensus.look();
        let Some(standing) = standing.filter(|_| status.quorum) else {
            memory = Memory::default();
            continue;
        };
        memory.look(&status);
        let view = consensus.view();
        let members = seen(&status, &view.fleet, &memory, voters_max);
        let Some(step) = duty::next(&members) else {
            continue;
        };
        let step = match step {
            Step::AddLearner(node) => MemberStep::AddLearner {
                node,
                address: view
                    .fleet
                    .peer(node)
                    .map(|peer| peer.address.to_string())
                    .unwrap_or_default(),
            },
            Step::Vote(voters) => MemberStep::Vote(voters),
            Step::Remove(node) if memory.has_heard(node, members.lag.get(&node).copied()) => {
                MemberStep::Remove(node)
            }
            Step::Remove(_) => continue,
            Step::HandOver => MemberStep::Lead(None),
        };
        // The step has no effect if the leader or the membership has changed since the check.
        match consensus.step_if(step.clone(), standing).await {
            Ok(()) => tracing::info!(?step, "the membership changed"),
            Err(error) => tracing::warn!(?step, %error, "the membership could not be changed yet"),
        }
    }
}

fn seen(status: &RaftStatus, fleet: &Fleet, memory: &Memory, voters_max: u32) -> Members {
    let lag = status.matched.iter().map(|(node, index)| {
        let behind = status.committed_index.saturating_sub(*index);
        (*node, behind)
    });
    Members {
        now: voters(status, fleet),
        learners: status.learners.iter().copied().collect(),
        peers: fleet.peers().map(|peer| peer.id).collect(),
        lag: lag.collect(),
        leader: status.node,
        held: if fleet.meta().feature_level >= MEMBERS_LEVEL {
            fleet.held_back().collect()
        } else {
            memory.held.clone()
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
        let mut memory = Memory::default();
        memory.look(&status(&[1], &[2]));
        assert!(memory.held.is_empty(), "a newcomer is not held back");
        memory.look(&status(&[1, 2, 3], &[]));
        memory.look(&status(&[1, 2], &[3]));
        memory.look(&status(&[1, 2], &[3]));
        assert_eq!(memory.held, [NodeId(3)].into());
        memory.look(&status(&[1, 2, 3], &[]));
        assert!(memory.held.is_empty(), "an operator promoted it");
    }

    #[test]
    fn removal_waits_a_limited_time_for_the_node_to_catch_up() {
        let mut memory = Memory::default();
        let heard = |memory: &mut Memory, lag| {
            (1..=LEAVING_LOOKS_MAX).find(|_| memory.has_heard(NodeId(2), lag))
        };
        assert_eq!(heard(&mut memory, Some(0)), Some(LEAVING_LOOKS_MIN));
        memory.look(&status(&[1], &[]));
        assert_eq!(heard(&mut memory, Some(5)), Some(LEAVING_LOOKS_MAX));
    }
}

//! Changes the membership of the cluster: voters, learners and leadership.
//!
//! Any node can receive a request, but the leader carries out the change. This module does not decide which changes
//! to make; its callers do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ampora_ids::NodeId;
use futures_util::future::BoxFuture;
use openraft::alias::{CommittedLeaderIdOf, LogIdOf};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::vote::RaftLeaderId;
use openraft::{BasicNode, ChangeMembers, Precondition};

use crate::handle::Consensus;
use crate::propose::{PROPOSE_DEADLINE, unexpected_response};
use crate::status::RaftStatus;
use crate::type_config::TypeConfig;
use crate::wire::{MemberStep, ProposeError, RaftRequest, Request, Response};

/// The time limit for a transfer of leadership.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(5);

/// The leader and the membership at the time when a membership change was decided. The change is rejected if either is
/// no longer current.
#[derive(Clone, Debug)]
pub struct MembershipBasis {
    leader: CommittedLeaderIdOf<TypeConfig>,
    membership: Option<LogIdOf<TypeConfig>>,
}

impl Consensus {
    /// Returns the state of the log and, if this node is the leader, the [`MembershipBasis`] to pass to
    /// [`Self::change_membership_if_current`].
    pub fn status_and_basis(&self) -> (RaftStatus, Option<MembershipBasis>) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let status = self.status_of(&metrics);
        let is_leader = status.leader == Some(status.node) && metrics.vote.is_committed();
        let basis = is_leader.then(|| MembershipBasis {
            leader: metrics.vote.leader_id().to_committed(),
            membership: *metrics.membership_config.log_id(),
        });
        (status, basis)
    }

    /// Carries out a change that this node decided as the leader. Returns when it is committed.
    ///
    /// # Errors
    /// [`ProposeError::Unavailable`] or [`ProposeError::NotLeader`] if the basis of the decision has changed.
    pub async fn change_membership_if_current(
        &self,
        step: MemberStep,
        basis: MembershipBasis,
    ) -> Result<(), ProposeError> {
        let change = match step {
            MemberStep::AddLearner { node, address } => {
                ChangeMembers::AddNodes(BTreeMap::from([(node.0, BasicNode::new(address))]))
            }
            MemberStep::SetVoters(voters) => {
                ChangeMembers::ReplaceAllVoters(voters.into_iter().map(|node| node.0).collect())
            }
            MemberStep::Remove(node) => ChangeMembers::RemoveNodes(BTreeSet::from([node.0])),
            MemberStep::TransferLeadership(to) => return self.transfer(to).await,
        };
        let conditions = [
            Precondition::CommittedLeaderId { committed_leader_id: basis.leader },
            Precondition::LastMembershipLogId { last_membership_log_id: basis.membership },
        ];
        let pending = self.raft.change_membership_if(change, true, conditions);
        let result = tokio::time::timeout(PROPOSE_DEADLINE, pending).await;
        result.map_or(Err(ProposeError::OutcomeUnknown), to_propose_result)
    }

    /// Carries out a change through the leader. Returns when it is committed.
    ///
    /// # Errors
    /// [`ProposeError::Unavailable`] contains the reason for a rejection. Nothing has changed then.
    pub fn change_membership(&self, step: MemberStep) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            let status = self.status();
            match status.leader {
                None => Err(ProposeError::not_leader(None)),
                Some(leader) if leader == status.node => self.change_membership_as_leader(step).await,
                Some(leader) => {
                    let response = self.call(leader, RaftRequest(Request::Member(step))).await?;
                    if let Response::Member(result) = response {
                        return result;
                    }
                    Err(unexpected_response(&response))
                }
            }
        })
    }

    pub(super) async fn change_membership_as_leader(&self, step: MemberStep) -> Result<(), ProposeError> {
        let change = async {
            match step {
                MemberStep::AddLearner { node, address } => {
                    let added = self.raft.add_learner(node.0, BasicNode::new(address), false);
                    to_propose_result(added.await)
                }
                MemberStep::SetVoters(voters) => {
                    let voters: BTreeSet<u64> = voters.into_iter().map(|node| node.0).collect();
                    to_propose_result(self.raft.change_membership(voters, true).await)
                }
                MemberStep::Remove(node) => self.remove(node).await,
                MemberStep::TransferLeadership(to) => self.transfer(to).await,
            }
        };
        let result = tokio::time::timeout(PROPOSE_DEADLINE, change).await;
        result.unwrap_or(Err(ProposeError::OutcomeUnknown))
    }

    /// Removes a voter or learner. Does nothing if `node` is not a member.
    async fn remove(&self, node: NodeId) -> Result<(), ProposeError> {
        let status = self.status();
        if status.voters.contains(&node) {
            let remaining = status.voters.iter().filter(|voter| **voter != node);
            let remaining: BTreeSet<u64> = remaining.map(|voter| voter.0).collect();
            return to_propose_result(self.raft.change_membership(remaining, false).await);
        }
        if !status.learners.contains(&node) {
            return Ok(());
        }
        let removal = ChangeMembers::RemoveNodes(BTreeSet::from([node.0]));
        to_propose_result(self.raft.change_membership(removal, false).await)
    }

    /// Transfers leadership to `to` or, if it is `None`, to the other voter with the most complete log.
    async fn transfer(&self, to: Option<NodeId>) -> Result<(), ProposeError> {
        let status = self.status();
        let most_up_to_date = || {
            let others = status.matched.iter().filter(|(node, _)| *node != status.node);
            let voters = others.filter(|(node, _)| status.voters.contains(node));
            voters.max_by_key(|(node, index)| (*index, *node)).map(|(node, _)| *node)
        };
        let Some(to) = to.or_else(most_up_to_date) else {
            return Err(ProposeError::Unavailable("there is no other voter".to_owned()));
        };
        if to == status.node {
            return Ok(());
        }
        if !status.voters.contains(&to) {
            return Err(ProposeError::Unavailable(format!("node {} does not vote", to.0)));
        }
        self.raft.trigger().transfer_leader(to.0).await.map_err(|_| ProposeError::Stopped)?;
        let mut metrics = self.raft.metrics();
        let transferred = async {
            while metrics.borrow_watched().current_leader != Some(to.0) {
                metrics.changed().await.map_err(|_| ProposeError::Stopped)?;
            }
            Ok(())
        };
        match tokio::time::timeout(TRANSFER_DEADLINE, transferred).await {
            Ok(result) => result,
            Err(_elapsed) => Err(ProposeError::Unavailable(format!("node {} has not become the leader in time", to.0))),
        }
    }
}

fn to_propose_result<T>(
    result: Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>,
) -> Result<(), ProposeError> {
    match result {
        Ok(_) => Ok(()),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
            Err(ProposeError::not_leader(forward.leader_id.map(NodeId)))
        }
        Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => Err(ProposeError::OutcomeUnknown),
        Err(RaftError::APIError(error)) => Err(ProposeError::Unavailable(error.to_string())),
        Err(RaftError::Fatal(_)) => Err(ProposeError::Stopped),
    }
}

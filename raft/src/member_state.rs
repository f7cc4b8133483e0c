//! Tells a starting node what this member has recorded about it, and readmits a node that lost log entries.
//!
//! The starting node checks that no other process with its identity is renewing its liveness lease, and that its log
//! has all entries that it confirmed. If entries are missing, it gives up its vote and rejoins with an empty log.

use std::collections::BTreeSet;

use ampora_fleet::proposal::NoteProgress;
use ampora_ids::NodeId;
use ampora_time::FleetTime;

use crate::handle::Consensus;
use crate::propose::unexpected_response;
use crate::status::{RaftStatus, majority};
use crate::wire::{MemberState, MemberStep, ProposeError, RaftRequest, RaftResponse, Request, Response};

impl RaftRequest {
    /// Requests the state that the receiver has recorded about the sender. See [`RaftResponse::into_member_state`].
    #[must_use]
    pub fn member_state() -> Self {
        Self(Request::MemberState)
    }

    /// Asks the leader to let the sender rejoin with an empty log, because the sender lost entries that it had
    /// confirmed. See [`RaftResponse::into_rebuild_result`].
    #[must_use]
    pub fn request_rebuild() -> Self {
        Self(Request::BeginAgain)
    }

    /// Returns `true` if the receiver must reject the request immediately while its own log has not started.
    ///
    /// The requesting node waits for the response before it starts its own log, so two starting nodes would otherwise
    /// wait for each other.
    #[must_use]
    pub fn needs_started_log(&self) -> bool {
        matches!(self.0, Request::MemberState | Request::BeginAgain)
    }
}

impl RaftResponse {
    /// The response of a node whose log has not started.
    #[must_use]
    pub fn not_started() -> Self {
        Self(Response::Refused("the node has not started its log yet".into()))
    }

    /// The result of [`RaftRequest::member_state`]; `None` if the node could not respond.
    #[must_use]
    pub fn into_member_state(self) -> Option<MemberState> {
        if let Response::MemberState(state) = self.0 {
            return Some(state);
        }
        None
    }

    /// The result of [`RaftRequest::request_rebuild`].
    ///
    /// # Errors
    /// If the responding node is not the leader, or the cluster currently needs the vote of the requesting node.
    pub fn into_rebuild_result(self) -> Result<(), ProposeError> {
        if let Response::Member(result) = self.0 {
            return result;
        }
        Err(unexpected_response(&self.0))
    }
}

impl Consensus {
    /// Returns what this member has recorded about `node`.
    pub(super) fn member_state(&self, node: NodeId) -> MemberState {
        let status = self.status();
        let view = self.view();
        let fleet = &view.fleet;
        let matched = status.matched.iter().find(|(member, _)| *member == node);
        // Only committed entries count: the member may have rightly removed uncommitted ones from its log.
        let matched = matched.map_or(0, |(_, index)| (*index).min(status.committed_index));
        MemberState {
            has_leader: status.quorum,
            confirmed_index: fleet.confirmed(node).max(matched),
            is_live: fleet.node(node).is_some_and(|record| record.live),
            lease_ends_at: fleet.liveness(node).map_or(FleetTime::ZERO, |lease| lease.expires_at),
            wall_time: self.clock.machine.wall_time(),
            address: fleet.peer(node).map(|peer| peer.address.clone()),
            follows_requester: status.leader == Some(node),
        }
    }

    /// Removes a member, so that the leader adds it again with an empty log.
    ///
    /// The node may have confirmed entries that it no longer has. Giving up its vote is the only safe way to
    /// continue.
    pub(super) async fn remove_for_rejoin(&self, node: NodeId) -> Result<(), ProposeError> {
        let status = self.status();
        if status.leader != Some(status.node) {
            return Err(ProposeError::not_leader(status.leader));
        }
        can_commit_without(&status, &self.responsive_nodes().await?, node)?;
        self.change_membership_as_leader(MemberStep::Remove(node)).await?;
        // An index of 0 clears the confirmed index of the member.
        let reset_progress = NoteProgress { confirmed: vec![(node, 0)], ..NoteProgress::default() };
        let result = self.propose_as_leader(reset_progress).await?;
        result.map_err(|rejection| ProposeError::Unavailable(format!("rejected: {rejection}")))?;
        tracing::warn!(peer.id = node.0, "a member lost log entries that it had confirmed; it rejoins as a learner");
        Ok(())
    }
}

/// Checks whether the other voters can commit the removal of `node`.
fn can_commit_without(status: &RaftStatus, responsive: &BTreeSet<NodeId>, node: NodeId) -> Result<(), ProposeError> {
    if !status.voters.contains(&node) {
        return Ok(());
    }
    let live = status.voters.iter().filter(|voter| **voter != node && responsive.contains(voter)).count();
    let voters = status.voters.len();
    let majority = majority(status.voters.len());
    if live >= majority {
        return Ok(());
    }
    Err(ProposeError::Unavailable(format!(
        "only {live} of {voters} voters are live without node {}; a change of members needs {majority}",
        node.0
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_removed_only_if_the_others_can_commit_it() {
        let status = |voters: &[u64]| RaftStatus {
            voters: voters.iter().copied().map(NodeId).collect(),
            ..RaftStatus::default()
        };
        let can_remove = |voters: &[u64], live: &[u64], node| {
            can_commit_without(&status(voters), &live.iter().copied().map(NodeId).collect(), NodeId(node)).is_ok()
        };
        assert!(can_remove(&[1, 2, 3], &[1, 2], 3));
        assert!(can_remove(&[1, 2, 3], &[1, 2, 3], 3));
        assert!(!can_remove(&[1, 2, 3], &[1, 3], 3), "the removed node does not count");
        assert!(!can_remove(&[1, 2], &[1, 2], 2));
        assert!(can_remove(&[1, 2], &[1], 3), "a learner has no vote");
        assert!(can_remove(&[1, 2, 3, 4, 5], &[1, 2, 3], 5));
        assert!(!can_remove(&[1, 2, 3, 4, 5], &[1, 2], 5));
    }
}

//! Simulates cluster membership for the in-memory backend.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::proposal::{Origin, Proposal, PutPeer, RegisterNode};
use ampora_fleet::records::{NodeRole, Peer};
use ampora_fleet::state::Feature;
use ampora_ids::{InstanceUid, NodeId};

use super::{MemoryBackend, TestApp};
use crate::http::backend::{ClusterError, MemberStep, Progress};

/// The simulated membership, and the changes that handlers requested.
#[derive(Default)]
pub(super) struct FakeCluster {
    /// The voters and learners.
    pub(super) members: Option<(Vec<NodeId>, Vec<NodeId>)>,
    pub(super) steps: Vec<MemberStep>,
    /// The leader after a transfer. Initially, node 1 leads.
    pub(super) leader: Option<NodeId>,
    /// The number of leadership transfers, each of which starts a new term.
    pub(super) leader_transfers: u64,
    /// The replication progress that the leader reports.
    pub(super) progress: Option<Progress>,
    /// The address and token of the last join request.
    pub(super) join_request: Option<(String, String)>,
    pub(super) peer_error: Option<ClusterError>,
}

/// Returns the peer record of a test node.
fn peer(id: u64) -> Peer {
    Peer {
        id: NodeId(id),
        key: [u8::try_from(id).unwrap(); 32],
        address: format!("127.0.0.{id}:4322").into(),
        level: Feature::Base.level(),
    }
}

impl MemoryBackend {
    pub(super) fn open_listener(&self) -> Result<(), ClusterError> {
        let mut state = self.state.lock();
        if let Some(peer_error) = state.cluster.peer_error.clone() {
            return Err(peer_error);
        }
        let origin = Origin {
            actor: Arc::from("node:1"),
            request_id: Arc::from("test"),
            idempotency: None,
            team: None,
            trace: None,
        };
        state.apply(origin, Proposal::PutPeer(PutPeer { peer: peer(1) }));
        Ok(())
    }

    /// Carries out a membership change and records it in `steps`.
    pub(crate) fn apply_step(&self, step: MemberStep) {
        let mut state = self.state.lock();
        if let MemberStep::SetVoters(new_voters) = &step {
            let (voters, learners) = state.cluster.members.clone().unwrap_or_default();
            let members_before = voters.into_iter().chain(learners);
            let (voters, learners) = members_before.partition(|node| new_voters.contains(node));
            state.cluster.members = Some((voters, learners));
        }
        if let MemberStep::TransferLeadership(to) = &step {
            state.cluster.leader = to.or(Some(NodeId(2)));
            state.cluster.leader_transfers += 1;
        }
        state.cluster.steps.push(step);
    }

    /// Carries out a role change as the leader would. Returns `false` for a promotion that would leave an even number
    /// of voters.
    pub(super) fn apply_role(&self, node: NodeId, role: NodeRole) -> bool {
        let (voters, _) = self.state.lock().cluster.members.clone().unwrap_or_default();
        let mut new_voters: BTreeSet<NodeId> = voters.into_iter().collect();
        match role {
            NodeRole::Voter => new_voters.insert(node),
            NodeRole::Learner => new_voters.remove(&node),
        };
        let is_allowed = role == NodeRole::Learner || !new_voters.len().is_multiple_of(2);
        if is_allowed {
            self.apply_step(MemberStep::SetVoters(new_voters));
        }
        is_allowed
    }

    pub(super) fn record_join(&self, address: String, token: String) -> Result<(), ClusterError> {
        let mut state = self.state.lock();
        if let Some(peer_error) = state.cluster.peer_error.clone() {
            return Err(peer_error);
        }
        state.cluster.join_request = Some((address, token));
        Ok(())
    }
}

impl TestApp {
    /// Removes an agent from the node's registry while leaving its session in the fleet.
    pub(crate) fn clear_presence(&self, uid: InstanceUid) {
        self.memory.state.lock().presence.remove(&uid);
    }

    /// Lets a member announce that it runs the next version, which supports [`Feature::TestOnly`].
    pub(crate) fn upgrade_node(&self, id: u64) {
        self.apply(Proposal::PutPeer(PutPeer { peer: Peer { level: Feature::TestOnly.level(), ..peer(id) } }));
    }

    /// Creates live members: nodes 1 to `voters` are voters, and the rest are learners.
    pub(crate) fn add_members(&self, voters: u64, learners: u64) {
        for id in 2..=voters + learners {
            self.apply(Proposal::RegisterNode(RegisterNode {
                node: NodeId(id),
                name: format!("node-{id}").into(),
                version: Arc::from("1.2.3"),
                opamp_address: Arc::from(""),
                admin_address: Arc::from(""),
            }));
            self.apply(Proposal::PutPeer(PutPeer { peer: peer(id) }));
        }
        let ids = |ids: std::ops::RangeInclusive<u64>| ids.map(NodeId).collect();
        let members = (ids(1..=voters), ids(voters + 1..=voters + learners));
        self.memory.state.lock().cluster.members = Some(members);
    }

    /// Returns the membership changes that handlers requested.
    pub(crate) fn membership_steps(&self) -> Vec<MemberStep> {
        self.memory.state.lock().cluster.steps.clone()
    }

    /// Sets the replication progress that the leader reports.
    pub(crate) fn set_progress(&self, progress: Progress) {
        self.memory.state.lock().cluster.progress = Some(progress);
    }

    /// Returns the address and token of the last join request.
    pub(crate) fn join_request(&self) -> Option<(String, String)> {
        self.memory.state.lock().cluster.join_request.clone()
    }

    /// Makes subsequent peer operations fail with `error`.
    pub(crate) fn fail_peers(&self, error: ClusterError) {
        self.memory.state.lock().cluster.peer_error = Some(error);
    }
}

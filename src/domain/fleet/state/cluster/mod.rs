//! The nodes of the cluster. This module reads and writes their tables: liveness, leases, peers and join tokens.
//!
//! A node's *epoch* increases whenever it registers. A lease's *fence* increases with each new holder.

pub(crate) mod create_join_token;
pub(crate) mod delete_join_token;
pub(crate) mod drain_node;
pub(crate) mod initialize;
pub(crate) mod leader_start;
pub(crate) mod leave_node;
mod member_notes;
pub(crate) mod note_clock;
pub(crate) mod note_progress;
pub(crate) mod put_peer;
pub(crate) mod redeem_join_token;
pub(crate) mod register_node;
pub(crate) mod remove_node;
pub(crate) mod set_feature_level;
pub(crate) mod set_member_role;
pub(crate) mod tick;
pub(crate) mod transfer_leader;

use std::sync::Arc;

use ampora_ids::{Epoch, Fence, NodeId};
use ampora_time::FleetTime;

use super::Fleet;
use super::context::Context;
use crate::effect::Effect;
use crate::records::{ClusterHead, JoinToken, Lease, Liveness, Node, Peer};

/// The lowest id that a joining node can get.
const FIRST_JOINED_NODE_ID: u64 = 2;

impl Fleet {
    /// The liveness lease of a node; `None` on a standalone node, and before the first `Tick` that included the node.
    pub fn liveness(&self, node: NodeId) -> Option<&Arc<Liveness>> {
        self.liveness.get(&node)
    }

    /// Returns `true` if the node is shutting down.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.liveness(node).is_some_and(|stored| stored.draining)
    }

    /// All named leases, sorted by name. Includes those whose holder failed and that have no new holder yet.
    pub fn leases(&self) -> impl Iterator<Item = &Arc<Lease>> {
        self.leases.values()
    }

    /// Returns the lease with this name.
    pub fn lease(&self, name: &str) -> Option<&Arc<Lease>> {
        self.leases.get(name)
    }

    /// Returns `true` if the holder is still live in the epoch in which it acquired the lease.
    pub fn is_lease_held(&self, lease: &Lease) -> bool {
        self.is_live(lease.node, lease.epoch)
    }

    /// Returns `true` if the lease is held under this fence. Every operation under a lease checks this.
    pub fn holds(&self, name: &str, fence: Fence) -> bool {
        self.lease(name).is_some_and(|lease| lease.fence == fence && self.is_lease_held(lease))
    }

    /// Iterates over the peer address and the key of each member, including this node.
    pub fn peers(&self) -> impl Iterator<Item = &Arc<Peer>> {
        self.peers.values()
    }

    /// Returns the peer record of a node.
    pub fn peer(&self, node: NodeId) -> Option<&Arc<Peer>> {
        self.peers.get(&node)
    }

    /// All join tokens, sorted by id. Includes expired ones.
    pub fn join_tokens(&self) -> impl Iterator<Item = &Arc<JoinToken>> {
        self.join_tokens.values()
    }

    /// The cluster-wide record, which includes the next free node id and the ids of removed nodes.
    pub fn cluster_head(&self) -> &ClusterHead {
        &self.cluster_head
    }

    /// The id for the next node that does not request a specific one.
    pub(super) fn next_node_id(&self) -> u64 {
        let last_node = self.nodes.iter().next_back();
        let last_peer = self.peers.iter().next_back();
        let last_id = last_node.map(|(id, _)| *id).max(last_peer.map(|(id, _)| *id));
        let next_id = last_id.map_or(0, |id| id.0.saturating_add(1));
        next_id.max(self.cluster_head.next_node).max(FIRST_JOINED_NODE_ID)
    }

    /// Returns `true` if a node has this id, or had it in the past.
    pub(super) fn is_node_id_taken(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some() || self.peers.get(&node).is_some() || self.is_removed(node)
    }

    /// Returns `true` if the node with this id was removed.
    pub fn is_removed(&self, node: NodeId) -> bool {
        let is_unknown = self.nodes.get(&node).is_none() && self.peers.get(&node).is_none();
        // The list of removed ids is bounded. `removed_below` covers the ids that were dropped from it.
        let is_old_id = node.0 <= self.cluster_head.removed_below;
        is_unknown && (is_old_id || self.cluster_head.removed.binary_search(&node).is_ok())
    }

    pub(super) fn put_liveness(&mut self, cx: &mut Context<'_>, node: NodeId, liveness: Liveness) {
        if self.liveness.get(&node).is_some_and(|old| **old == liveness) {
            return;
        }
        self.liveness.put(cx, node, liveness);
    }

    /// Renews the liveness lease of a node that has just registered, with the same duration as its last renewal. If
    /// no `Tick` has included the node yet, its liveness record is removed instead.
    pub(super) fn renew_liveness(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let Some(stored) = self.liveness(node).map(|stored| **stored) else {
            return;
        };
        if stored.ttl_ms == 0 {
            self.liveness.remove(cx, &node);
            return;
        }
        let renewed = Liveness { ttl_ms: stored.ttl_ms, expires_at: cx.fleet_time + stored.ttl_ms, ..Liveness::UNSEEN };
        self.put_liveness(cx, node, renewed);
    }

    pub(super) fn put_lease(&mut self, cx: &mut Context<'_>, lease: Lease) {
        let name = Arc::clone(&lease.name);
        cx.effect(Effect::LeaseChanged { name: Arc::clone(&name) });
        self.leases.put(cx, name, lease);
    }

    pub(super) fn remove_lease(&mut self, cx: &mut Context<'_>, name: &Arc<str>) {
        if self.leases.remove(cx, name).is_some() {
            cx.effect(Effect::LeaseChanged { name: Arc::clone(name) });
        }
    }

    pub(super) fn put_peer_record(&mut self, cx: &mut Context<'_>, peer: Peer) {
        if self.peers.get(&peer.id).is_some_and(|old| **old == peer) {
            return;
        }
        cx.effect(Effect::PeersChanged);
        self.peers.put(cx, peer.id, peer);
    }

    pub(super) fn put_join_token(&mut self, cx: &mut Context<'_>, token: JoinToken) {
        self.join_tokens.put(cx, Arc::clone(&token.id), token);
    }

    /// Removes all rows of a node.
    pub(super) fn remove_node_rows(&mut self, cx: &mut Context<'_>, node: NodeId) {
        self.forget_confirmed(cx, node);
        if self.nodes.remove(cx, &node).is_some() {
            cx.effect(Effect::NodeChanged { node });
        }
        self.liveness.remove(cx, &node);
        if self.peers.remove(cx, &node).is_some() {
            cx.effect(Effect::PeersChanged);
        }
    }

    /// The names of all leases that the node holds, in any epoch.
    pub(super) fn leases_of(&self, node: NodeId) -> Vec<Arc<str>> {
        let leases = self.leases().filter(|lease| lease.node == node);
        leases.map(|lease| Arc::clone(&lease.name)).collect()
    }

    /// Releases all leases of a node. They can be acquired immediately.
    pub(super) fn release_leases(&mut self, cx: &mut Context<'_>, node: NodeId) {
        for name in self.leases_of(node) {
            self.remove_lease(cx, &name);
        }
    }

    /// Ends the leases of a node that failed. No other node can acquire them until their lock delay has passed.
    pub(super) fn end_leases_after_failure(&mut self, cx: &mut Context<'_>, node: NodeId) {
        for name in self.leases_of(node) {
            let Some(lease) = self.lease(&name) else {
                continue;
            };
            if lease.not_before == FleetTime::ZERO {
                let mut lease = (**lease).clone();
                // Use at least 1, because 0 means that the lease is still held.
                lease.not_before = (cx.fleet_time + lease.lock_delay_ms).max(FleetTime::from_ms(1));
                self.put_lease(cx, lease);
            }
        }
    }

    /// Returns the node if it is live in this epoch.
    pub(super) fn live_node(&self, node: NodeId, epoch: Epoch) -> Option<&Arc<Node>> {
        self.nodes.get(&node).filter(|node| node.live && node.epoch == epoch)
    }
}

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

use super::context::Context;
use super::{Fleet, Table};
use crate::effect::Effect;
use crate::ids::{Epoch, Fence, NodeId};
use crate::records::{ClusterHead, JoinToken, Lease, Liveness, LogProgress, Node, Peer};
use crate::rows::{Row, RowKey};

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
        (&self.leases).into_iter().map(|(_, lease)| lease)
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

    /// All peers.
    pub fn peers(&self) -> impl Iterator<Item = &Arc<Peer>> {
        (&self.peers).into_iter().map(|(_, peer)| peer)
    }

    /// Returns the peer record of a node.
    pub fn peer(&self, node: NodeId) -> Option<&Arc<Peer>> {
        self.peers.get(&node)
    }

    /// All join tokens, sorted by id. Includes expired ones.
    pub fn join_tokens(&self) -> impl Iterator<Item = &Arc<JoinToken>> {
        (&self.join_tokens).into_iter().map(|(_, token)| token)
    }

    /// The cluster-wide record, which includes the next free node id and the ids of removed nodes.
    pub fn cluster_head(&self) -> &ClusterHead {
        &self.head
    }

    /// The id for the next node that does not request a specific one.
    pub(super) fn next_node_id(&self) -> u64 {
        let last_node = (&self.nodes).into_iter().next_back();
        let last_peer = (&self.peers).into_iter().next_back();
        let last_id = last_node.map(|(id, _)| *id).max(last_peer.map(|(id, _)| *id));
        let next_id = last_id.map_or(0, |id| id.0.saturating_add(1));
        next_id.max(self.head.next_node).max(FIRST_JOINED_NODE_ID)
    }

    /// Returns `true` if a node has this id, or had it in the past.
    pub(super) fn is_node_id_taken(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some() || self.peers.get(&node).is_some() || self.is_removed(node)
    }

    /// Returns `true` if the node with this id was removed.
    pub fn is_removed(&self, node: NodeId) -> bool {
        let is_unknown = self.nodes.get(&node).is_none() && self.peers.get(&node).is_none();
        // The list of removed ids is bounded. `removed_below` covers the ids that were dropped from it.
        let is_old_id = node.0 <= self.head.removed_below;
        is_unknown && (is_old_id || self.head.removed.binary_search(&node).is_ok())
    }

    pub(super) fn put_liveness(&mut self, cx: &mut Context<'_>, node: NodeId, liveness: Liveness) {
        if self.liveness.get(&node).is_some_and(|old| **old == liveness) {
            return;
        }
        cx.dirty(RowKey::Liveness(node));
        self.liveness.insert_cow(node, Arc::new(liveness));
    }

    /// Renews the liveness lease of a node that has just registered, with the same duration as its last renewal. If
    /// no `Tick` has included the node yet, its liveness record is removed instead.
    pub(super) fn renew_liveness(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let Some(stored) = self.liveness(node).map(|stored| **stored) else {
            return;
        };
        if stored.ttl_ms == 0 {
            self.liveness.remove_cow(&node);
            cx.dirty(RowKey::Liveness(node));
            return;
        }
        let renewed = Liveness {
            ttl_ms: stored.ttl_ms,
            expires_ms: cx.time_ms.saturating_add(stored.ttl_ms),
            ..Liveness::UNSEEN
        };
        self.put_liveness(cx, node, renewed);
    }

    pub(super) fn put_lease(&mut self, cx: &mut Context<'_>, lease: Lease) {
        let name = Arc::clone(&lease.name);
        emit_lease_changed(cx, &name);
        self.leases.insert_cow(name, Arc::new(lease));
    }

    pub(super) fn remove_lease(&mut self, cx: &mut Context<'_>, name: &Arc<str>) {
        if self.leases.remove_cow(name).is_some() {
            emit_lease_changed(cx, name);
        }
    }

    pub(super) fn put_peer_record(&mut self, cx: &mut Context<'_>, peer: Peer) {
        if self.peers.get(&peer.id).is_some_and(|old| **old == peer) {
            return;
        }
        cx.dirty(RowKey::Peer(peer.id));
        cx.effect(Effect::PeersChanged);
        self.peers.insert_cow(peer.id, Arc::new(peer));
    }

    pub(super) fn put_join_token(&mut self, cx: &mut Context<'_>, token: JoinToken) {
        let id = Arc::clone(&token.id);
        cx.dirty(RowKey::JoinToken(Arc::clone(&id)));
        self.join_tokens.insert_cow(id, Arc::new(token));
    }

    pub(super) fn remove_join_token(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        if self.join_tokens.remove_cow(id).is_some() {
            cx.dirty(RowKey::JoinToken(Arc::clone(id)));
        }
    }

    pub(super) fn put_cluster_head(&mut self, cx: &mut Context<'_>, head: ClusterHead) {
        if *self.head != head {
            cx.dirty(RowKey::ClusterHead);
            self.head = Arc::new(head);
        }
    }

    /// Removes all rows of a node.
    pub(super) fn remove_node_rows(&mut self, cx: &mut Context<'_>, node: NodeId) {
        self.forget_confirmed(cx, node);
        if self.nodes.remove_cow(&node).is_some() {
            cx.dirty(RowKey::Node(node));
            cx.effect(Effect::NodeChanged { node });
        }
        if self.liveness.remove_cow(&node).is_some() {
            cx.dirty(RowKey::Liveness(node));
        }
        if self.peers.remove_cow(&node).is_some() {
            cx.dirty(RowKey::Peer(node));
            cx.effect(Effect::PeersChanged);
        }
    }

    /// Removes all rows of the cluster tables except the [`ClusterHead`].
    pub(super) fn remove_cluster_rows(&mut self, cx: &mut Context<'_>) {
        let keys: Vec<RowKey> = self.cluster_keys().collect();
        for key in keys.into_iter().filter(|key| *key != RowKey::ClusterHead) {
            cx.dirty(key);
        }
        self.liveness = Table::default();
        self.leases = Table::default();
        self.peers = Table::default();
        self.join_tokens = Table::default();
        self.member_notes = Table::default();
        self.log_progress = Arc::default();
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
            if lease.not_before_ms == 0 {
                let mut lease = (**lease).clone();
                // Use at least 1, because 0 means that the lease is still held.
                lease.not_before_ms = cx.time_ms.saturating_add(lease.lock_delay_ms).max(1);
                self.put_lease(cx, lease);
            }
        }
    }

    /// Returns the node if it is live in this epoch.
    pub(super) fn live_node(&self, node: NodeId, epoch: Epoch) -> Option<&Arc<Node>> {
        self.nodes.get(&node).filter(|node| node.live && node.epoch == epoch)
    }

    /// Returns a row of the cluster tables.
    pub(super) fn cluster_row(&self, key: &RowKey) -> Option<Row> {
        match key {
            RowKey::Liveness(node) => self.liveness.get(node).cloned().map(Row::Liveness),
            RowKey::Lease(name) => self.leases.get(name).cloned().map(Row::Lease),
            RowKey::Peer(node) => self.peers.get(node).cloned().map(Row::Peer),
            RowKey::JoinToken(id) => self.join_tokens.get(id).cloned().map(Row::JoinToken),
            RowKey::ClusterHead => {
                let exists = *self.head != ClusterHead::default();
                exists.then(|| Row::ClusterHead(Arc::clone(&self.head)))
            }
            RowKey::MemberNote(node) => self.member_notes.get(node).cloned().map(Row::MemberNote),
            RowKey::LogProgress => {
                let exists = *self.log_progress != LogProgress::default();
                exists.then(|| Row::LogProgress(Arc::clone(&self.log_progress)))
            }
            RowKey::Meta
            | RowKey::Node(_)
            | RowKey::Agent(_)
            | RowKey::Configuration(_)
            | RowKey::BodyMeta(_)
            | RowKey::BodyPart(..)
            | RowKey::Group(_)
            | RowKey::Dispatch(_)
            | RowKey::Delivery(..)
            | RowKey::Token(_)
            | RowKey::Idempotency(_)
            | RowKey::AuditHead
            | RowKey::Audit(_)
            | RowKey::LastBackup
            | RowKey::Downtime
            | RowKey::Rollout(_)
            | RowKey::RolloutRules
            | RowKey::EnrollmentToken(_)
            | RowKey::Enrollment(_)
            | RowKey::TokenNote(_)
            | RowKey::BrowserSessions(_)
            | RowKey::Regions
            | RowKey::Silence(_)
            | RowKey::Variables(_)
            | RowKey::RolloutRecord(_) => None,
        }
    }

    /// The row keys of the cluster tables, in order.
    pub(super) fn cluster_keys(&self) -> impl Iterator<Item = RowKey> {
        let liveness = (&self.liveness).into_iter();
        let leases = (&self.leases).into_iter();
        let peers = (&self.peers).into_iter();
        let tokens = (&self.join_tokens).into_iter();
        let head = (*self.head != ClusterHead::default()).then_some(RowKey::ClusterHead);
        let has_progress = *self.log_progress != LogProgress::default();
        let progress = has_progress.then_some(RowKey::LogProgress);
        liveness
            .map(|(node, _)| RowKey::Liveness(*node))
            .chain(leases.map(|(name, _)| RowKey::Lease(Arc::clone(name))))
            .chain(peers.map(|(node, _)| RowKey::Peer(*node)))
            .chain(tokens.map(|(id, _)| RowKey::JoinToken(Arc::clone(id))))
            .chain(head)
            .chain(self.member_note_keys())
            .chain(progress)
    }

    /// Loads a row of the cluster tables. Returns whether it was a duplicate, or `None` if it is not a row of these
    /// tables.
    pub(super) fn load_cluster_row(&mut self, key: &RowKey, row: Row) -> Option<bool> {
        Some(match (key, row) {
            (RowKey::Liveness(node), Row::Liveness(liveness)) => self.liveness.insert_cow(*node, liveness).is_some(),
            (RowKey::Lease(name), Row::Lease(lease)) if *name == lease.name => {
                self.leases.insert_cow(Arc::clone(name), lease).is_some()
            }
            (RowKey::Peer(node), Row::Peer(peer)) if *node == peer.id => self.peers.insert_cow(*node, peer).is_some(),
            (RowKey::JoinToken(id), Row::JoinToken(token)) if *id == token.id => {
                self.join_tokens.insert_cow(Arc::clone(id), token).is_some()
            }
            (RowKey::MemberNote(node), Row::MemberNote(note)) => self.member_notes.insert_cow(*node, note).is_some(),
            (RowKey::ClusterHead, Row::ClusterHead(head)) => {
                let stored = std::mem::replace(&mut self.head, head);
                *stored != ClusterHead::default()
            }
            (RowKey::LogProgress, Row::LogProgress(progress)) => {
                let stored = std::mem::replace(&mut self.log_progress, progress);
                *stored != LogProgress::default()
            }
            (_, _) => return None,
        })
    }
}

fn emit_lease_changed(cx: &mut Context<'_>, name: &Arc<str>) {
    cx.dirty(RowKey::Lease(Arc::clone(name)));
    cx.effect(Effect::LeaseChanged { name: Arc::clone(name) });
}

//! `DrainNode`, `LeaveNode` and `RemoveNode`: shut down a node, and remove it from the fleet.

use std::sync::Arc;

use super::audit::Json;
use super::context::Context;
use super::limits::REMOVED_MAX;
use super::{Fleet, MEMBERS_LEVEL};
use crate::effect::Effect;
use crate::ids::{Epoch, NodeId};
use crate::outcome::{Outcome, Rejection};
use crate::records::Liveness;

impl Fleet {
    /// Starts the shutdown of a node. The node keeps its agent sessions until it releases them, and must renew its
    /// liveness lease until then.
    pub(super) fn drain_node(
        &mut self,
        cx: &mut Context<'_>,
        node: NodeId,
        epoch: Epoch,
    ) -> Result<Outcome, Rejection> {
        if self.live_node(node, epoch).is_none() {
            return Err(Rejection::Fenced(epoch));
        }
        if !self.is_draining(node) {
            let lease = self.liveness(node).map(|lease| **lease);
            let liveness = Liveness {
                draining: true,
                ..lease.unwrap_or(Liveness::UNSEEN)
            };
            self.put_liveness(cx, node, liveness);
            cx.effect(Effect::NodeChanged { node });
        }
        self.release_leases(cx, node);
        Ok(Outcome::Done)
    }

    pub(super) fn leave_node(
        &mut self,
        cx: &mut Context<'_>,
        node: NodeId,
        epoch: Epoch,
    ) -> Result<Outcome, Rejection> {
        let record = self.live_node(node, epoch).map(Arc::clone);
        let record = record.ok_or(Rejection::Fenced(epoch))?;
        self.mark_node_dead(cx, Arc::unwrap_or_clone(record));
        self.release_leases(cx, node);
        Ok(Outcome::Done)
    }

    /// Removes a node. The proposer must ensure that it is no longer a member of the cluster.
    pub(super) fn remove_node(
        &mut self,
        cx: &mut Context<'_>,
        node: NodeId,
    ) -> Result<Outcome, Rejection> {
        if self.nodes.get(&node).is_none() && self.peers.get(&node).is_none() {
            return Err(Rejection::UnknownNode(node));
        }
        let name = self.nodes.get(&node).map(|record| &record.name);
        let address = self.peers.get(&node).map(|peer| &peer.address);
        let before = Json::object([
            ("address", Json::or_null(address)),
            ("name", Json::or_null(name)),
        ]);
        cx.audit("node.remove", &node, before, Json::Null);
        self.retire_node(cx, node);
        Ok(Outcome::Done)
    }

    /// Removes the rows of a node, and reserves its id.
    pub(super) fn retire_node(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let mut head = (*self.head).clone();
        head.next_node = self.next_node_id();
        if let Err(index) = head.removed.binary_search(&node) {
            head.removed.insert(index, node);
        }
        if head.removed.len() > REMOVED_MAX {
            let oldest = head.removed.remove(0);
            // Never lower `removed_below`, so that all ids dropped from the list stay reserved.
            // Below `MEMBERS_LEVEL` it is overwritten anyway, so that the result is the same as in older versions.
            let is_lower = oldest.0 < head.removed_below;
            if !is_lower || self.meta.feature_level < MEMBERS_LEVEL {
                head.removed_below = oldest.0;
            }
            self.drop_member_note(cx, oldest);
        }
        self.put_cluster_head(cx, head);
        self.record_node_removal(cx, node);
        self.end_leases_after_failure(cx, node);
        self.remove_node_rows(cx, node);
        self.remove_node_token(cx, node);
    }
}

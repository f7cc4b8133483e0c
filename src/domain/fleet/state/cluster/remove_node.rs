//! `RemoveNode`: removes a node from the fleet.

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::REMOVED_MAX;

/// Removes a node that is no longer a member. Its sessions and leases become void, and its id is never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveNode {
    pub node: NodeId,
}

impl Command for RemoveNode {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    /// Removes a node. The proposer must ensure that it is no longer a member of the cluster.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let node = self.node;
        if fleet.nodes.get(&node).is_none() && fleet.peers.get(&node).is_none() {
            return Err(Rejection::UnknownNode(node));
        }
        let name = fleet.nodes.get(&node).map(|record| &record.name);
        let address = fleet.peers.get(&node).map(|peer| &peer.address);
        let before = Json::object([("address", Json::or_null(address)), ("name", Json::or_null(name))]);
        cx.audit(AuditAction::NodeRemove, &node, before, Json::Null);
        fleet.retire_node(cx, node);
        Ok(())
    }
}

impl Fleet {
    /// Removes the rows of a node, and reserves its id.
    pub(in crate::state) fn retire_node(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let mut head = (*self.cluster_head).clone();
        head.next_node = self.next_node_id();
        if let Err(index) = head.removed.binary_search(&node) {
            head.removed.insert(index, node);
        }
        if head.removed.len() > REMOVED_MAX {
            let oldest = head.removed.remove(0);
            // Never lower `removed_below`, so that all ids dropped from the list stay reserved.
            head.removed_below = head.removed_below.max(oldest.0);
            self.member_notes.remove(cx, &oldest);
        }
        self.cluster_head.set(cx, head);
        self.record_node_removal(cx, node);
        self.end_leases_after_failure(cx, node);
        self.remove_node_rows(cx, node);
        self.remove_node_token(cx, node);
    }
}

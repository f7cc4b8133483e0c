//! Records which nodes an operator has demoted to learners or removed from the cluster.

use std::sync::Arc;

use ampora_ids::NodeId;

use crate::records::MemberNote;
use crate::rows::RowKey;
use crate::state::context::Context;
use crate::state::load::contradiction;
use crate::state::{Fleet, LoadError};

impl Fleet {
    /// Iterates over the nodes that an operator demoted, sorted by id. They may still be voters until the leader has
    /// changed the membership.
    pub fn demoted_nodes(&self) -> impl Iterator<Item = NodeId> {
        let notes = self.member_notes.iter();
        notes.filter(|(_, note)| ***note == MemberNote::Demoted).map(|(node, _)| *node)
    }

    /// Returns `true` if an operator demoted the node.
    pub fn is_demoted(&self, node: NodeId) -> bool {
        let note = self.member_notes.get(&node);
        note.is_some_and(|note| **note == MemberNote::Demoted)
    }

    /// Iterates over the last [`crate::state::limits::REMOVED_MAX`] removed nodes with their keys, sorted by id.
    pub fn removed_peers(&self) -> impl Iterator<Item = (NodeId, [u8; 32])> {
        let notes = self.member_notes.iter();
        notes.filter_map(|(node, note)| match **note {
            MemberNote::Removed { key, .. } => Some((*node, key)),
            MemberNote::Demoted => None,
        })
    }

    /// Records the removal of a node.
    pub(in crate::state) fn record_node_removal(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let is_listed = self.cluster_head.removed.binary_search(&node).is_ok();
        let key = if is_listed { self.peer(node).map(|peer| peer.key) } else { None };
        let Some(key) = key else {
            self.member_notes.remove(cx, &node);
            return;
        };
        let name = self.node(node).map(|record| Arc::clone(&record.name));
        let note = MemberNote::Removed { key, name: name.unwrap_or_default(), removed_at: cx.wall_time };
        self.member_notes.put(cx, node, note);
    }

    pub(in crate::state) fn check_member_notes(&self) -> Result<(), LoadError> {
        for (node, note) in self.member_notes.iter() {
            let is_removed = self.is_removed(*node);
            let is_consistent = match **note {
                MemberNote::Demoted => !is_removed,
                MemberNote::Removed { .. } => is_removed,
            };
            if !is_consistent {
                let message = "it does not match the state of the node";
                return Err(contradiction(RowKey::MemberNote(*node), message));
            }
        }
        Ok(())
    }
}

//! `NoteProgress`: records which log entries each member has confirmed.
//!
//! If a member restarts with an outdated disk, any leader can use this record to detect that the member has lost
//! entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::context::Context;
use super::limits::CONFIRMED_MAX;
use super::{Fleet, limit_reached};
use crate::ids::NodeId;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::NoteProgress;
use crate::records::LogProgress;
use crate::rows::RowKey;

impl Fleet {
    /// Returns the highest log index that a member has confirmed storing; 0 if unknown.
    pub fn confirmed(&self, node: NodeId) -> u64 {
        let indices = &self.log_progress.confirmed;
        let position = indices.binary_search_by_key(&node, |(node, _)| *node);
        position
            .ok()
            .and_then(|position| indices.get(position))
            .map_or(0, |(_, index)| *index)
    }

    /// Updates the confirmed indices. They only grow, except that an index of 0 resets a member that starts again with
    /// an empty log.
    pub(super) fn note_progress(
        &mut self,
        cx: &mut Context<'_>,
        note: &NoteProgress,
    ) -> Result<Outcome, Rejection> {
        if note.confirmed.len() > CONFIRMED_MAX {
            return Err(limit_reached("members of a note", CONFIRMED_MAX));
        }
        let confirmed = self.log_progress.confirmed.iter().copied();
        let mut confirmed: BTreeMap<NodeId, u64> = confirmed.collect();
        for (node, index) in &note.confirmed {
            if *index == 0 {
                confirmed.remove(node);
            } else if self.nodes.get(node).is_some() || self.peers.get(node).is_some() {
                let highest = confirmed.entry(*node).or_default();
                // A member cannot have confirmed an index beyond the entry that is being applied.
                *highest = (*highest).max((*index).min(cx.index));
            }
        }
        self.put_confirmed(cx, confirmed.into_iter().take(CONFIRMED_MAX).collect());
        Ok(Outcome::Done)
    }

    /// Removes the confirmed index of a node that is being removed.
    pub(super) fn forget_confirmed(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let mut confirmed = self.log_progress.confirmed.clone();
        confirmed.retain(|(member, _)| *member != node);
        self.put_confirmed(cx, confirmed);
    }

    fn put_confirmed(&mut self, cx: &mut Context<'_>, confirmed: Vec<(NodeId, u64)>) {
        if self.log_progress.confirmed != confirmed {
            cx.dirty(RowKey::LogProgress);
            self.log_progress = Arc::new(LogProgress { confirmed });
        }
    }
}

//! `NoteProgress`: records which Raft log entries each member has confirmed.
//!
//! If a member restarts with an outdated disk, any leader can use this record to detect that the member has lost
//! entries.

use std::collections::BTreeMap;

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::LogProgress;
use crate::state::context::Context;
use crate::state::limits::CONFIRMED_MAX;
use crate::state::{Fleet, limit_reached};

/// Records which log entries members have confirmed, and compares the state of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteProgress {
    /// The highest log index that each member has confirmed. At most [`crate::state::limits::CONFIRMED_MAX`] members.
    ///
    /// An index of 0 removes the member from the record, so that it can start again with an empty log.
    pub confirmed: Vec<(NodeId, u64)>,
    /// A log index, and the digest of the leader's state after the entry at that index.
    pub digest: Option<(u64, u128)>,
    /// Whether each node computes the digest of its state after this entry.
    pub takes_digest: bool,
}

impl Command for NoteProgress {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    /// Updates the confirmed indices. They only grow, except that an index of 0 resets a member that starts again with
    /// an empty log.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if self.confirmed.len() > CONFIRMED_MAX {
            return Err(limit_reached("members of a note", CONFIRMED_MAX));
        }
        let confirmed = fleet.log_progress.confirmed.iter().copied();
        let mut confirmed: BTreeMap<NodeId, u64> = confirmed.collect();
        for (node, index) in &self.confirmed {
            if *index == 0 {
                confirmed.remove(node);
            } else if fleet.nodes.get(node).is_some() || fleet.peers.get(node).is_some() {
                let highest = confirmed.entry(*node).or_default();
                // A member cannot have confirmed an index beyond the entry that is being applied.
                *highest = (*highest).max((*index).min(cx.index));
            }
        }
        fleet.log_progress.set(cx, LogProgress { confirmed: confirmed.into_iter().take(CONFIRMED_MAX).collect() });
        Ok(())
    }
}

impl Fleet {
    /// Returns the highest log index that a member has confirmed storing; 0 if unknown.
    pub fn confirmed(&self, node: NodeId) -> u64 {
        let indices = &self.log_progress.confirmed;
        let position = indices.binary_search_by_key(&node, |(node, _)| *node);
        position.ok().and_then(|position| indices.get(position)).map_or(0, |(_, index)| *index)
    }

    /// Removes the confirmed index of a node that is being removed.
    pub(in crate::state) fn forget_confirmed(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let mut confirmed = self.log_progress.confirmed.clone();
        confirmed.retain(|(member, _)| *member != node);
        self.log_progress.set(cx, LogProgress { confirmed });
    }
}

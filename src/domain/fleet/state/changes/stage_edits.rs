//! `StageEdits`: stores a part of a change that is too large for one entry. It has no effect until a `Change` names it.

use serde::{Deserialize, Serialize};

use super::{Change, Edit};
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::state::context::Context;
use crate::state::limits::{CHANGE_PARTS_MAX, ENTRY_BYTES_MAX};
use crate::state::sizes::encoded_bytes;
use crate::state::{Fleet, limit_reached};

/// Some edits of a change. The next change that takes effect removes all staged edits, because they are then outdated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageEdits {
    /// Identifies the change.
    pub change: u128,
    /// The number of the part, from 0 and below [`CHANGE_PARTS_MAX`].
    pub part: u16,
    pub edits: Vec<Edit>,
}

impl Command for StageEdits {
    const PROPOSER: ProposerKind = ProposerKind::Preparation;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if self.part >= CHANGE_PARTS_MAX || encoded_bytes(&self.edits) > ENTRY_BYTES_MAX {
            return Err(too_large());
        }
        // Abandoned changes must not pile up. A change that loses its parts here is planned again.
        if fleet.staged_edits.len() >= 3 * usize::from(CHANGE_PARTS_MAX) {
            fleet.staged_edits.clear(cx);
        }
        fleet.staged_edits.put(cx, (self.change, self.part), self.clone());
        Ok(())
    }
}

fn too_large() -> Rejection {
    limit_reached("bytes of edits in one change", usize::from(CHANGE_PARTS_MAX) * ENTRY_BYTES_MAX)
}

impl Change {
    /// Splits a change into entries: the parts to stage under `id`, in any order, and then the change itself.
    ///
    /// # Errors
    /// If the change needs more than [`CHANGE_PARTS_MAX`] parts.
    pub fn split(self, id: u128) -> Result<(Vec<StageEdits>, Self), Rejection> {
        self.split_reserving(0, id)
    }

    /// Like [`Self::split`], for a change that shares its entry with `other_bytes`.
    pub(in crate::state) fn split_reserving(
        mut self,
        other_bytes: usize,
        id: u128,
    ) -> Result<(Vec<StageEdits>, Self), Rejection> {
        if encoded_bytes(&self) + other_bytes <= ENTRY_BYTES_MAX {
            return Ok((Vec::new(), self));
        }
        let mut parts = Vec::<StageEdits>::new();
        let mut room = 0;
        for edit in std::mem::take(&mut self.edits) {
            let bytes = encoded_bytes(&edit);
            if bytes > room {
                let part = u16::try_from(parts.len()).ok().filter(|part| *part < CHANGE_PARTS_MAX);
                parts.push(StageEdits { change: id, part: part.ok_or_else(too_large)?, edits: Vec::new() });
                // The list itself needs a few bytes for its length.
                room = ENTRY_BYTES_MAX - 16;
            }
            room = room.saturating_sub(bytes);
            if let Some(last) = parts.last_mut() {
                last.edits.push(edit);
            }
        }
        self.staged = parts.last().map(|last| (id, last.part + 1));
        Ok((parts, self))
    }
}

impl Fleet {
    /// Returns the staged edits of a change, in order.
    pub(in crate::state) fn staged_edits_of(&self, change: &Change) -> Result<Vec<&Edit>, Rejection> {
        let (id, parts) = change.staged.unwrap_or_default();
        let mut edits = Vec::new();
        for part in 0..parts {
            edits.extend(&self.staged_edits.get(&(id, part)).ok_or(Rejection::ChangeOutdated)?.edits);
        }
        Ok(edits)
    }
}

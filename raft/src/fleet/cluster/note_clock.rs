//! `NoteClock`: records how the wall time of a majority of voters relates to fleet time.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::fleet::context::Context;
use crate::fleet::limits::DOWNTIME_MAX_MS;
use crate::fleet::sizes::NUMBER;
use crate::fleet::{Fleet, SAFETY_LEVEL};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::Downtime;

/// Like [`crate::proposal::NoteWallTime`], but with the clocks of a majority instead of the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteClock {
    /// Whether the leader was just elected. If so, the time without a leader is added to deadline time.
    pub begins: bool,
    /// The latest wall time that the clocks of a majority of voters have reached.
    pub wall_ms: u64,
}

impl Command for NoteClock {
    fn proposer(&self) -> ProposerKind {
        ProposerKind::System
    }

    fn level(&self) -> u16 {
        SAFETY_LEVEL
    }

    fn size(&self) -> usize {
        1 + NUMBER
    }

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Outcome, Rejection> {
        Ok(fleet.note_clock(cx, *self))
    }
}

impl Fleet {
    /// Records the wall time. If `note.begins` is set, the time without a leader is added to deadline time.
    ///
    /// A clock that moved backwards adds nothing, and one that jumped forwards adds at most [`DOWNTIME_MAX_MS`].
    pub(in crate::fleet) fn note_clock(&mut self, cx: &mut Context<'_>, note: NoteClock) -> Outcome {
        let previous = *self.downtime;
        let mut added_ms = 0;
        // Downtime is measured when a new leader begins its term, provided that a wall time was recorded before.
        if note.begins && previous.wall_ms != 0 {
            let wall_elapsed_ms = note.wall_ms.saturating_sub(previous.wall_ms);
            let fleet_elapsed_ms = cx.time_ms.saturating_sub(previous.at_ms);
            added_ms = wall_elapsed_ms.saturating_sub(fleet_elapsed_ms).min(DOWNTIME_MAX_MS);
        }
        let downtime =
            Downtime { total_ms: previous.total_ms.saturating_add(added_ms), wall_ms: note.wall_ms, at_ms: cx.time_ms };
        if downtime != previous {
            self.put_downtime(cx, Arc::new(downtime));
        }
        Outcome::Done
    }
}

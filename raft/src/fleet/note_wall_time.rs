//! `NoteWallTime` and `NoteClock`: record how wall time relates to fleet time.
//!
//! Fleet time is the cluster's monotonic clock, which stops while there is no leader. Wall time continues, so the next
//! leader can compare the two clocks to measure this downtime. Fleet time plus all downtime is called deadline time.

use std::sync::Arc;

use super::Fleet;
use super::context::Context;
use super::limits::DOWNTIME_MAX_MS;
use crate::outcome::Outcome;
use crate::proposal::NoteClock;
use crate::records::Downtime;

impl Fleet {
    /// Records the wall time. If `is_new_leader` is set, the time without a leader is added to deadline time.
    ///
    /// A clock that moved backwards adds nothing, and one that jumped forwards adds at most [`DOWNTIME_MAX_MS`].
    pub(super) fn note_wall_time(&mut self, cx: &mut Context<'_>, is_new_leader: bool) -> Outcome {
        let note = NoteClock {
            begins: is_new_leader,
            wall_ms: cx.wall_ms,
        };
        self.note_clock(cx, note)
    }

    /// Like [`Self::note_wall_time`], but takes the wall time from `note`. That time is based on the clocks of a
    /// majority of voters.
    pub(super) fn note_clock(&mut self, cx: &mut Context<'_>, note: NoteClock) -> Outcome {
        let previous = *self.downtime;
        let mut added_ms = 0;
        // Downtime is measured when a new leader begins its term, provided that a wall time was recorded before.
        if note.begins && previous.wall_ms != 0 {
            let wall_elapsed_ms = note.wall_ms.saturating_sub(previous.wall_ms);
            let fleet_elapsed_ms = cx.time_ms.saturating_sub(previous.at_ms);
            added_ms = wall_elapsed_ms
                .saturating_sub(fleet_elapsed_ms)
                .min(DOWNTIME_MAX_MS);
        }
        let downtime = Downtime {
            total_ms: previous.total_ms.saturating_add(added_ms),
            wall_ms: note.wall_ms,
            at_ms: cx.time_ms,
        };
        if downtime != previous {
            self.put_downtime(cx, Arc::new(downtime));
        }
        Outcome::Done
    }

    /// Converts fleet time to deadline time, which determines when dispatches and tokens expire.
    pub fn deadline_ms(&self, fleet_ms: u64) -> u64 {
        fleet_ms.saturating_add(self.downtime.total_ms)
    }

    /// The total time without a leader, and the most recently recorded pair of wall time and fleet time.
    pub fn downtime(&self) -> Downtime {
        *self.downtime
    }
}

//! `NoteWallTime`: records how wall time relates to fleet time.
//!
//! Fleet time is the cluster's monotonic clock, which stops while there is no leader. Wall time continues, so the next
//! leader can compare the two clocks to measure this downtime. Fleet time plus all downtime is called deadline time.

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, NoteClock, ProposerKind};
use crate::records::Downtime;

/// Records how the leader's wall clock relates to fleet time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteWallTime {
    /// Whether the leader was just elected. If so, the time without a leader is added to deadline time.
    pub begins: bool,
}

impl Command for NoteWallTime {
    fn proposer(&self) -> ProposerKind {
        ProposerKind::System
    }

    fn level(&self) -> u16 {
        1
    }

    fn size(&self) -> usize {
        1
    }

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Outcome, Rejection> {
        let note = NoteClock { begins: self.begins, wall_ms: cx.wall_ms };
        Ok(fleet.note_clock(cx, note))
    }
}

impl Fleet {
    /// Converts fleet time to deadline time, which determines when dispatches and tokens expire.
    pub fn deadline_ms(&self, fleet_ms: u64) -> u64 {
        fleet_ms.saturating_add(self.downtime.total_ms)
    }

    /// The total time without a leader, and the most recently recorded pair of wall time and fleet time.
    pub fn downtime(&self) -> Downtime {
        *self.downtime
    }
}

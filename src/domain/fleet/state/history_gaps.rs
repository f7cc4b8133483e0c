//! `NoteHistoryGap`: records that events of agents were lost.

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{HistoryGap, HistoryGaps, MemberNote};
use crate::state::Fleet;
use crate::state::context::Context;

/// Records a gap of history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteHistoryGap {
    pub gap: HistoryGap,
}

impl Command for NoteHistoryGap {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let mut gaps = HistoryGaps::clone(&fleet.history_gaps);
        gaps.add(self.gap);
        fleet.history_gaps.set(cx, gaps);
        Ok(())
    }
}

impl Fleet {
    /// Returns the recorded gaps of history.
    pub fn history_gaps(&self) -> &HistoryGaps {
        &self.history_gaps
    }

    /// Returns the time at which a member was last removed. The history on its disk has left with it.
    pub fn last_removal_at(&self) -> Option<WallTime> {
        let removals = self.member_notes.iter().filter_map(|(_, note)| match **note {
            MemberNote::Removed { removed_at, .. } => Some(removed_at),
            MemberNote::Demoted => None,
        });
        removals.max()
    }
}

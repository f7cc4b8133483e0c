//! `NoteRollouts`: records the progress of rollouts. Progress for a state that has changed is ignored.

use super::super::Fleet;
use super::super::audit::Json;
use super::super::context::Context;
use super::super::limits::{AUDIT_ROWS, ROLLOUT_NOTES_MAX};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::RolloutNote;
use crate::records::{RolloutCounts, RolloutRecord, RolloutState};

/// Updates the counters that the task `rollout` maintains.
fn take_counts(known: &mut RolloutCounts, noted: RolloutCounts) {
    *known = RolloutCounts {
        failed: known.failed,
        unhealthy: known.unhealthy,
        ..noted
    };
}

impl Fleet {
    pub(in super::super) fn note_rollouts(
        &mut self,
        cx: &mut Context<'_>,
        notes: &[RolloutNote],
    ) -> Result<Outcome, Rejection> {
        if notes.len() > ROLLOUT_NOTES_MAX {
            return Err(Rejection::TooLarge("notes of rollouts".into()));
        }
        for note in notes {
            let known = self.rollout_record(note.rollout).cloned();
            let known = known.filter(|known| known.is_open() && known.state == note.seen);
            let Some(known) = known else { continue };
            if cx.rows_left() <= AUDIT_ROWS {
                break;
            }
            let mut record = (*known).clone();
            take_counts(&mut record.counts, note.counts);
            for (stage, noted) in record.stages.iter_mut().zip(&note.stages) {
                take_counts(&mut stage.counts, noted.counts);
                stage.counted.disconnected = noted.disconnected;
            }
            if let Some((state, action)) = self.end_of(&known).filter(|_| note.is_over) {
                self.set_rollout_state(cx, &record, state, &known.reason);
                let confirmed = ("confirmed", Json::from(record.counts.confirmed));
                self.record_rollout_event(cx, action, &record, confirmed);
            } else if record != *known {
                self.put_rollout_record(cx, record);
            }
        }
        Ok(Outcome::Done)
    }

    /// The final state of a finished rollout. One that has not settled or is paused has none.
    fn end_of(&self, known: &RolloutRecord) -> Option<(RolloutState, &'static str)> {
        match known.state {
            RolloutState::Running if self.has_settled(known) => {
                Some((RolloutState::Succeeded, "rollout.succeeded"))
            }
            RolloutState::RollingBack => Some((RolloutState::RolledBack, "rollout.rolled_back")),
            RolloutState::Running
            | RolloutState::Paused
            | RolloutState::Succeeded
            | RolloutState::RolledBack
            | RolloutState::Cancelled
            | RolloutState::Replaced => None,
        }
    }
}

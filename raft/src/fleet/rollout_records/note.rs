//! `NoteRollouts`: records the progress of rollouts. A note is ignored if the state of its rollout has changed since
//! the note was proposed.

use super::super::Fleet;
use super::super::audit::Json;
use super::super::context::Context;
use super::super::limits::{AUDIT_ROWS, ROLLOUT_NOTES_MAX};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::RolloutNote;
use crate::records::{RolloutCounts, RolloutRecord, RolloutState};

/// Copies the counters that the background task `rollout` maintains. `failed` and `unhealthy` keep their values,
/// because they are updated as soon as a failure is recorded.
fn update_counts(stored: &mut RolloutCounts, reported: RolloutCounts) {
    *stored = RolloutCounts {
        failed: stored.failed,
        unhealthy: stored.unhealthy,
        ..reported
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
            let stored = self.rollout_record(note.rollout).cloned();
            let stored = stored.filter(|stored| stored.is_open() && stored.state == note.seen);
            let Some(stored) = stored else { continue };
            if cx.rows_left() <= AUDIT_ROWS {
                break;
            }
            let mut record = (*stored).clone();
            update_counts(&mut record.counts, note.counts);
            for (stage, reported) in record.stages.iter_mut().zip(&note.stages) {
                update_counts(&mut stage.counts, reported.counts);
                stage.counted.disconnected = reported.disconnected;
            }
            if let Some((state, action)) = self.final_state(&stored).filter(|_| note.is_over) {
                self.set_rollout_state(cx, &record, state, &stored.reason);
                let confirmed = ("confirmed", Json::from(record.counts.confirmed));
                self.record_rollout_event(cx, action, &record, confirmed);
            } else if record != *stored {
                self.put_rollout_record(cx, record);
            }
        }
        Ok(Outcome::Done)
    }

    /// Returns the final state and audit action of a finished rollout; `None` if it has not settled or is paused.
    fn final_state(&self, stored: &RolloutRecord) -> Option<(RolloutState, &'static str)> {
        match stored.state {
            RolloutState::Running if self.has_settled(stored) => {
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

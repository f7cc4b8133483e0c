//! `NoteRollouts`: records the progress of rollouts. Progress for a state that has changed is ignored.

use super::super::Fleet;
use super::super::audit::Json;
use super::super::context::Context;
use super::super::limits::{AUDIT_ROWS, ROLLOUT_NOTES_MAX};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::RolloutNote;
use crate::records::{RolloutCounts, RolloutRecord, RolloutState};

/// The actor in the audit record.
const ACTOR: &str = "rollout";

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
            let counts = RolloutCounts {
                failed: known.counts.failed,
                unhealthy: known.counts.unhealthy,
                ..note.counts
            };
            let end = self.end_of(&known).filter(|_| note.is_over);
            if end.is_none() && counts == known.counts {
                continue;
            }
            let record = RolloutRecord {
                counts,
                ..(*known).clone()
            };
            let Some((state, action)) = end else {
                self.put_rollout_record(cx, record);
                continue;
            };
            let target = format!(
                "{}@{} to {}",
                known.to.configuration, known.to.version, known.group
            );
            let after = Json::object([
                ("confirmed", Json::from(counts.confirmed)),
                ("rollout", Json::text(known.id)),
            ]);
            let reason = std::sync::Arc::clone(&record.reason);
            self.set_rollout_state(cx, &record, state, &reason);
            self.record_event(cx, ACTOR, (action, &target), after);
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

//! `NoteRollouts`: records the progress of rollouts. A note is ignored if the state of its rollout has changed since
//! the note was proposed.

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::audit::Json;
use crate::fleet::context::Context;
use crate::fleet::limits::{AUDIT_ROWS, ROLLOUT_NOTES_MAX};
use crate::ids::RolloutId;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{RolloutCounts, RolloutRecord, RolloutState};

/// Records the progress of rollouts. At most [`crate::fleet::limits::ROLLOUT_NOTES_MAX`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteRollouts {
    /// The progress of each rollout.
    pub notes: Vec<RolloutNote>,
}

/// The progress of one rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutNote {
    /// The rollout.
    pub rollout: RolloutId,
    /// The state that the proposer read. If it changed, the progress is ignored.
    pub seen: RolloutState,
    /// The counters. `failed` and `unhealthy` are ignored, because the entries that report the failures update them.
    pub counts: RolloutCounts,
    /// Whether the rollout has finished. If so, a running rollout has succeeded, and a rollback is complete.
    pub is_over: bool,
    /// The progress of the opened stages, in order.
    pub stages: Vec<StageNote>,
}

/// The progress of one stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageNote {
    /// The counters; see [`RolloutNote::counts`].
    pub counts: RolloutCounts,
    /// The number of agents that count toward [`crate::records::Gate::Disconnected`].
    pub disconnected: u32,
}

impl Command for NoteRollouts {
    const PROPOSER: ProposerKind = ProposerKind::System;
    const LEVEL: u16 = 1;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let notes = &self.notes;
        if notes.len() > ROLLOUT_NOTES_MAX {
            return Err(Rejection::TooLarge("notes of rollouts".into()));
        }
        for note in notes {
            let stored = fleet.rollout_record(note.rollout).cloned();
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
            if let Some((state, action)) = fleet.final_state(&stored).filter(|_| note.is_over) {
                fleet.set_rollout_state(cx, &record, state, &stored.reason);
                let confirmed = ("confirmed", Json::from(record.counts.confirmed));
                fleet.record_rollout_event(cx, action, &record, confirmed);
            } else if record != *stored {
                fleet.put_rollout_record(cx, record);
            }
        }
        Ok(())
    }
}

/// Copies the counters that the background task `rollout` maintains. `failed` and `unhealthy` keep their values,
/// because they are updated as soon as a failure is recorded.
fn update_counts(stored: &mut RolloutCounts, reported: RolloutCounts) {
    *stored = RolloutCounts { failed: stored.failed, unhealthy: stored.unhealthy, ..reported };
}

impl Fleet {
    /// Returns the final state and audit action of a finished rollout; `None` if it has not settled or is paused.
    fn final_state(&self, stored: &RolloutRecord) -> Option<(RolloutState, &'static str)> {
        match stored.state {
            RolloutState::Running if self.has_settled(stored) => Some((RolloutState::Succeeded, "rollout.succeeded")),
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

//! `SteerRollout`: pauses, resumes or rolls back a rollout.

use std::sync::Arc;

use super::super::Fleet;
use super::super::audit::Json;
use super::super::context::Context;
use crate::ids::RolloutId;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::RolloutCommand;
use crate::records::{RolloutCounts, RolloutRecord, RolloutState};

impl Fleet {
    /// Applies the action. If the rollout already is in that state, nothing changes.
    pub(in super::super) fn steer_rollout(
        &mut self,
        cx: &mut Context<'_>,
        id: RolloutId,
        to: RolloutCommand,
    ) -> Result<Outcome, Rejection> {
        let known = self.rollout_record(id).cloned();
        let known = known.ok_or(Rejection::UnknownRollout(id))?;
        let record = match (to, known.state) {
            (RolloutCommand::Pause, RolloutState::Paused)
            | (RolloutCommand::Resume, RolloutState::Running)
            | (RolloutCommand::RollBack, RolloutState::RollingBack) => known,
            (RolloutCommand::Pause, RolloutState::Running) => self.pause_rollout(cx, &known)?,
            (RolloutCommand::Resume, RolloutState::Paused) => self.resume_rollout(cx, &known),
            (RolloutCommand::RollBack, RolloutState::Running | RolloutState::Paused) => {
                self.roll_back(cx, &known)?
            }
            _ => return Err(Rejection::RolloutOver(id)),
        };
        Ok(Outcome::Rollout(record))
    }

    fn pause_rollout(
        &mut self,
        cx: &mut Context<'_>,
        known: &RolloutRecord,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let group = self.groups.get(&known.group);
        if !group.is_some_and(|group| self.is_under_way(group)) {
            return Err(Rejection::RolloutSettled(known.id));
        }
        audit(cx, "rollout.pause", known);
        let reason = format!("paused by {}", cx.actor);
        let record = self.set_rollout_state(cx, known, RolloutState::Paused, &reason);
        // This invalidates steps that were proposed earlier, and makes every node check its agents.
        let rollout = self.rollout_of(&known.group);
        self.put_rollout(cx, rollout);
        Ok(record)
    }

    /// Resumes a rollout. The current batch restarts, so that earlier failures do not count. Disconnected agents give
    /// up their places in a first batch that is still open.
    fn resume_rollout(
        &mut self,
        cx: &mut Context<'_>,
        known: &RolloutRecord,
    ) -> Arc<RolloutRecord> {
        audit(cx, "rollout.resume", known);
        let mut rollout = self.rollout_of(&known.group);
        let mut first_batch = known.first_batch.clone();
        if let Some(candidate) = &mut rollout.candidate {
            if candidate.base == 0 {
                first_batch.retain(|uid| {
                    self.agents
                        .get(uid)
                        .is_some_and(|agent| self.valid_session(agent).is_some())
                });
            }
            candidate.failed.clear();
            if candidate.size > 0 {
                (candidate.opened_at_ms, candidate.opened_ms) = (cx.time_ms, cx.wall_ms);
            }
        }
        self.put_rollout(cx, rollout);
        let again = RolloutRecord {
            counts: RolloutCounts {
                failed: 0,
                unhealthy: 0,
                ..known.counts
            },
            failures: Vec::new(),
            first_batch,
            ..known.clone()
        };
        self.set_rollout_state(cx, &again, RolloutState::Running, "")
    }

    fn roll_back(
        &mut self,
        cx: &mut Context<'_>,
        known: &RolloutRecord,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let group = self.groups.get(&known.group).cloned();
        let group = group.ok_or(Rejection::RolloutOver(known.id))?;
        self.revert_to_previous(cx, "rollout.rollback", &group)?;
        let record = self.rollout_record(known.id).cloned();
        record.ok_or(Rejection::UnknownRollout(known.id))
    }
}

fn audit(cx: &mut Context<'_>, action: &'static str, known: &RolloutRecord) {
    let after = Json::object([
        ("rollout", Json::text(known.id)),
        ("version", Json::from(&known.to)),
    ]);
    cx.audit(action, &known.group, Json::Null, after);
}

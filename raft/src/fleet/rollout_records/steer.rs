//! `SteerRollout`: pauses, resumes, advances, rolls back or cancels a rollout.

use std::sync::Arc;

use super::super::Fleet;
use super::super::audit::Json;
use super::super::context::Context;
use crate::ids::RolloutId;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::RolloutCommand;
use crate::records::{PerGate, RolloutPlan, RolloutRecord, RolloutState, StageState};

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
            | (RolloutCommand::RollBack, RolloutState::RollingBack)
            | (RolloutCommand::Cancel, RolloutState::Cancelled) => known,
            (RolloutCommand::Pause, RolloutState::Running) => self.pause_rollout(cx, &known)?,
            (RolloutCommand::Resume, RolloutState::Paused) => self.resume_rollout(cx, &known),
            (RolloutCommand::RollBack, RolloutState::Running | RolloutState::Paused) => {
                self.roll_back(cx, "rollout.rollback", &known)?
            }
            (RolloutCommand::Advance { stage }, RolloutState::Running | RolloutState::Paused) => {
                self.advance_rollout(cx, known, stage)?
            }
            (RolloutCommand::Cancel, RolloutState::Running | RolloutState::Paused) => {
                self.cancel_rollout(cx, &known)?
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
        if !group.is_some_and(|group| self.is_in_progress(group)) {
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
            if candidate.size > 0 || !known.stages.is_empty() {
                (candidate.opened_at_ms, candidate.opened_ms) = (cx.time_ms, cx.wall_ms);
            }
        }
        self.put_rollout(cx, rollout);
        let mut again = RolloutRecord {
            first_batch,
            gate: None,
            ..known.clone()
        };
        for stage in &mut again.stages {
            stage.counted = PerGate::default();
            stage.counted_agents.clear();
            (stage.counted_since_at_ms, stage.counted_since_ms) = (cx.time_ms, cx.wall_ms);
        }
        if known.staged_plan().is_none() {
            // Slow start tries the failed agents again, and would count them twice.
            (again.counts.failed, again.counts.unhealthy) = (0, 0);
            again.failures.clear();
        }
        self.set_rollout_state(cx, &again, RolloutState::Running, "")
    }

    /// Closes the current stage. The task `rollout` opens the next one, because that takes a scan of the group.
    fn advance_rollout(
        &mut self,
        cx: &mut Context<'_>,
        known: Arc<RolloutRecord>,
        stage: Option<i8>,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let mut record = (*known).clone();
        let RolloutPlan::Staged(plan) = &mut record.plan else {
            return Err(Rejection::RolloutNotStaged(known.id));
        };
        if known.gate.is_some() {
            return Err(Rejection::GateExceeded(known.id));
        } else if known.state == RolloutState::Paused {
            return Err(Rejection::RolloutPaused(known.id));
        } else if stage
            .is_some_and(|stage| usize::try_from(stage).ok() != known.stages.len().checked_sub(1))
        {
            return Ok(known);
        } else if self.has_settled(&known) {
            return Err(Rejection::RolloutSettled(known.id));
        }
        match record.stages.last_mut() {
            Some(stage) if !known.is_between_stages() => {
                stage.may_reopen = false;
                stage.state = StageState::Closed {
                    closed_ms: cx.wall_ms,
                }
            }
            None if plan.start_ms.is_some() => {
                Arc::make_mut(plan).start_ms = None;
                record.held_until_ms.take_if(|_| plan.window.is_none());
            }
            Some(_) | None => return Ok(known),
        }
        audit(cx, "rollout.advance", &known);
        let rollout = self.rollout_of(&known.group);
        self.put_rollout(cx, rollout);
        Ok(self.put_rollout_record(cx, record))
    }

    /// Returns `true` unless it is certain that an open rollout has reached no agent.
    pub(super) fn may_have_offered(&self, known: &RolloutRecord) -> bool {
        let assignment = self
            .groups
            .get(&known.group)
            .and_then(|group| group.assignment.as_ref());
        let is_unopened = assignment
            .is_some_and(|assignment| assignment.next.is_some() && assignment.threshold == 0);
        // Agents without a configuration get a group's first version before any batch opens.
        let offers_first_version = known.from.is_none() && known.held_until_ms.is_none();
        !is_unopened
            || offers_first_version
            || known.inherits_offers
            || !known.first_batch.is_empty()
    }

    fn cancel_rollout(
        &mut self,
        cx: &mut Context<'_>,
        known: &RolloutRecord,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        if self.may_have_offered(known) {
            return Err(Rejection::RolloutStarted(known.id));
        }
        self.roll_back(cx, "rollout.cancel", known)?;
        audit(cx, "rollout.cancel", known);
        let reason = format!("cancelled by {}", cx.actor);
        Ok(self.set_rollout_state(cx, known, RolloutState::Cancelled, &reason))
    }

    fn roll_back(
        &mut self,
        cx: &mut Context<'_>,
        action: &'static str,
        known: &RolloutRecord,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let group = self.groups.get(&known.group).cloned();
        let group = group.ok_or(Rejection::RolloutOver(known.id))?;
        let previous = self
            .rollout_of(&known.group)
            .previous
            .map(|previous| previous.hash);
        match &known.from {
            None => self.revert_to(cx, action, &group, self.rollout_of(&known.group), None),
            // The rollout led away from a version that had never settled.
            Some(from) if self.has_settled(known) && previous != Some(from.hash) => {
                return Err(Rejection::NothingToRevert(Arc::clone(&known.group)));
            }
            Some(_) => self.revert_to_previous(cx, action, &group)?,
        };
        let record = self.rollout_record(known.id).cloned();
        record.ok_or(Rejection::UnknownRollout(known.id))
    }
}

pub(super) fn audit(cx: &mut Context<'_>, action: &'static str, known: &RolloutRecord) {
    let after = Json::object([
        ("rollout", Json::text(known.id)),
        ("version", Json::from(&known.to)),
    ]);
    cx.audit(action, &known.group, Json::Null, after);
}

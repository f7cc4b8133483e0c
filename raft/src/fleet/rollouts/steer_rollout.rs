//! `SteerRollout`: pauses, resumes, advances, rolls back or cancels a rollout.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::audit::Json;
use crate::fleet::context::Context;
use crate::ids::RolloutId;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{PerGate, Regions, RolloutPlan, RolloutRecord, RolloutState, StageState};

/// Pauses, resumes or rolls back a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SteerRollout {
    /// The rollout.
    pub rollout: RolloutId,
    /// The action to perform.
    pub to: RolloutCommand,
}

/// An operator's action on a rollout. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutCommand {
    /// Makes no further offers. Only agents that were already sent the version run it.
    Pause,
    /// Continues a paused rollout. Failures are counted from zero.
    Resume,
    /// Returns all agents that were sent the version to the previous one.
    RollBack,
    /// Closes the current stage. If no stage has been opened yet, removes the scheduled start time instead.
    Advance {
        /// The index of the stage to close, or -1 if none has been opened. If it is not current, nothing changes.
        stage: Option<i8>,
    },
    /// Withdraws a rollout that has made no offer.
    Cancel,
}

impl Command for SteerRollout {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    const LEVEL: u16 = 1;
    type Output = Arc<RolloutRecord>;

    /// Applies a local operator's command. A pause or a rollback takes control away from an invited cluster.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Arc<RolloutRecord>, Rejection> {
        let Self { rollout: id, to: command } = *self;
        let mut regions = Regions::clone(&fleet.regions);
        let is_stop_command = matches!(command, RolloutCommand::Pause | RolloutCommand::RollBack);
        if is_stop_command && regions.invitations.values_mut().any(|invitation| invitation.rollouts.remove(&id)) {
            // If the other cluster has already given the same command, `steer_rollout` changes nothing, and this
            // audit record remains. Otherwise the record of `steer_rollout` replaces it.
            cx.audit("rollout.take_over", &id, Json::Null, Json::Null);
        }
        let outcome = fleet.steer_rollout(cx, id, command)?;
        fleet.regions.set(cx, regions);
        Ok(outcome)
    }
}

impl Fleet {
    /// Applies the command. If the rollout is already in the requested state, nothing changes.
    pub(in crate::fleet) fn steer_rollout(
        &mut self,
        cx: &mut Context<'_>,
        id: RolloutId,
        command: RolloutCommand,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let stored = self.rollout_record(id).cloned();
        let stored = stored.ok_or(Rejection::UnknownRollout(id))?;
        let record = match (command, stored.state) {
            (RolloutCommand::Pause, RolloutState::Paused)
            | (RolloutCommand::Resume, RolloutState::Running)
            | (RolloutCommand::RollBack, RolloutState::RollingBack)
            | (RolloutCommand::Cancel, RolloutState::Cancelled) => stored,
            (RolloutCommand::Pause, RolloutState::Running) => self.pause_rollout(cx, &stored)?,
            (RolloutCommand::Resume, RolloutState::Paused) => self.resume_rollout(cx, &stored),
            (RolloutCommand::RollBack, RolloutState::Running | RolloutState::Paused) => {
                self.roll_back(cx, "rollout.rollback", &stored)?
            }
            (RolloutCommand::Advance { stage }, RolloutState::Running | RolloutState::Paused) => {
                self.advance_rollout(cx, stored, stage)?
            }
            (RolloutCommand::Cancel, RolloutState::Running | RolloutState::Paused) => {
                self.cancel_rollout(cx, &stored)?
            }
            _ => return Err(Rejection::RolloutOver(id)),
        };
        Ok(record)
    }

    fn pause_rollout(&mut self, cx: &mut Context<'_>, stored: &RolloutRecord) -> Result<Arc<RolloutRecord>, Rejection> {
        let group = self.groups.get(&stored.group);
        if !group.is_some_and(|group| self.is_in_progress(group)) {
            return Err(Rejection::RolloutSettled(stored.id));
        }
        audit_rollout(cx, "rollout.pause", stored);
        let reason = format!("paused by {}", cx.actor);
        let record = self.set_rollout_state(cx, stored, RolloutState::Paused, &reason);
        // Storing the rollout raises its revision. That invalidates steps that were proposed earlier, and makes every
        // node recheck the desired configurations of its agents.
        let rollout = self.rollout_of(&stored.group);
        self.put_rollout(cx, rollout);
        Ok(record)
    }

    /// Resumes a rollout. The current batch restarts, so that earlier failures do not count. If the rollout is still in
    /// its first batch, disconnected agents are removed from that batch.
    fn resume_rollout(&mut self, cx: &mut Context<'_>, stored: &RolloutRecord) -> Arc<RolloutRecord> {
        audit_rollout(cx, "rollout.resume", stored);
        let mut rollout = self.rollout_of(&stored.group);
        let mut first_batch = stored.first_batch.clone();
        if let Some(candidate) = &mut rollout.candidate {
            // `base` is 0 as long as there is no earlier batch.
            if candidate.base == 0 {
                first_batch.retain(|uid| self.agents.get(uid).is_some_and(|agent| self.valid_session(agent).is_some()));
            }
            candidate.failed.clear();
            if candidate.size > 0 || !stored.stages.is_empty() {
                (candidate.opened_at_fleet, candidate.opened_at) = (cx.fleet_time, cx.wall_time);
            }
        }
        self.put_rollout(cx, rollout);
        let mut resumed = RolloutRecord { first_batch, gate: None, ..stored.clone() };
        for stage in &mut resumed.stages {
            stage.counted = PerGate::default();
            stage.counted_agents.clear();
            (stage.counted_since_fleet, stage.counted_since) = (cx.fleet_time, cx.wall_time);
        }
        if stored.staged_plan().is_none() {
            // Slow start retries the failed agents. Without this reset, they would be counted twice.
            (resumed.counts.failed, resumed.counts.unhealthy) = (0, 0);
            resumed.failures.clear();
        }
        self.set_rollout_state(cx, &resumed, RolloutState::Running, "")
    }

    /// Closes the current stage. The background task `rollout` opens the next stage, because opening it requires a scan
    /// of the group.
    ///
    /// If no stage has been opened yet, removes the scheduled start time instead. Changes nothing if `expected_stage`
    /// is set and is not the index of the current stage.
    fn advance_rollout(
        &mut self,
        cx: &mut Context<'_>,
        stored: Arc<RolloutRecord>,
        expected_stage: Option<i8>,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let mut record = (*stored).clone();
        let RolloutPlan::Staged(plan) = &mut record.plan else {
            return Err(Rejection::RolloutNotStaged(stored.id));
        };
        if stored.gate.is_some() {
            return Err(Rejection::GateExceeded(stored.id));
        } else if stored.state == RolloutState::Paused {
            return Err(Rejection::RolloutPaused(stored.id));
        } else if expected_stage.is_some_and(|stage| usize::try_from(stage).ok() != stored.stages.len().checked_sub(1))
        {
            return Ok(stored);
        } else if self.has_settled(&stored) {
            return Err(Rejection::RolloutSettled(stored.id));
        }
        match record.stages.last_mut() {
            Some(stage) if !stored.is_between_stages() => {
                stage.may_reopen = false;
                stage.state = StageState::Closed { closed_at: cx.wall_time }
            }
            None if plan.start_at.is_some() => {
                Arc::make_mut(plan).start_at = None;
                record.held_until.take_if(|_| plan.window.is_none());
            }
            Some(_) | None => return Ok(stored),
        }
        audit_rollout(cx, "rollout.advance", &stored);
        let rollout = self.rollout_of(&stored.group);
        self.put_rollout(cx, rollout);
        Ok(self.put_rollout_record(cx, record))
    }

    /// Returns `true` if an open rollout may already have reached an agent.
    pub(super) fn may_have_offered(&self, record: &RolloutRecord) -> bool {
        let assignment = self.groups.get(&record.group).and_then(|group| group.assignment.as_ref());
        let awaits_first_batch =
            assignment.is_some_and(|assignment| assignment.next.is_some() && assignment.threshold == 0);
        // Agents without a configuration get a group's first version before any batch opens.
        let offers_first_version = record.from.is_none() && record.held_until.is_none();
        !awaits_first_batch || offers_first_version || record.inherits_offers || !record.first_batch.is_empty()
    }

    fn cancel_rollout(
        &mut self,
        cx: &mut Context<'_>,
        stored: &RolloutRecord,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        if self.may_have_offered(stored) {
            return Err(Rejection::RolloutStarted(stored.id));
        }
        self.roll_back(cx, "rollout.cancel", stored)?;
        audit_rollout(cx, "rollout.cancel", stored);
        let reason = format!("cancelled by {}", cx.actor);
        Ok(self.set_rollout_state(cx, stored, RolloutState::Cancelled, &reason))
    }

    fn roll_back(
        &mut self,
        cx: &mut Context<'_>,
        action: &'static str,
        stored: &RolloutRecord,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let group = self.groups.get(&stored.group).cloned();
        let group = group.ok_or(Rejection::RolloutOver(stored.id))?;
        let previous_hash = self.rollout_of(&stored.group).previous.map(|previous| previous.hash);
        match &stored.from {
            None => self.revert_to(cx, action, &group, self.rollout_of(&stored.group), None),
            // The rollout started from a version that had never settled, so the group cannot return to it.
            Some(from) if self.has_settled(stored) && previous_hash != Some(from.hash) => {
                return Err(Rejection::NothingToRevert(Arc::clone(&stored.group)));
            }
            Some(_) => self.revert_to_previous(cx, action, &group)?,
        };
        let record = self.rollout_record(stored.id).cloned();
        record.ok_or(Rejection::UnknownRollout(stored.id))
    }
}

pub(super) fn audit_rollout(cx: &mut Context<'_>, action: &'static str, record: &RolloutRecord) {
    let after = Json::object([("rollout", Json::text(record.id)), ("version", Json::from(&record.to))]);
    cx.audit(action, &record.group, Json::Null, after);
}

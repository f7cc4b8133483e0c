//! Pauses, resumes, promotes, rolls back or cancels a rollout at an operator's request.

use std::sync::Arc;

use ampora_flow::Verdict;
use ampora_ids::RolloutId;
use serde::{Deserialize, Serialize};

use super::Change;
use crate::outcome::Rejection;
use crate::records::{
    AcceptedLoss, AuditAction, Gate, PauseCause, RevisionSpecRef, Rollout, RolloutPlan, RolloutState, StageState,
};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::rollouts::NO_EXPLANATION;

/// An operator's action on a rollout. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutCommand {
    /// Makes no further offers. Only agents that were already sent the revision run it.
    Pause,
    /// Continues a paused rollout, whose gates then count from zero. After the success, it accepts the revision.
    Resume,
    /// Returns all agents that were sent the revision to their rollback target.
    RollBack,
    /// Closes the current stage. If no stage has been opened yet, removes the scheduled start time instead.
    Promote {
        /// The index of the stage to close, or -1 if none has been opened. If it is not current, nothing changes.
        stage_index: Option<i8>,
    },
    /// Withdraws a rollout that has made no offer.
    Cancel,
}

impl Fleet {
    /// Applies the command. If the rollout is already in the requested state, nothing changes.
    pub(super) fn steer(
        &mut self,
        cx: &mut Context<'_>,
        change: &Change,
        id: RolloutId,
        command: RolloutCommand,
    ) -> Result<(), Rejection> {
        use {RolloutCommand as Do, RolloutState as Is};
        let rollout = Arc::unwrap_or_clone(self.rollout(id).cloned().ok_or(Rejection::UnknownRollout(id))?);
        if change.cluster.is_none() && matches!(command, Do::Pause | Do::RollBack) {
            self.end_remote_control(cx, id);
        }
        match (command, rollout.state) {
            (Do::Pause, Is::Paused)
            | (Do::Resume, Is::Running)
            | (Do::RollBack, Is::RollingBack)
            | (Do::Cancel, Is::Cancelled) => {}
            (Do::Resume, Is::Succeeded) if rollout.accepted_at.is_some() => {}
            (Do::Resume, Is::Succeeded) if self.can_accept(&rollout, cx.fleet_time) => {
                audit_rollout(self, cx, AuditAction::RolloutResume, &rollout);
                self.accept_revision(cx, rollout);
            }
            _ if !rollout.is_active() => return Err(Rejection::RolloutOver(id)),
            (Do::Pause, _) if rollout.settled_at.is_some() => return Err(Rejection::RolloutSettled(id)),
            (Do::Pause, _) => self.pause(cx, rollout),
            (Do::Resume, _) => {
                audit_rollout(self, cx, AuditAction::RolloutResume, &rollout);
                let offering_since = cx.fleet_time;
                let is_losing =
                    rollout.progress.data.as_ref().is_some_and(|data| data.judgment.verdict == Verdict::Losing);
                let accepts_loss = is_losing && rollout.gate == Some(Gate::Data);
                let accepted_loss = if accepts_loss {
                    Some(AcceptedLoss::FoundByGate { at: cx.fleet_time })
                } else {
                    rollout.accepted_loss
                };
                // Another cluster must not be able to reset the gates' counts by pausing and resuming.
                let keeps_evidence = change.cluster.is_some() && rollout.gate.is_none();
                let counted_since = if keeps_evidence { rollout.counted_since } else { cx.fleet_time };
                let mut resumed = Rollout { gate: None, counted_since, accepted_loss, offering_since, ..rollout };
                resumed.stopped_teams.retain(|stop| keeps_evidence || stop.is_returned || stop.spec != resumed.to.id);
                self.set_rollout_state(cx, resumed, Is::Running, NO_EXPLANATION);
            }
            (Do::RollBack, _) => {
                self.check_not_revoked(&rollout.group, rollout.from.as_ref())?;
                self.roll_back_for_operator(cx, AuditAction::RolloutRollback, &rollout);
            }
            (Do::Promote { stage_index }, _) => self.promote(cx, rollout, stage_index)?,
            (Do::Cancel, _) if rollout.may_have_offered() => return Err(Rejection::RolloutStarted(id)),
            (Do::Cancel, _) => self.cancel(cx, rollout),
        }
        Ok(())
    }

    fn pause(&mut self, cx: &mut Context<'_>, rollout: Rollout) {
        audit_rollout(self, cx, AuditAction::RolloutPause, &rollout);
        let reason = format!("paused by {}", cx.actor);
        self.set_paused(cx, rollout, PauseCause::Operator, &reason);
    }

    pub(super) fn pause_all(&mut self, cx: &mut Context<'_>) {
        let is_own = |open: &Rollout| cx.team.is_none() || open.to.team.as_ref() == cx.team;
        let open: Vec<_> = self.open_rollouts().filter(|open| open.is_under_way() && is_own(open)).cloned().collect();
        for rollout in open {
            self.end_remote_control(cx, rollout.id);
            if rollout.state == RolloutState::Running {
                self.pause(cx, (*rollout).clone());
            }
            self.append_audit_record(cx);
        }
    }

    /// Refuses to return a group to a revision with a revoked secret.
    pub(super) fn check_not_revoked(
        &self,
        group: &Arc<str>,
        target: Option<&RevisionSpecRef>,
    ) -> Result<(), Rejection> {
        if target.is_some_and(|target| self.is_revoked(target)) {
            Err(Rejection::SecretRevoked(Arc::clone(group)))
        } else {
            Ok(())
        }
    }

    /// Rolls an active rollout back, and takes its revision from the group.
    pub(super) fn roll_back_for_operator(&mut self, cx: &mut Context<'_>, action: AuditAction, rollout: &Rollout) {
        let reason = format!("rolled back by {}", cx.actor);
        if let Some(mut group) = self.roll_back(cx, rollout.clone(), &reason) {
            self.withdraw(&mut group, rollout.from.clone());
            self.store_edited_group(cx, action, group);
        }
    }

    /// Withdraws a rollout that has made no offer. The group keeps everything else that was changed since.
    pub(in crate::state) fn cancel(&mut self, cx: &mut Context<'_>, rollout: Rollout) {
        if let Some(stored) = self.groups.get(&rollout.group).cloned() {
            let mut group = (*stored).clone();
            self.withdraw(&mut group, rollout.from.clone());
            group.previous.clone_from(&stored.previous);
            // The variables get their earlier values only if the rollout changed nothing but variables.
            if rollout.from.as_ref().is_none_or(|from| !from.has_files_of(&rollout.to)) {
                group.variables.clone_from(&stored.variables);
            }
            self.store_edited_group(cx, AuditAction::RolloutCancel, group);
        }
        audit_rollout(self, cx, AuditAction::RolloutCancel, &rollout);
        let reason = format!("cancelled by {}", cx.actor);
        self.set_rollout_state(cx, rollout, RolloutState::Cancelled, &reason);
    }

    /// Closes the current stage. The planner opens the next one, because that requires a scan of the group.
    fn promote(
        &mut self,
        cx: &mut Context<'_>,
        mut rollout: Rollout,
        expected_stage: Option<i8>,
    ) -> Result<(), Rejection> {
        if rollout.gate.is_some() {
            return Err(Rejection::GateExceeded(rollout.id));
        } else if rollout.state == RolloutState::Paused {
            return Err(Rejection::RolloutPaused(rollout.id));
        } else if expected_stage.is_some_and(|stage| stage != rollout.current_stage) {
            return Ok(());
        } else if rollout.settled_at.is_some() {
            return Err(Rejection::RolloutSettled(rollout.id));
        }
        let is_in_stage = !rollout.is_between_stages();
        match (rollout.stages.last_mut(), &mut rollout.plan) {
            (Some(stage), _) if is_in_stage => stage.state = StageState::Closed { closed_at: cx.wall_time },
            (None, RolloutPlan::Staged(plan)) if plan.start_at.is_some() => {
                Arc::make_mut(plan).start_at = None;
                if plan.window.is_none() {
                    rollout.held_until = None;
                }
            }
            _ => return Ok(()),
        }
        audit_rollout(self, cx, AuditAction::RolloutPromote, &rollout);
        self.put_rollout(cx, rollout);
        Ok(())
    }
}

fn audit_rollout(fleet: &Fleet, cx: &mut Context<'_>, action: AuditAction, rollout: &Rollout) {
    let revision =
        fleet.revision_of(&rollout.group, rollout.to.id).map(|revision| ("revision_name", Json::text(revision)));
    let fields = [("rollout", Json::text(rollout.id)), ("version", Json::from(&rollout.to))];
    let after = Json::Object(fields.into_iter().chain(revision).collect());
    cx.audit_in(rollout.to.team.as_ref(), action, &rollout.group, Json::Null, after);
    cx.audit_subject(fleet.rollout_subject(rollout));
}

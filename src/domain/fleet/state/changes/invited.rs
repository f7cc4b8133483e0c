//! Rollouts that invited clusters start in this cluster.
//!
//! An invited cluster controls the rollouts that it started until a local operator pauses them or rolls them back.

use std::sync::Arc;

use ampora_ids::RolloutId;

use super::{Change, Edit, PutGroup, RolloutCommand};
use crate::outcome::{RegionRejection, Rejection};
use crate::records::{AuditAction, Grant, Invitation, Regions, RolloutState, StageState};
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::{Fleet, limit_reached};

impl Fleet {
    /// Checks that a change of another cluster only starts rollouts, and only touches those that the cluster controls.
    pub(super) fn check_invited(&self, change: &Change, edits: &[&Edit]) -> Result<(), Rejection> {
        let Some(name) = &change.cluster else {
            return Ok(());
        };
        let not_granted = || RegionRejection::UnknownInvitation(Arc::clone(name));
        let invitation = self.regions.invitations.get(name).filter(|invitation| invitation.grant == Grant::Rollouts);
        let invitation = invitation.ok_or_else(not_granted)?;
        if change.skip_plan.is_some() || change.skip_approval.is_some() || change.is_one_way {
            return Err(not_granted().into());
        }
        let mut touched = change.replaces.clone();
        for edit in edits {
            if let Edit::Steer { rollout, command } = edit {
                touched.push(*rollout);
                if self.overrules_standing_plan(*rollout, command) {
                    return Err(RegionRejection::CannotOverrideGroupPlan(*rollout).into());
                }
            } else if !starts_rollout(edit) && !matches!(edit, Edit::NoteViolations(_)) {
                return Err(not_granted().into());
            }
        }
        match touched.into_iter().find(|id| !invitation.rollouts.contains(id)) {
            Some(id) => Err(RegionRejection::ForeignRollout(id).into()),
            None => Ok(()),
        }
    }

    /// Returns `true` if a command ends a stage or a watch early, or overrules a gate, in a group that has a standing plan.
    fn overrules_standing_plan(&self, id: RolloutId, command: &RolloutCommand) -> bool {
        self.rollout(id).is_some_and(|rollout| {
            let state = rollout.stages.last().map(|stage| stage.state);
            let is_in_stage = matches!(state, Some(StageState::Running | StageState::Soaking { .. }));
            let is_held_by_gate = rollout.gate.is_some() || rollout.state == RolloutState::Succeeded;
            self.groups.get(&rollout.group).is_some_and(|group| group.plan.is_some())
                && (matches!(command, RolloutCommand::Promote { .. }) && is_in_stage
                    || matches!(command, RolloutCommand::Resume) && is_held_by_gate)
        })
    }

    /// Records that an invited cluster controls a new rollout.
    pub(super) fn give_control(&mut self, cx: &mut Context<'_>, name: &str, id: RolloutId) -> Result<(), Rejection> {
        let mut regions = Regions::clone(&self.regions);
        if let Some(invitation) = regions.invitations.get_mut(name) {
            invitation.rollouts.retain(|id| self.rollout(*id).is_some_and(|rollout| rollout.is_open()));
            if invitation.rollouts.len() >= Invitation::ROLLOUTS_MAX {
                return Err(limit_reached("open rollouts of another cluster", Invitation::ROLLOUTS_MAX));
            }
            invitation.rollouts.insert(id);
        }
        self.regions.set(cx, regions);
        Ok(())
    }

    /// Takes the control of a rollout away from an invited cluster. If the rest of the edit reports an audit record,
    /// that record replaces this function's.
    pub(super) fn end_remote_control(&mut self, cx: &mut Context<'_>, id: RolloutId) {
        let mut regions = Regions::clone(&self.regions);
        if regions.invitations.values_mut().any(|invitation| invitation.rollouts.remove(&id)) {
            cx.audit(AuditAction::RolloutTakeOver, &id, Json::Null, Json::Null);
            self.regions.set(cx, regions);
        }
    }

    /// Cancels each rollout of a removed invitation, unless the rollout has already made an offer.
    pub(in crate::state) fn cancel_invited_rollouts(&mut self, cx: &mut Context<'_>, invitation: &Invitation) {
        for id in &invitation.rollouts {
            if let Some(rollout) =
                self.rollout(*id).filter(|rollout| rollout.is_active() && !rollout.may_have_offered()).cloned()
            {
                self.cancel(cx, Arc::unwrap_or_clone(rollout));
            }
        }
    }
}

/// Returns `true` if an edit brings a version or starts its rollout, and changes no setting of a group.
fn starts_rollout(edit: &Edit) -> bool {
    matches!(
        edit,
        Edit::CreateVersion(_)
            | Edit::Explain(_)
            | Edit::PutGroup(PutGroup {
                start: Some(_),
                admitted_teams: None,
                selector: None,
                priority: None,
                plan_preset: None,
                plan: None,
                approval: None,
                variables: None,
                flow: None,
                volume: None,
                samples: None,
                silence_after_seconds: None,
                collector: None,
                addresses: None,
                temporary: None,
                revision_options: None,
                ..
            })
    )
}

//! Rollouts that invited clusters start in this cluster.
//!
//! An invited cluster controls the rollouts that it started until a local operator pauses them or rolls them back.

use std::sync::Arc;

use super::{Change, Edit, PutGroup};
use crate::fleet::audit::Json;
use crate::fleet::context::Context;
use crate::fleet::{Fleet, limit_reached};
use crate::ids::RolloutId;
use crate::outcome::{RegionRejection, Rejection};
use crate::records::{Grant, Invitation, Regions};

impl Fleet {
    /// Returns the name of the invited cluster that controls a rollout.
    pub fn controlling_cluster(&self, id: RolloutId) -> Option<&Arc<str>> {
        let mut invitations = self.regions.invitations.iter();
        invitations.find(|(_, invitation)| invitation.rollouts.contains(&id)).map(|(name, _)| name)
    }

    /// Checks that a change of another cluster only starts rollouts, and only touches those that the cluster controls.
    pub(super) fn check_invited(&self, change: &Change, edits: &[&Edit]) -> Result<(), Rejection> {
        let Some(name) = &change.cluster else {
            return Ok(());
        };
        let not_granted = || RegionRejection::UnknownInvitation(Arc::clone(name));
        let invitation = self.regions.invitations.get(name).filter(|it| it.grant == Grant::Rollouts);
        let invitation = invitation.filter(|_| change.now.is_none()).ok_or_else(not_granted)?;
        let mut touched = change.replaces.clone();
        for edit in edits {
            match edit {
                Edit::CreateVersion(_)
                | Edit::PutGroup(PutGroup {
                    start: Some(_),
                    selector: None,
                    priority: None,
                    pace: None,
                    plan: None,
                    variables: None,
                    telemetry: None,
                    addresses: None,
                    ..
                }) => {}
                Edit::Steer { rollout, .. } => touched.push(*rollout),
                _ => return Err(not_granted().into()),
            }
        }
        match touched.into_iter().find(|id| !invitation.rollouts.contains(id)) {
            Some(id) => Err(RegionRejection::ForeignRollout(id).into()),
            None => Ok(()),
        }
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

    /// Takes the control of a rollout away from an invited cluster. The audit record remains only if the edit that
    /// follows changes nothing.
    pub(super) fn take_over(&mut self, cx: &mut Context<'_>, id: RolloutId) {
        let mut regions = Regions::clone(&self.regions);
        if regions.invitations.values_mut().any(|invitation| invitation.rollouts.remove(&id)) {
            cx.audit("rollout.take_over", &id, Json::Null, Json::Null);
            self.regions.set(cx, regions);
        }
    }

    /// Cancels each rollout of a removed invitation, unless the rollout has already made an offer.
    pub(in crate::fleet) fn cancel_invited_rollouts(&mut self, cx: &mut Context<'_>, invitation: &Invitation) {
        for id in &invitation.rollouts {
            if let Some(rollout) = self.rollout(*id).filter(|it| it.is_active() && !it.may_have_offered()).cloned() {
                self.cancel(cx, Arc::unwrap_or_clone(rollout));
            }
        }
    }
}

//! Rollouts that invited clusters start in this cluster.
//!
//! An invited cluster controls the rollouts that it started until a local operator pauses them or rolls them back.

use std::sync::Arc;

use crate::fleet::context::Context;
use crate::fleet::{Fleet, limit_reached};
use crate::ids::RolloutId;
use crate::outcome::{RegionRejection, Rejection};
use crate::proposal::{RolloutCommand, StartRollout};
use crate::records::{Grant, Invitation, Regions, RolloutRecord};

impl Fleet {
    /// Checks that a cluster may run rollouts and that it controls `rollout`, if given. Returns its invitation.
    fn check_rollout_grant(&self, name: &Arc<str>, rollout: Option<RolloutId>) -> Result<&Invitation, RegionRejection> {
        let invitation = self.regions.invitations.get(name).filter(|invitation| invitation.grant == Grant::Rollouts);
        let invitation = invitation.ok_or_else(|| RegionRejection::UnknownInvitation(Arc::clone(name)))?;
        match rollout.filter(|id| !invitation.rollouts.contains(id)) {
            Some(id) => Err(RegionRejection::ForeignRollout(id)),
            None => Ok(invitation),
        }
    }

    pub(in crate::fleet) fn start_invited_rollout(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        start: &StartRollout,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        let mut invitation = self.check_rollout_grant(name, start.replaces)?.clone();
        invitation.rollouts.retain(|id| self.rollout_record(*id).is_some_and(|record| record.is_open()));
        if invitation.rollouts.len() >= Invitation::ROLLOUTS_MAX {
            return Err(limit_reached("open rollouts of another cluster", Invitation::ROLLOUTS_MAX));
        }
        let record = self.start_requested_rollout(cx, start)?;
        invitation.rollouts.insert(record.id);
        let mut regions = Regions::clone(&self.regions);
        regions.invitations.insert(Arc::clone(name), invitation);
        self.regions.set(cx, regions);
        Ok(record)
    }

    pub(in crate::fleet) fn steer_invited_rollout(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        id: RolloutId,
        command: RolloutCommand,
    ) -> Result<Arc<RolloutRecord>, Rejection> {
        self.check_rollout_grant(name, Some(id))?;
        self.steer_rollout(cx, id, command)
    }

    /// Cancels each rollout of a removed invitation, unless the rollout has already made an offer.
    pub(in crate::fleet) fn cancel_invited_rollouts(&mut self, cx: &mut Context<'_>, invitation: &Invitation) {
        for id in &invitation.rollouts {
            drop(self.steer_rollout(cx, *id, RolloutCommand::Cancel));
        }
    }
}

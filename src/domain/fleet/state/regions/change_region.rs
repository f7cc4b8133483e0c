//! `ChangeRegion`: invites, adds and removes other clusters, and records their keys and addresses.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::{RegionRejection, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Invitation, Region, Regions, Roster};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::{Fleet, limit_reached};

/// Changes the link to another cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRegion {
    /// The name of the other cluster.
    pub name: Arc<str>,
    /// The name that this cluster must have. If this cluster has no name yet, it adopts this one.
    pub own_name: Option<Arc<str>>,
    pub step: RegionStep,
}

/// A change to the link to one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegionStep {
    /// Creates an invitation, or replaces one that has not been accepted.
    Invite(Invitation),
    /// Accepts the invitation with this hash. Repeating it with the same keys has no further effect.
    Accept([u8; 32], Roster),
    /// Removes an invitation, and cancels its rollouts that have made no offer.
    Revoke,
    /// Adds a region whose invitation this cluster has accepted.
    Add(Region),
    /// Removes a region.
    Remove,
    /// Records the roster (node keys and addresses) that a region has reported, unless a newer roster is stored.
    UpdateRegion(Roster),
    /// Records the roster that an invited cluster has reported, unless a newer roster is stored.
    UpdateInvited(Roster),
    /// Records that an operator sends this version of a configuration, with its secrets, to a region.
    SendVersion(Arc<str>, u32),
}

impl RegionStep {
    /// Returns the roster that the step contains.
    pub fn roster(&self) -> Option<&Roster> {
        match self {
            Self::Invite(invitation) => invitation.roster.as_ref(),
            Self::Add(region) => Some(&region.roster),
            Self::Accept(_, roster) | Self::UpdateRegion(roster) | Self::UpdateInvited(roster) => Some(roster),
            Self::Revoke | Self::Remove | Self::SendVersion(..) => None,
        }
    }

    /// Returns `true` if the step updates a roster. Nodes propose such steps without an operator.
    fn is_roster_update(&self) -> bool {
        matches!(self, Self::UpdateRegion(_) | Self::UpdateInvited(_))
    }
}

impl Command for ChangeRegion {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn proposer(&self) -> ProposerKind {
        if self.step.is_roster_update() { ProposerKind::System } else { ProposerKind::Operator }
    }

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        for name in self.own_name.iter().chain([&self.name]) {
            check_length(name, Regions::NAME_BYTES_MAX, "name of a cluster")?;
        }
        if let Some(roster) = self.step.roster() {
            if !roster.is_valid() {
                return Err(Rejection::TooLarge("keys and addresses of a cluster".into()));
            }
            if roster.lineage == fleet.meta.lineage {
                return Err(RegionRejection::OwnCluster.into());
            }
        }
        let mut regions = Regions::clone(&fleet.regions);
        regions.perform(cx, &self.name, &self.step)?;
        regions.check_same_cluster(&self.name)?;
        regions.set_or_check_name(self.own_name.as_ref())?;
        if regions.added.len().max(regions.invitations.len()) > Regions::MAX {
            return Err(limit_reached("regions or invitations", Regions::MAX));
        }
        if self.step == RegionStep::Revoke
            && let Some(before) = fleet.regions.invitations.get(&self.name).cloned()
        {
            fleet.cancel_invited_rollouts(cx, &before);
            cx.audit(AuditAction::RegionRevoke, &self.name, Json::from(&before), Json::Null);
        }
        fleet.regions.set(cx, regions);
        Ok(())
    }
}

impl Fleet {
    /// Returns the name of this cluster and its regions and invitations.
    pub fn regions(&self) -> &Arc<Regions> {
        self.regions.shared()
    }

    /// Ends all invitations after a restore, because they may have been used or revoked since the backup.
    pub(in crate::state) fn end_invitations(&mut self, cx: &mut Context<'_>) {
        let mut regions = Regions::clone(&self.regions);
        for invitation in std::mem::take(&mut regions.invitations).values() {
            self.cancel_invited_rollouts(cx, invitation);
        }
        if regions.added.is_empty() {
            regions.name = None;
        }
        self.regions.set(cx, regions);
    }
}

impl Regions {
    /// Applies `step` to the region or invitation `name`. An invitation with a roster has been accepted, and cannot be
    /// replaced.
    fn perform(&mut self, cx: &mut Context<'_>, name: &Arc<str>, step: &RegionStep) -> Result<(), Rejection> {
        let no_region = || RegionRejection::UnknownRegion(Arc::clone(name));
        let no_invitation = || RegionRejection::UnknownInvitation(Arc::clone(name));
        match step {
            RegionStep::Invite(invitation) => {
                let selector = invitation.selector.as_deref().unwrap_or_default();
                check_length(selector, Invitation::SELECTOR_BYTES_MAX, "selector")?;
                let before = self.invitations.insert(Arc::clone(name), invitation.clone());
                if before.as_ref().is_some_and(|before| before.roster.is_some()) {
                    return Err(RegionRejection::NameTaken(Arc::clone(name)).into());
                }
                let before = Json::or_null(before.as_ref());
                cx.audit(AuditAction::RegionInvite, name, before, invitation.into());
            }
            RegionStep::Accept(hash, roster) => {
                let invitation = self.invitations.get_mut(name).filter(|stored| stored.hash == *hash);
                accept_invitation(cx, name, invitation.ok_or_else(no_invitation)?, roster)?;
            }
            RegionStep::Revoke => drop(self.invitations.remove(name).ok_or_else(no_invitation)?),
            RegionStep::Add(region) => {
                let mut added = self.added.iter();
                let conflict =
                    added.find(|(other, stored)| *other == name || stored.roster.lineage == region.roster.lineage);
                if let Some((taken_name, _)) = conflict {
                    return Err(RegionRejection::NameTaken(Arc::clone(taken_name)).into());
                }
                self.added.insert(Arc::clone(name), region.clone());
                cx.audit(AuditAction::RegionAdd, name, Json::Null, region.into());
            }
            RegionStep::Remove => {
                let before = self.added.remove(name).ok_or_else(no_region)?;
                cx.audit(AuditAction::RegionRemove, name, Json::from(&before), Json::Null);
            }
            RegionStep::UpdateRegion(roster) => {
                update_roster(&mut self.added.get_mut(name).ok_or_else(no_region)?.roster, roster);
            }
            RegionStep::UpdateInvited(roster) => {
                let stored = self.invitations.get_mut(name).and_then(|stored| stored.roster.as_mut());
                update_roster(stored.ok_or_else(no_invitation)?, roster);
            }
            RegionStep::SendVersion(configuration, version) => {
                self.added.get(name).ok_or_else(no_region)?;
                let sent = Json::object([("configuration", configuration.into()), ("version", (*version).into())]);
                cx.audit(AuditAction::RegionSendVersion, name, Json::Null, sent);
            }
        }
        Ok(())
    }

    /// Checks that the region and the invitation with this name refer to the same cluster.
    ///
    /// Removing one of them also ends the other, so the name must identify one cluster.
    fn check_same_cluster(&self, name: &Arc<str>) -> Result<(), RegionRejection> {
        let invitation = self.invitations.get(name);
        let invited = invitation.and_then(|invitation| invitation.roster.as_ref());
        match invited.zip(self.added.get(name)) {
            Some((invited, added)) if invited.lineage != added.roster.lineage => {
                Err(RegionRejection::NameTaken(Arc::clone(name)))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Sets the name of this cluster, or checks that it matches `wanted`. No region or invitation may have that name.
    fn set_or_check_name(&mut self, wanted: Option<&Arc<str>>) -> Result<(), RegionRejection> {
        let Some(name) = self.name.as_ref().or(wanted).cloned() else {
            return Ok(());
        };
        if let Some(wanted) = wanted.filter(|wanted| **wanted != name) {
            return Err(RegionRejection::OtherName { name, wanted: Arc::clone(wanted) });
        }
        if self.added.contains_key(&name) || self.invitations.contains_key(&name) {
            return Err(RegionRejection::SameName(name));
        }
        // The name is kept only while there is a region or an invitation.
        self.name = (!self.added.is_empty() || !self.invitations.is_empty()).then_some(name);
        Ok(())
    }
}

fn accept_invitation(
    cx: &mut Context<'_>,
    name: &str,
    invitation: &mut Invitation,
    roster: &Roster,
) -> Result<(), RegionRejection> {
    let is_expired = invitation.expires_at <= cx.deadline_time;
    match &invitation.roster {
        // The same cluster may accept again, because the first response may have been lost.
        Some(stored) if !is_expired && (stored.lineage, &stored.keys) == (roster.lineage, &roster.keys) => Ok(()),
        Some(_) => Err(RegionRejection::InvitationUsed),
        None if is_expired => Err(RegionRejection::InvitationExpired),
        None => {
            let before = Json::from(&*invitation);
            invitation.roster = Some(roster.clone());
            cx.audit(AuditAction::RegionAccept, name, before, Json::from(&*invitation));
            Ok(())
        }
    }
}

fn update_roster(stored: &mut Roster, reported: &Roster) {
    if reported.supersedes(stored) {
        stored.clone_from(reported);
    }
}

fn cluster_id(roster: &Roster) -> Json {
    Json::text(format_args!("{:032x}", roster.lineage))
}

impl From<&Invitation> for Json {
    fn from(invitation: &Invitation) -> Self {
        Self::object([
            ("cluster_id", Self::or_null(invitation.roster.as_ref().map(cluster_id))),
            ("grant", invitation.grant.as_str().into()),
            ("max_affected", Self::or_null(invitation.max_affected)),
            ("selector", Self::or_null(invitation.selector.as_ref())),
        ])
    }
}

impl From<&Region> for Json {
    fn from(region: &Region) -> Self {
        Self::object([("cluster_id", cluster_id(&region.roster)), ("grant", region.grant.as_str().into())])
    }
}

//! Changes to the links to other clusters, which are called *regions*.
//!
//! New variants must be added at the end of an enum, because proposals are stored.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{RolloutCommand, StartRollout};
use crate::ids::RolloutId;
use crate::records::{Invitation, Region, Roster};

/// See [`super::Proposal::ChangeRegion`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRegion {
    /// The name of the other cluster.
    pub name: Arc<str>,
    /// The name that this cluster must have. If this cluster has no name yet, it adopts this one.
    pub own_name: Option<Arc<str>>,
    /// The change.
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
    /// Starts a rollout for an invited cluster.
    StartRollout(Box<StartRollout>),
    /// Applies a command to a rollout that an invited cluster controls.
    SteerRollout(RolloutId, RolloutCommand),
}

impl RegionStep {
    /// Returns the roster that the step contains.
    pub fn roster(&self) -> Option<&Roster> {
        match self {
            Self::Invite(invitation) => invitation.roster.as_ref(),
            Self::Add(region) => Some(&region.roster),
            Self::Accept(_, roster) | Self::UpdateRegion(roster) | Self::UpdateInvited(roster) => {
                Some(roster)
            }
            Self::Revoke
            | Self::Remove
            | Self::SendVersion(..)
            | Self::StartRollout(_)
            | Self::SteerRollout(..) => None,
        }
    }

    /// Returns `true` if the step updates a roster. Nodes propose such steps without an operator.
    pub(super) fn is_roster_update(&self) -> bool {
        matches!(self, Self::UpdateRegion(_) | Self::UpdateInvited(_))
    }
}

//! The rejections of proposals that concern other clusters.

use std::sync::Arc;

use ampora_ids::RolloutId;
use serde::{Deserialize, Serialize};

/// Why a change to the link to another cluster was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RegionRejection {
    /// No linked cluster (*region*) has this name.
    #[error("there is no region {0}")]
    UnknownRegion(Arc<str>),
    /// The invitation does not exist.
    #[error("there is no invitation for {0}")]
    UnknownInvitation(Arc<str>),
    /// Links are one-way, from the calling cluster to the called one. This link exists already, or the name belongs to
    /// a different cluster.
    #[error("{0} is already connected: remove it first")]
    NameTaken(Arc<str>),
    /// The other cluster has the same name as this cluster.
    #[error("two clusters cannot both be named {0}")]
    SameName(Arc<str>),
    /// This cluster already has another name.
    #[error("the cluster is named {name}, not {wanted}")]
    OtherName {
        /// The name of this cluster.
        name: Arc<str>,
        /// The name in the request.
        wanted: Arc<str>,
    },
    /// The invitation was created by this cluster itself.
    #[error("the invitation is from this cluster: accept it in the invited one")]
    OwnCluster,
    /// The invitation was not accepted in time.
    #[error("the invitation has expired")]
    InvitationExpired,
    /// The invitation has already been accepted.
    #[error("the invitation has already been used")]
    InvitationUsed,
    /// The calling cluster does not control the rollout.
    #[error("rollout {0} was not started by the calling cluster, or a local operator has stopped it")]
    ForeignRollout(RolloutId),
    /// The calling cluster tried to skip a stage or a gate (an automatic check) of the rollout plan that is set on the
    /// local group.
    #[error("rollout {0} follows its group's plan, so only a local operator can skip a stage or a gate")]
    CannotOverrideGroupPlan(RolloutId),
}

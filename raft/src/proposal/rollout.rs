//! Proposals that advance a rollout.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{ConfigHash, InstanceUid, RolloutId};
use crate::records::{RolloutCounts, RolloutState};

/// See [`super::Proposal::MoveRollout`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRollout {
    /// The group.
    pub group: Arc<str>,
    /// The revision of the rollout that the proposer read. If it changed, the proposal is rejected.
    pub seen: u64,
    /// The step.
    pub to: RolloutMove,
}

/// A step of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutMove {
    /// Offers the next version to all agents below the threshold.
    Window {
        /// The threshold. It never decreases.
        threshold: u64,
        /// The number of group members below it, for display.
        size: u32,
    },
    /// Settles the next version.
    Settle,
    /// Only counts failures. If there are too many, the version is quarantined. Requires
    /// [`crate::fleet::SAFETY_LEVEL`].
    Count {
        /// Agents that stay unhealthy with the new version, at most [`crate::fleet::limits::FORGET_MAX`].
        unhealthy: Vec<InstanceUid>,
        /// The number of connected group members.
        members: u32,
    },
    /// Offers the next version to exactly these agents, at most [`crate::fleet::limits::FIRST_BATCH_MAX`]. It may be
    /// repeated until the first [`Self::Window`]. Requires [`crate::fleet::SAFETY_LEVEL`].
    FirstBatch(Vec<InstanceUid>),
}

/// See [`super::Proposal::ForgetFailures`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetFailures {
    /// The version.
    pub hash: ConfigHash,
    /// The agents, at most [`crate::fleet::limits::FORGET_MAX`].
    pub agents: Vec<InstanceUid>,
}

/// The progress of one rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutNote {
    /// The rollout.
    pub rollout: RolloutId,
    /// The state that the proposer read. If it changed, the progress is ignored.
    pub seen: RolloutState,
    /// The counters. The two counters of failures are ignored, because the entries with the failures update them.
    pub counts: RolloutCounts,
    /// The rollout has finished: a running one has succeeded, and one that is rolling back has been rolled back.
    pub is_over: bool,
}

/// An operator's action on a rollout. Variants are only appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutCommand {
    /// Makes no further offers. Only agents that were already sent the version run it.
    Pause,
    /// Continues. Failures are counted from zero.
    Resume,
    /// Returns all agents that were sent the version to the previous one.
    RollBack,
}

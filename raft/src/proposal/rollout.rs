//! Proposals that start and advance a rollout.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Assign, PutGroup, Rendered};
use crate::ids::{ConfigHash, InstanceUid, RolloutId};
use crate::records::{RolloutCounts, RolloutState, StagedPlan};

/// See [`super::Proposal::StartRollout`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRollout {
    /// The group.
    pub group: Arc<str>,
    /// The configuration.
    pub configuration: Arc<str>,
    /// The version; `None` for the newest.
    pub version: Option<u32>,
    /// The version as rendered with the group's variables.
    pub rendered: Rendered,
    /// The plan; `None` for the default plan of the group's pace.
    pub plan: Option<Arc<StagedPlan>>,
    /// Wall time at which the plan's schedule first allows offers; `None` if it allows them now.
    pub held_until_ms: Option<u64>,
    /// The open rollout that this one is allowed to replace.
    pub replaces: Option<RolloutId>,
}

impl StartRollout {
    /// The change of the group that the rollout makes.
    pub fn group_change(&self) -> PutGroup {
        PutGroup {
            name: Arc::clone(&self.group),
            revision: None,
            selector: None,
            priority: None,
            assign: Assign::Version {
                configuration: Arc::clone(&self.configuration),
                version: self.version,
            },
            pace: None,
        }
    }
}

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
    /// Offers the next version to all agents whose placement is below the threshold.
    Window {
        /// The threshold. It never decreases.
        threshold: u64,
        /// The number of group members below it, for display.
        size: u32,
    },
    /// Ends the rollout: the next version becomes the settled one, which all members should run.
    Settle,
    /// Counts failures without advancing the rollout. If there are too many, the version is quarantined. Requires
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
    /// Advances a staged plan. Requires [`crate::fleet::SAFETY_LEVEL`].
    Stage(StageMove),
    /// Stops the rollout as a gate would. Used if every reachable agent has failed, but there are too few of them to
    /// reach the limit of failures. Requires [`crate::fleet::SAFETY_LEVEL`].
    Fail,
}

/// A step of a staged plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageMove {
    /// Opens the next stage.
    Open {
        /// The threshold that covers the percentage of the stage. The group's threshold never decreases.
        threshold: u64,
        /// The number of connected agents that the stage adds.
        agents: u32,
        /// See [`crate::records::OpenedStage::named`].
        named: Vec<InstanceUid>,
    },
    /// Starts the soak time of the current stage.
    Soak,
    /// Ends the soak time. The stage closes, or waits for an operator.
    EndSoak,
    /// Stops offers until this wall time, or allows them again.
    Hold(Option<u64>),
    /// Makes the current stage wait for answers again, because some of its agents have not been sent the version.
    Reopen,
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
    /// The counters. `failed` and `unhealthy` are ignored, because the entries that report the failures update them.
    pub counts: RolloutCounts,
    /// Whether the rollout has finished. If so, a running rollout has succeeded, and a rollback is complete.
    pub is_over: bool,
    /// The progress of the opened stages, in order.
    pub stages: Vec<StageNote>,
}

/// The progress of one stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageNote {
    /// The counters; see [`RolloutNote::counts`].
    pub counts: RolloutCounts,
    /// The number of agents that count toward [`crate::records::Gate::Disconnected`].
    pub disconnected: u32,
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

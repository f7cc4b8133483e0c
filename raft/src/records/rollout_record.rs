//! The records of rollouts: each describes one change of the version that a group runs.
//!
//! [`super::Rollout`] and the group's threshold determine which agents get a version. A record affects this in two
//! ways: it lists the agents that get the version first, and its state can suspend offers.
//!
//! Records are kept when their agents and groups are removed.

use std::sync::Arc;

use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{Gate, PerGate, StagedPlan, VersionRef};
use crate::ids::{InstanceUid, RolloutId};

/// A rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRecord {
    /// The log index of the entry that started it.
    pub id: RolloutId,
    /// The group; it may have been deleted.
    pub group: Arc<str>,
    /// The previous version.
    pub from: Option<VersionRef>,
    /// The new version.
    pub to: VersionRef,
    /// How the version is rolled out.
    pub plan: RolloutPlan,
    /// The actor that started it.
    pub started_by: Arc<str>,
    /// Wall time of the start.
    pub started_at: WallTime,
    /// The state.
    pub state: RolloutState,
    /// The reason for the state, at most [`crate::fleet::limits::DETAIL_BYTES_MAX`] bytes. Empty if the state needs
    /// no explanation.
    pub reason: Arc<str>,
    /// Wall time of the last change of state.
    pub changed_at: WallTime,
    /// Fleet time of the last change of state.
    pub changed_at_fleet: FleetTime,
    /// The progress.
    pub counts: RolloutCounts,
    /// The error messages of failed agents, in the order in which they first occurred. At most
    /// [`crate::fleet::limits::FAILURE_MESSAGES_MAX`].
    pub failures: Vec<RolloutFailure>,
    /// The agents that get the version first, sorted. At most [`crate::fleet::limits::FIRST_BATCH_MAX`].
    pub first_batch: Vec<InstanceUid>,
    /// The stages of the plan that have been opened. The last one is the current stage.
    pub stages: Vec<OpenedStage>,
    /// Wall time at which the schedule allows offers again; `None` if it allows them now.
    pub held_until: Option<WallTime>,
    /// The gate that paused the rollout or rolled it back.
    pub gate: Option<Gate>,
    /// Whether this rollout replaced one that had already offered the same version.
    pub inherits_offers: bool,
}

impl RolloutRecord {
    /// The operator's plan, unless the rollout has a default plan.
    pub fn staged_plan(&self) -> Option<&StagedPlan> {
        match &self.plan {
            RolloutPlan::Staged(plan) => Some(plan),
            RolloutPlan::SlowStart | RolloutPlan::AllAtOnce => None,
        }
    }

    /// Returns `true` if the rollout has not ended.
    pub fn is_open(&self) -> bool {
        match self.state {
            RolloutState::Running | RolloutState::Paused | RolloutState::RollingBack => true,
            RolloutState::Succeeded | RolloutState::RolledBack | RolloutState::Cancelled | RolloutState::Replaced => {
                false
            }
        }
    }
}

/// How a version is rolled out. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutPlan {
    /// To ten agents first, then to more as they confirm.
    SlowStart,
    /// To all agents at once.
    AllAtOnce,
    /// In the stages that an operator planned.
    Staged(Arc<StagedPlan>),
}

/// The progress of a stage. An agent belongs to the first stage that covers it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenedStage {
    /// The state.
    pub state: StageState,
    /// The group's threshold after the stage was opened.
    pub threshold: u64,
    /// Agents above the threshold that are added by uid, so that the stage reaches its percentage. At most
    /// [`crate::fleet::limits::STAGE_NAMED_MAX`].
    pub named: Vec<InstanceUid>,
    /// Wall time at which it was opened.
    pub opened_at: WallTime,
    /// The progress of its agents.
    pub counts: RolloutCounts,
    /// The number of its agents that count toward each gate.
    pub counted: PerGate,
    /// Fleet time since which disconnected agents are counted. It is set when the stage opens or the rollout resumes.
    pub counted_since_fleet: FleetTime,
    /// Wall time since which unhealthy agents are counted. It is set when the stage or the change window opens, and
    /// when the rollout resumes.
    pub counted_since: WallTime,
    /// Whether the stage may restart its soak time for agents that were not sent the version in time.
    ///
    /// Such agents were held back by a pause or by the change window. One restart is allowed, and one more after each
    /// pause. Without this limit, a soak time longer than the change window would never end.
    pub may_reopen: bool,
    /// The failed and unhealthy agents in `counted`, each with its gate. At most
    /// [`crate::fleet::limits::FAILURES_MAX`].
    pub counted_agents: Vec<(InstanceUid, Gate)>,
}

/// The state of an opened stage. New variants must be added at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageState {
    /// Some of its agents have not answered.
    #[default]
    Running,
    /// Its agents have answered, and its soak time is passing.
    Soaking {
        /// Fleet time at which the soak time began.
        since: FleetTime,
    },
    /// It waits for an operator.
    Waiting,
    /// The next stage may open.
    Closed {
        /// Wall time at which it was closed.
        closed_at: WallTime,
    },
}

/// The state of a rollout. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutState {
    /// The version is being offered to agents, or the version has settled but failures are still being counted.
    Running,
    /// An operator or a gate paused the rollout. No further offers are made.
    Paused,
    /// Agents that were sent the version are offered the previous one.
    RollingBack,
    /// The group runs the version.
    Succeeded,
    /// The group runs the previous version again.
    RolledBack,
    /// It was withdrawn before any offer, or its group was deleted or unassigned.
    Cancelled,
    /// A later rollout replaced it.
    Replaced,
}

/// The progress of a rollout, as numbers of agents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutCounts {
    /// Agents that the rollout targets: connected members that accept configuration, and members that were sent the
    /// version.
    pub agents: u32,
    /// Agents that reported the version as applied.
    pub confirmed: u32,
    /// Agents that reported a failure.
    pub failed: u32,
    /// Agents that stayed unhealthy after they were sent the version.
    pub unhealthy: u32,
    /// Agents that were sent the version and neither confirmed nor failed in time.
    pub silent: u32,
}

/// An error message of failed agents. Messages that differ only in details are counted together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutFailure {
    /// The message of the first agent.
    pub message: Arc<str>,
    /// The number of agents with this message.
    pub agents: u32,
    /// The first agents with this message, at most [`crate::fleet::limits::FAILURE_EXAMPLES_MAX`].
    pub examples: Vec<InstanceUid>,
}

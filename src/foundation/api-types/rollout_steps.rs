//! The steps of a rollout: the stages that it has opened, what it waits for, its reverts, and its watch.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A stage that has opened, in any plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StageOpening {
    /// The number of connected agents that it added when it opened.
    pub agents: u32,
    pub choice: StageChoice,
}

named_enum! {
    /// How the agents of a stage were chosen.
    StageChoice {
        /// One agent of each kind, as far as the stage has room.
        Kinds = "kinds",
        /// Agents of the kinds that earlier stages had no room for, and others by chance.
        Sample = "sample",
        /// All agents that remain.
        Rest = "rest",
        /// By the selector or the percentage of the planned stage.
        Planned = "planned",
    }
}

/// What a rollout waits for. The durations are limits that count from the latest offer or from the start of the wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutWait {
    pub kind: WaitKind,
    /// The shortest wait, if there is one.
    pub min_seconds: Option<u64>,
    /// For `data`: the time after which a few agents without a verdict no longer hold the stage.
    pub stragglers_seconds: Option<u64>,
    /// The longest wait. Null if there is no limit.
    pub max_seconds: Option<u64>,
}

named_enum! {
    /// The subject of a wait.
    WaitKind {
        /// The planned start or the change window, until the rollout's `until`.
        Schedule = "schedule",
        /// An operator must promote the stage.
        Promotion = "promotion",
        /// Agents have yet to confirm the revision.
        Confirmations = "confirmations",
        /// The soak time of the stage.
        Soak = "soak",
        /// The own metrics of the agents have yet to show that their data arrives.
        Data = "data",
        /// Data may be lost, and the verdict is not clear yet.
        ClearVerdict = "clear_verdict",
        /// Data is lost in a way that looks like an outage.
        OutageEnd = "outage_end",
        /// The outcome of a revert or of a second try.
        Reverts = "reverts",
        /// All agents have answered, and failures still count.
        LateFailures = "late_failures",
        /// Something else, which the rollout's `reason` names.
        Obstacle = "obstacle",
    }
}

/// The agents that have gone back by themselves. Only `kept` and `exited` fall as the rollout goes on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutReverts {
    /// The agents that are kept on the old revision because they have lost data.
    pub kept: u32,
    /// The agents that have gone back after the success, because their collector kept exiting.
    pub exited: u32,
    /// The first revert of each agent.
    pub first: RevertOutcomes,
    /// The agents that got the revision a second time.
    pub offered_again: u32,
    /// The reverts after that. An agent is not reverted a third time.
    pub second: RevertOutcomes,
    /// The loss that caused the latest revert, as a clause.
    pub loss: Option<String>,
    /// The name of that agent; null if it has no name or has been forgotten.
    pub example_name: Option<Arc<str>>,
}

/// A number of reverts, and what the old revision has shown after them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RevertOutcomes {
    pub agents: u32,
    /// The loss has ended.
    pub recovered: u32,
    /// The loss has gone on, so it has another cause.
    pub persisted: u32,
    /// The agent's metrics have not told in time.
    pub unknown: u32,
}

/// The time after the success in which agents still go back by themselves. A resume or a newer revision ends it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolloutWatch {
    /// The latest end. The data of an agent is watched only until it has had an hour of traffic.
    pub until: String,
    /// Whether lost data reverts an agent. Repeated exits of its collector do so for the first hour in any case.
    pub covers_data: bool,
}

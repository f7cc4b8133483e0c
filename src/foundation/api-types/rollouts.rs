//! `/rollouts`: the changes of a group from one revision to another.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{IntoParams, PartialSchema, ToSchema};
use uuid::Uuid;

use crate::changes::{ChangeQuery, Effect};
use crate::data_gate::{DataCheck, ExpectedDrop};
use crate::groups::RevisionRef;
use crate::regions::MissingRegion;
use crate::rollout_plans::{ChangeWindow, GateAction, NewRollout, RolloutGates, StagePromotion};
use crate::rollout_steps::{RolloutReverts, RolloutWait, RolloutWatch, StageOpening};

endpoints! {
    /// List rollouts, newest first
    LIST_ROLLOUTS = GET "/api/v1/rollouts" query(RolloutListQuery) -> RolloutList;
    /// Start a rollout
    START_ROLLOUT = POST "/api/v1/rollouts" query(ChangeQuery) body(NewRollout) -> Rollout;
    /// Get a rollout
    SHOW_ROLLOUT = GET "/api/v1/rollouts/{id}" -> Rollout;
    /// Pause a rollout
    PAUSE_ROLLOUT = POST "/api/v1/rollouts/{id}/pause" -> Rollout;
    /// Pause every open rollout
    PAUSE_ALL_ROLLOUTS = POST "/api/v1/rollouts/pause" -> RolloutList;
    /// Resume a paused rollout, or end the watch after its success
    RESUME_ROLLOUT = POST "/api/v1/rollouts/{id}/resume" -> Rollout;
    /// Roll back to the previous revision
    ROLL_BACK_ROLLOUT = POST "/api/v1/rollouts/{id}/rollback" query(RolloutRollbackQuery) -> Rollout;
    /// Promote a rollout to its next stage
    PROMOTE_ROLLOUT = POST "/api/v1/rollouts/{id}/promote" query(PromoteQuery) -> Rollout;
    /// Cancel a rollout that has made no offer
    CANCEL_ROLLOUT = POST "/api/v1/rollouts/{id}/cancel" -> Rollout;
}

named_enum! {
    /// The state of a rollout. A rollout is `soaking` when every agent has answered but failures can still stop it, and
    /// `waiting` for its change window or an operator.
    RolloutState {
        /// It has not started.
        Scheduled = "scheduled",
        /// Agents are offered the revision.
        Running = "running",
        /// Every agent has answered, and failures still count.
        Soaking = "soaking",
        /// It waits for its change window or an operator.
        Waiting = "waiting",
        /// An operator or a gate stopped further offers.
        Paused = "paused",
        /// Agents are returning to the previous revision.
        RollingBack = "rolling_back",
        /// The group runs the revision. For a day, a gate can still roll it back.
        Succeeded = "succeeded",
        /// The group runs the revision, but some agents have gone back from it.
        PartlyReverted = "partly_reverted",
        /// Every connected agent runs what it ran before.
        RolledBack = "rolled_back",
        /// It was rolled back, but some agents could not return; see `counts.stranded`.
        Failed = "failed",
        /// It was withdrawn, or its group was deleted or unassigned.
        Cancelled = "cancelled",
        /// A later rollout took its place.
        Replaced = "replaced",
    }
}

/// The query of `GET /rollouts`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct RolloutListQuery {
    /// The exact name of a group.
    #[param(example = "edge")]
    pub group: Option<String>,
    /// Lists only rollouts in this state. `open` matches every unfinished rollout.
    #[param(value_type = StateFilter, inline, required = false, example = "running")]
    pub state: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// The value of the filter `state` that matches every unfinished rollout.
pub const OPEN: &str = "open";

/// Describes the values of the filter `state`.
struct StateFilter;

impl PartialSchema for StateFilter {
    fn schema() -> RefOr<Schema> {
        let names: Vec<_> = [OPEN].into_iter().chain(RolloutState::ALL.iter().map(RolloutState::as_str)).collect();
        crate::named_enum::schema("A state, or `open`.", &names)
    }
}

impl ToSchema for StateFilter {}

/// The query of `POST /rollouts/{id}/rollback`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct RolloutRollbackQuery {
    /// Reports the effect without changing anything.
    pub dry_run: Option<bool>,
}

/// The query of `POST /rollouts/{id}/promote`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct PromoteQuery {
    /// The zero-based index of the stage to end, or -1 to start a scheduled rollout.
    /// If another stage is current, nothing changes.
    #[param(minimum = -1, maximum = 127)]
    pub stage_index: Option<i8>,
}

/// A page of rollouts, the newest first.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RolloutList {
    pub applied_index: u64,
    pub r#continue: Option<String>,
    pub items: Vec<Rollout>,
    /// Only with the query parameter `region`: the regions whose data is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// The change of a group from one revision to another.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Rollout {
    /// The last applied Raft log index. Omitted from list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub applied_index: Option<u64>,
    /// The comment on the change that made the revision. Omitted if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub comment: Option<Arc<str>>,
    pub counts: RolloutCounts,
    /// The verdict of the data gate. Null in a group without flow, before the first offer, and once the reverts for a
    /// loss that it found after the success have ended.
    pub data: Option<DataCheck>,
    /// The data that the change is meant to drop.
    pub expected_drop: Option<ExpectedDrop>,
    /// The effect of the change. Present only in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub effect: Option<Effect>,
    /// Null while the rollout is open, also when a gate rolls it back after its success.
    pub ended_at: Option<String>,
    /// The errors that agents reported, and the losses for which agents were reverted, most frequent first.
    pub failures: Vec<RolloutFailure>,
    /// The group's previous revision.
    pub from: Option<RevisionRef>,
    /// The name of the group, which may have been deleted since.
    pub group: Arc<str>,
    #[schema(example = "1042")]
    pub id: String,
    pub plan: RolloutPlan,
    /// The reason for the current state, if any.
    pub reason: Option<String>,
    /// The cause of the pause. Null in every other state.
    pub pause_cause: Option<PauseCause>,
    /// Whether it cannot go on until any agent that can run the revision connects. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_agent: bool,
    /// What it waits for. Omitted between stages, and unless it is scheduled, running, soaking or waiting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waits_for: Option<RolloutWait>,
    /// The stages that have opened, also those of `slow-start`. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub opened_stages: Vec<StageOpening>,
    /// Omitted if no agent has been reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reverts: Option<RolloutReverts>,
    /// Present while the rollout is watched after its success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub watch: Option<RolloutWatch>,
    /// Planned stages; there are none in `slow-start` and `all-at-once`.
    pub stages: Vec<RolloutStage>,
    /// The zero-based index of the stage that opened last.
    pub stage_index: Option<usize>,
    pub gates: Option<RolloutGates>,
    /// Null without planned stages, unless the rollout is one-way. It is then `pause`, whatever the plan says.
    pub on_gate: Option<GateAction>,
    /// Why lost data does not roll the group back: the change is declared one-way, a policy refuses the earlier files,
    /// or the revision has succeeded with a new mask. Omitted otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub one_way_reason: Option<String>,
    /// The gate that paused the rollout or rolled it back.
    pub gate: Option<Gate>,
    pub window: Option<ChangeWindow>,
    /// The planned start.
    pub start_at: Option<String>,
    pub started_at: String,
    /// The name of the token that started the rollout.
    pub started_by: Arc<str>,
    pub state: RolloutState,
    pub to: RevisionRef,
    /// The secrets that get a new value. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renewed_secrets: Vec<Arc<str>>,
    /// The teams that do not get the revision, while the group's other teams do. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_teams: Vec<StoppedTeam>,
    /// The time at which a scheduled rollout starts, the change window opens, or soaking ends.
    pub until: Option<String>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

named_enum! {
    /// `slow-start` begins with an agent of each kind, and goes on to a tenth, half and all of the group. `all-at-once`
    /// reaches all agents immediately. `staged` follows `stages`.
    RolloutPlan {
        SlowStart = "slow-start",
        AllAtOnce = "all-at-once",
        Staged = "staged",
    }
}

named_enum! {
    /// The cause of a pause.
    PauseCause {
        /// An operator has paused the rollout.
        Operator = "operator",
        /// The gate in `gate` has paused it.
        Gate = "gate",
        /// The cluster was restored from a backup.
        Restore = "restore",
        /// Only agents with a stuck queue remain. A resume restarts them, which may discard that data.
        StuckQueues = "stuck_queues",
    }
}

named_enum! {
    /// A limit on the agents that fail in one way, or the data gate.
    Gate {
        Failed = "failed",
        Unhealthy = "unhealthy",
        Disconnected = "disconnected",
        Data = "data",
    }
}

/// Agent counts of a rollout. `agents` is the total. An agent that is in none of the other counts has not yet received
/// the revision, or has not yet responded.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RolloutCounts {
    /// All targeted agents. A member of the group counts if it accepts remote configuration, unless it is disconnected
    /// and was never sent the revision.
    pub agents: u32,
    /// Agents that confirmed the revision.
    pub up_to_date: u32,
    /// Agents that reported a failure, or were reverted because they lost data.
    pub failed: u32,
    /// Agents that were sent the revision but did not report a result in time.
    pub silent: u32,
    /// Agents that keep the revision after a rollback, because they have no rollback target or it did not work.
    pub stranded: u32,
    /// Agents that stayed unhealthy after they were sent the revision.
    pub unhealthy: u32,
}

/// A team for which a rollout was stopped. A retry of the group offers it the revision again.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StoppedTeam {
    /// The gate that stopped the team. Null if the team was stopped only because it held up the other teams.
    pub gate: Option<Gate>,
    pub reason: String,
    /// Whether its agents were rolled back. Otherwise those that have the revision keep it.
    pub returned: bool,
    /// Null for the agents without a team.
    pub team: Option<Arc<str>>,
}

/// An error that agents reported, or their loss of data. Numbers, addresses and identifiers in it may vary by agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RolloutFailure {
    pub agents: u32,
    /// Up to three of the agents.
    #[schema(value_type = Vec<String>)]
    pub examples: Vec<Uuid>,
    /// The name of the first example; null if that agent has no name or has been forgotten.
    pub example_name: Option<Arc<str>>,
    pub message: String,
}

/// A stage and its progress. The counts are defined as in `RolloutCounts`, but include only the agents that this stage
/// adds to the earlier stages.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RolloutStage {
    pub promotion: StagePromotion,
    pub name: Option<Arc<str>>,
    pub percent: Option<u32>,
    pub selector: Option<Arc<str>>,
    pub soak_seconds: u32,
    pub state: StageState,
    pub opened_at: Option<String>,
    pub closed_at: Option<String>,
    /// The end of the soak time.
    pub until: Option<String>,
    pub agents: u32,
    pub up_to_date: u32,
    pub failed: u32,
    pub unhealthy: u32,
    pub silent: u32,
    pub gates: Option<StageGates>,
}

/// The gates of an opened stage. Their counts include the agents of earlier stages.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StageGates {
    pub disconnected: GateValue,
    pub failed: GateValue,
    pub unhealthy: GateValue,
}

/// A gate stops the rollout when its count of agents reaches the limit.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GateValue {
    pub count: u32,
    pub limit: u32,
}

named_enum! {
    /// The state of a stage. A stage is `waiting` for an operator, and `stopped` if the rollout ended in it.
    StageState {
        Pending = "pending",
        Running = "running",
        Soaking = "soaking",
        Waiting = "waiting",
        Succeeded = "succeeded",
        Stopped = "stopped",
    }
}

/// A rollout as it would be if all its stages opened now.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RolloutPreview {
    pub dry_run: bool,
    pub effect: Effect,
    pub from: Option<RevisionRef>,
    pub group: Arc<str>,
    pub stages: Vec<StagePreview>,
    /// The time at which the first stage would open; null if it would open immediately.
    pub starts_at: Option<String>,
    pub to: RevisionRef,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// A stage, and the agents that it adds to the earlier ones.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StagePreview {
    pub promotion: StagePromotion,
    pub name: Option<Arc<str>>,
    pub percent: Option<u32>,
    pub selector: Option<Arc<str>>,
    pub soak_seconds: u32,
    /// The number of connected agents.
    pub agents: usize,
    /// The number of disconnected agents.
    pub disconnected: usize,
    /// The first ten of `uids`, with their names.
    pub examples: Vec<StageExample>,
    /// Up to 1000 agents, connected ones first.
    #[schema(value_type = Vec<String>)]
    pub uids: Vec<Uuid>,
}

/// An agent of a stage.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StageExample {
    pub name: Arc<str>,
    #[schema(value_type = String)]
    pub uid: Uuid,
}

//! Rollouts: each record holds the whole state of one change of what a group runs.
//!
//! Records are kept when their agents and groups are removed.
//!
//! The terms *settled*, *census*, *sign*, *control* and *placement* are defined in `docs/internals/vocabulary.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::{InstanceUid, RevisionSpecId, RolloutId, TraceContext};
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{
    Admission, AgentRecord, Attempt, DataCheck, ErrorClass, ExpectedDrop, Gate, GateAction, Gates, PerGate,
    RefusedTarget, RevertSummary, RevisionSpecRef, Stage, StagedPlan,
};

/// One group's move to a revision: its plan, its state and its progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The id, which is higher than that of every earlier rollout.
    pub id: RolloutId,
    /// The first rollout in a chain of rollouts of this revision, each of which replaced the one before; `id` if this
    /// rollout continues none. Agents that any rollout of the chain has reached keep the revision.
    pub continues: RolloutId,
    /// The latest rollout of that chain. It is set only in the chain's first rollout.
    pub continued_by: Option<RolloutId>,
    /// The group; it may have been deleted.
    pub group: Arc<str>,
    /// The group's settled (fully rolled out) revision at the start.
    pub from: Option<RevisionSpecRef>,
    /// The new revision. It equals `from` if the rollout is only for agents that an edit moved into the group.
    pub to: RevisionSpecRef,
    /// How the revision is rolled out.
    pub plan: RolloutPlan,
    /// The rollout from which the plan was taken over.
    pub plan_of: Option<RolloutId>,
    /// The data that the change is meant to drop.
    pub expected_drop: ExpectedDrop,
    /// Whether an operator started it by rolling its group back to an earlier revision.
    pub is_group_rollback: bool,
    /// Which members got the settled revision without a rollout when this rollout started. A rollback restores it.
    pub admission: Admission,
    /// The revisions to which its agents would return, at most [`crate::state::limits::ROLLBACK_TARGETS_MAX`].
    pub rollback_targets: Vec<RevisionSpecId>,
    /// The actor that started it.
    pub started_by: Arc<str>,
    /// The invited cluster that started the rollout; `None` for a local one.
    pub cluster: Option<Arc<str>>,
    /// Wall time of the start.
    pub started_at: WallTime,
    pub state: RolloutState,
    /// The reason for the state, at most [`crate::state::limits::DETAIL_BYTES_MAX`] bytes; may be empty.
    pub reason: Arc<str>,
    /// The gate that paused the rollout or rolled it back.
    pub gate: Option<Gate>,
    /// Wall time of the last change of state.
    pub changed_at: WallTime,
    /// Fleet time of the last change of state.
    pub changed_at_fleet: FleetTime,
    /// The Raft log index of the last change other than of `progress`, `failures_seen` and `rollback_targets`.
    pub resource_version: u64,
    /// The number of agent failures so far. A step that advances the rollout is ignored if the planner saw another
    /// number.
    pub failures_seen: u32,
    /// Fleet time of the start or of the last resume. The gates ignore earlier failures.
    pub counted_since: FleetTime,
    /// The data loss that is accepted. While this is set and the rollout runs, agents get the revision even if the
    /// restart discards a stuck exporter queue.
    pub accepted_loss: Option<AcceptedLoss>,
    /// Fleet time at which offers last began or continued. Agents have the confirmation timeout to answer.
    pub offering_since: FleetTime,
    /// Wall time at which the schedule allows offers again; `None` if it allows them now. A rollout with a schedule is
    /// held until the planner has evaluated it.
    pub held_until: Option<WallTime>,
    /// The opened stages. The last one is the current stage.
    pub stages: Vec<OpenedStage>,
    /// The index of the current stage; -1 before the first. An operator names it in `promote`.
    pub current_stage: i8,
    /// Fleet time at which the revision became the group's settled one. A rollback clears it.
    pub settled_at: Option<FleetTime>,
    /// The latest count of the rollout's agents by state.
    pub progress: Progress,
    /// The span of the request that started the rollout, if it was traced. The spans of offers are its children.
    pub trace: Option<TraceContext>,
    /// The teams that do not get `to`, or an earlier revision that the group still has. The group's latest rollout
    /// decides, even after its end. At most [`crate::state::limits::STOPPED_TEAMS_MAX`] for each of three revisions.
    pub stopped_teams: Vec<StoppedTeam>,
    /// The cause of the pause; `None` in every other state.
    pub pause_cause: Option<PauseCause>,
    /// The agents that export their own metrics often, in addition to those that the first stage names. Sorted, at most
    /// [`crate::state::limits::FREQUENT_REPORTERS_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub frequent_reporters: Vec<InstanceUid>,
    /// The teams in which it is open whether the revision has made an agent lose data. Their members that do not have it
    /// yet, such as new pods, get the previous one. At most [`crate::state::limits::STOPPED_TEAMS_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub withheld_from: Vec<Option<Arc<str>>>,
    /// Whether an operator has declared that no gate may return agents from the revision.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_declared_one_way: bool,
    /// The revisions to which no gate may return agents, at most [`crate::state::limits::ROLLBACK_TARGETS_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused_targets: Vec<RefusedTarget>,
    /// Fleet time at which an operator accepted the revision after the success. That ends the watch, and gives the
    /// revision to the agents that were reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_at: Option<FleetTime>,
    /// Fleet time of the start.
    #[serde(default, skip_serializing_if = "FleetTime::is_zero")]
    pub started_at_fleet: FleetTime,
    /// Whether it has replaced an unfinished upgrade. `from` may then name a collector that no host runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continues_upgrade: bool,
}

/// The cause of a pause. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PauseCause {
    /// An operator has paused the rollout.
    Operator,
    /// A gate has paused it, which [`Rollout::gate`] names.
    Gate,
    /// The cluster was restored from a backup.
    Restore,
    /// Only agents with a stuck queue remain, and a resume restarts them.
    StuckQueues,
}

/// A team whose agents are no longer offered a revision, in a group with agents of several teams.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoppedTeam {
    /// The team; `None` for the agents without a team.
    pub team: Option<Arc<str>>,
    pub spec: RevisionSpecId,
    /// The gate that stopped the team; `None` if the team was stopped only because it held up the other teams.
    pub gate: Option<Gate>,
    /// The evidence against the revision as text, at most [`crate::state::limits::STOP_REASON_BYTES_MAX`] bytes. Empty
    /// if `spec` is not the rollout's new revision.
    pub reason: Arc<str>,
    /// Whether the team's agents are rolled back. Otherwise the agents that already have the revision keep it.
    pub is_returned: bool,
    /// Fleet time at which the planner decided to stop the team.
    pub at: FleetTime,
    /// The revision that the team runs instead, which its new members get too. It is set when the stop is applied, not
    /// by the planner.
    pub kept: Option<RevisionSpecId>,
}

impl StoppedTeam {
    /// Says in one line what has happened to the team, and why.
    pub fn sentence(&self) -> String {
        let agents = self.team.as_ref().map_or_else(|| "without a team".to_owned(), |team| format!("of team {team}"));
        let fate = if self.is_returned { "were rolled back" } else { "get no further offers" };
        format!("the agents {agents} {fate} ({})", self.reason.trim_end_matches('.'))
    }
}

/// The loss of data with which a rollout may continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AcceptedLoss {
    /// Only the loss of the stuck exporter queues that restarts discard.
    StuckQueues,
    /// Also the loss that the data gate has found. The gate then ignores agents that got their offer before `at`.
    FoundByGate {
        /// Fleet time at which an operator resumed the rollout.
        at: FleetTime,
    },
}

impl Rollout {
    /// Returns the teams that do not get the new revision.
    pub fn teams_left_out(&self) -> impl Iterator<Item = &StoppedTeam> {
        self.stopped_teams.iter().filter(|stop| stop.spec == self.to.id)
    }

    /// Returns `true` if the agents of a team have gone back from the new revision.
    pub fn has_returned_team(&self) -> bool {
        self.teams_left_out().any(|team| team.is_returned)
    }

    /// Returns the fleet time until which the rollout usually waits for late failures, once its revision has settled.
    pub fn late_failures_until(&self, rules: RolloutRules) -> Option<FleetTime> {
        Some(self.settled_at? + rules.confirm_timeout_ms)
    }

    /// Returns the record that withholds a revision from a team, if there is one.
    pub fn stop_of(&self, team: Option<&Arc<str>>, spec: RevisionSpecId) -> Option<&StoppedTeam> {
        self.stopped_teams.iter().find(|stop| stop.spec == spec && stop.team.as_ref() == team)
    }

    /// Returns the secrets that both revisions use, with different values.
    pub fn renewed_secrets(&self) -> BTreeSet<&Arc<str>> {
        let earlier = |name: &str| self.from.as_ref()?.secret(name);
        let renewed = self.to.secrets().filter(|(name, value)| earlier(name).is_some_and(|old| Some(old) != *value));
        renewed.map(|(name, _)| name).collect()
    }

    /// The operator's plan, unless the rollout has a default plan.
    pub fn staged_plan(&self) -> Option<&StagedPlan> {
        match &self.plan {
            RolloutPlan::Staged(plan) => Some(plan),
            RolloutPlan::SlowStart | RolloutPlan::AllAtOnce => None,
        }
    }

    /// The stage with this index in the operator's plan.
    pub fn planned_stage(&self, index: usize) -> Option<&Stage> {
        self.staged_plan()?.stages.get(index)
    }

    /// The limits of the gates.
    pub fn gates(&self) -> Gates {
        self.staged_plan().map(|plan| plan.gates).unwrap_or_default()
    }

    /// The action when a gate reaches its limit.
    pub fn on_gate(&self) -> GateAction {
        if self.is_one_way() {
            return GateAction::Pause;
        }
        self.staged_plan().map(|plan| plan.on_gate).unwrap_or_default()
    }

    /// Returns `true` if the rollout has not ended.
    pub fn is_open(&self) -> bool {
        self.is_active() || self.is_rolling_back()
    }

    /// Returns `true` if a rollback has begun and has not ended.
    pub fn is_rolling_back(&self) -> bool {
        self.state == RolloutState::RollingBack
    }

    /// Returns `true` if the rollout is open and not rolling back.
    pub fn is_active(&self) -> bool {
        matches!(self.state, RolloutState::Running | RolloutState::Paused)
    }

    /// Returns `true` if the rollout is active and its revision has not settled.
    pub fn is_under_way(&self) -> bool {
        self.is_active() && self.settled_at.is_none()
    }

    /// Returns `true` if agents that it has reached must give the revision up.
    pub fn is_withdrawn(&self) -> bool {
        !self.is_active() && self.settled_at.is_none()
    }

    /// Returns `true` if a newer change has replaced the rollout before its revision settled.
    pub fn is_replaced_early(&self) -> bool {
        self.state == RolloutState::Replaced && self.is_withdrawn()
    }

    /// Returns `true` if neither a pause nor the schedule stops offers.
    pub fn may_offer(&self) -> bool {
        self.state == RolloutState::Running && self.held_until.is_none()
    }

    /// Returns `true` if no operator has accepted that restarts discard stuck queues.
    pub fn spares_queues(&self) -> bool {
        !self.is_group_rollback && (self.accepted_loss.is_none() || self.state == RolloutState::Paused)
    }

    /// Returns the fleet time at which an operator resumed it although the data gate had found a loss.
    pub fn loss_accepted_at(&self) -> Option<FleetTime> {
        match self.accepted_loss? {
            AcceptedLoss::StuckQueues => None,
            AcceptedLoss::FoundByGate { at } => Some(at),
        }
    }

    /// Returns `true` if no stage is in progress, so that the next one may open.
    pub fn is_between_stages(&self) -> bool {
        self.stages.last().is_none_or(|stage| matches!(stage.state, StageState::Closed { .. }))
    }

    /// Returns `true` if an agent first connected after the rollout had started.
    pub fn predates(&self, agent: &AgentRecord) -> bool {
        self.started_at_fleet < agent.arrived_at()
    }

    /// Returns `true` if the attempt counts as an offer of this rollout. That includes offers of the rollouts that this
    /// one continues, unless they failed: those agents are tried again.
    pub fn has_made(&self, attempt: &Attempt) -> bool {
        attempt.rollout.is_some_and(|id| {
            let is_inherited = (self.continues..self.id).contains(&id) && attempt.failure.is_none();
            attempt.spec == self.to.id && (id == self.id || is_inherited)
        })
    }
}

/// How a revision is rolled out. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutPlan {
    /// In computed stages: an agent of each kind, then a tenth, half and all of the group.
    SlowStart,
    /// Without stages: the revision settles at once.
    AllAtOnce,
    /// In the stages that an operator planned.
    Staged(Arc<StagedPlan>),
}

/// A stage that has been opened. An agent belongs to the first stage that covers it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenedStage {
    pub state: StageState,
    /// A stage without a selector covers the agents whose placement (a hash of agent and revision) is below this value.
    pub threshold: u64,
    /// Further agents that it covers, sorted. At most [`crate::state::limits::STAGE_NAMED_MAX`].
    pub named: Vec<InstanceUid>,
    /// The number of connected agents that it added when it opened.
    pub size: u32,
    /// Wall time at which it was opened.
    pub opened_at: WallTime,
    /// The soak time that passed before the current state, in milliseconds.
    pub soaked_ms: u64,
    /// Fleet time at which it was opened.
    #[serde(default, skip_serializing_if = "FleetTime::is_zero")]
    pub opened_at_fleet: FleetTime,
}

/// The state of an opened stage. New variants must be added at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageState {
    /// Its agents have not answered, or none of them works.
    #[default]
    Running,
    /// Its soak time is passing.
    Soaking {
        /// Fleet time at which the soak time began or continued.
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
    /// The revision is being offered to agents, or it has settled and the gates still watch it.
    Running,
    /// An operator, a gate or a restore paused the rollout. No further offers are made.
    Paused,
    /// Agents that were sent the revision are offered their rollback target.
    RollingBack,
    /// The group runs the revision.
    Succeeded,
    /// Every connected agent has been restored.
    RolledBack,
    /// It was withdrawn before any offer, or its group was deleted or unassigned after the revision had settled.
    Cancelled,
    /// A later rollout replaced it.
    Replaced,
    /// It was rolled back, but some agents could not return.
    Failed,
}

/// The planner's count of a rollout's agents by state (the *census*). It is stored so that all nodes show the same
/// numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// All agents.
    pub counts: RolloutCounts,
    /// The agents that each opened stage adds.
    pub stages: Vec<StageProgress>,
    /// The errors of failed agents, the most frequent first. At most [`crate::state::limits::FAILURE_MESSAGES_MAX`].
    pub failures: Vec<RolloutFailure>,
    /// The reason why the rollout cannot continue by itself at present.
    pub obstacle: Option<Obstacle>,
    /// Whether the revision changes nothing for any connected member, so that no agent has tried it.
    pub is_untried: bool,
    /// The verdict of the data gate; `None` if it has judged no agent.
    pub data: Option<Arc<DataCheck>>,
    #[serde(default, skip_serializing_if = "RevertSummary::is_empty")]
    pub reverts: RevertSummary,
    /// The members that do not have the new collector. They are counted once the revision has settled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_behind: Option<Box<LeftBehind>>,
}

/// The members of a group that an upgrade has not given its collector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftBehind {
    pub agents: u32,
    /// The first few of them.
    pub examples: Vec<InstanceUid>,
}

/// The progress of one stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageProgress {
    pub counts: RolloutCounts,
    /// The number of agents that count toward each gate, in this stage and the earlier ones.
    pub counted: PerGate,
    /// The limit of each gate.
    pub limits: PerGate,
}

/// The progress of a rollout, as numbers of agents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutCounts {
    /// Connected members that can run the revision, and agents that were sent it and have not left cleanly.
    pub agents: u32,
    /// Agents that run the revision.
    pub confirmed: u32,
    /// Agents that reported a failure.
    pub failed: u32,
    /// Agents that were unhealthy for too long or too often.
    pub unhealthy: u32,
    /// Agents that were sent the revision and neither confirmed nor failed in time.
    pub silent: u32,
    /// Agents that keep the revision after a rollback.
    pub stranded: u32,
}

impl RolloutCounts {
    /// The number of agents that failed or were unhealthy.
    pub fn failed_or_unhealthy(self) -> u32 {
        self.failed.saturating_add(self.unhealthy)
    }
}

/// The reason why a rollout cannot continue by itself. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// No agent of the stage is connected.
    NoAgent,
    /// No agent of the stage has confirmed the revision and is healthy.
    NoWorkingAgent,
    /// The working agents do not outnumber those that failed, are unhealthy, stale or lost.
    Outnumbered,
    /// A gate reaches its limit if the agents that are unhealthy or lost stay so.
    GateAtRisk,
    /// The data gate has no verdict yet.
    NoVerdict,
    /// The data gate has found that the revision may lose data.
    DataInDoubt,
    /// The data gate has no evidence, and the plan requires some.
    NoData,
    /// The revision cannot be rendered for the connected agents of the stage.
    CannotRender,
    /// Agents of the new revision are unhealthy in a way that may be an outage.
    Outage,
    /// Agents on the new revision disconnect more often than those on the previous one, but that may be chance.
    Departures,
    /// The collectors of a bridge are being updated.
    Updating,
    /// The agents are too short-lived to confirm any revision, so stages pass by time alone. This obstacle stays set
    /// after the rollout has succeeded.
    NoConfirmation,
    /// Agents are downloading the collector.
    Downloading,
    /// The agents that are next, or more than a tenth of all agents that need the new collector, have failed to store
    /// it.
    DownloadFailed,
    /// The revision has a new collector, but no working agent runs that collector yet.
    CollectorUntried,
    /// Agents that lost data were reverted, and it is not yet known whether the revision was the cause.
    Reverted,
}

/// An error message of failed agents. Messages that differ only in details are counted together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutFailure {
    /// The message of the first agent; empty in the last item, which counts all messages beyond the limit.
    pub message: Arc<str>,
    /// The number of agents with this message.
    pub agents: u32,
    /// The first agents with this message, at most [`crate::state::limits::FAILURE_EXAMPLES_MAX`].
    pub examples: Vec<InstanceUid>,
    /// The classification of `message`.
    pub error_class: ErrorClass,
}

/// The settings that decide when a rollout fails and how long it waits for an agent. They apply to the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRules {
    /// The lowest limit of a gate (`rollout.block_after_failures`).
    pub block_after_failures: u32,
    /// How long an agent may take to confirm a revision (`rollout.confirm_timeout_seconds`). The gates watch a revision
    /// for the same time after it has settled.
    pub confirm_timeout_ms: u64,
}

impl RolloutRules {
    /// How long the pods of an operator bridge must be ready before the bridge counts as working. A bridge reports its
    /// pods every 30 s.
    pub fn ready_ms(self) -> u64 {
        self.confirm_timeout_ms.min(40_000)
    }

    /// How long an agent may be unhealthy or lost before it counts toward a gate: 30 s, or a shorter timeout.
    pub fn unhealthy_limit_ms(self) -> u64 {
        self.confirm_timeout_ms.min(30_000)
    }

    /// How long the data of the first stage of slow start is judged at least: a minute, or a shorter timeout. Frequent
    /// metrics clear an agent sooner than a collector that runs out of memory fails.
    pub fn first_stage_min_ms(self) -> u64 {
        self.confirm_timeout_ms.min(60_000)
    }
}

impl Default for RolloutRules {
    fn default() -> Self {
        Self { block_after_failures: 3, confirm_timeout_ms: 60_000 }
    }
}

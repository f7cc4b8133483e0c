//! The API representation of rollouts.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{Gate, RolloutFailure, RolloutPlan, RolloutRecord, RolloutState, StageState};
use ampora_rollouts::phase;
use ampora_view::redact;
use serde::Serialize;
use utoipa::ToSchema;

use super::plan::{OnGate, RolloutGates, RolloutWindow};
use super::stages::{self, RolloutStage};
use crate::http::backend::Now;
use crate::resources::groups::GroupVersion;

/// A rollout stores a limited number of distinct error messages. All other failures are listed under this text.
const OTHER_MESSAGES: &str = "other messages";

/// A page of rollouts, the newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RolloutList {
    pub(super) applied_index: u64,
    pub(super) r#continue: Option<String>,
    pub(super) items: Vec<RolloutBody>,
}

/// The change of a group from one version to another.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Rollout)]
pub(crate) struct RolloutBody {
    /// The last applied log index. Omitted from list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) applied_index: Option<u64>,
    counts: RolloutCountsBody,
    ended_at: Option<String>,
    /// The errors that agents reported, most frequent first.
    failures: Vec<RolloutFailureBody>,
    /// The group's previous version.
    from: Option<GroupVersion>,
    /// The name of the group, which may have been deleted since.
    group: Arc<str>,
    #[schema(example = "1042")]
    pub(super) id: String,
    /// `slow-start` begins with ten agents and doubles that number as they confirm. `all-at-once` reaches all
    /// agents immediately. `staged` follows `stages`.
    plan: &'static str,
    /// The reason for the current state, if any.
    reason: Option<String>,
    /// Planned stages; there are none in `slow-start` and `all-at-once`.
    stages: Vec<RolloutStage>,
    /// The index of the stage that opened last.
    stage: Option<usize>,
    gates: Option<RolloutGates>,
    on_gate: Option<OnGate>,
    /// The gate that paused the rollout or rolled it back: `failed`, `unhealthy` or `disconnected`.
    gate: Option<&'static str>,
    window: Option<RolloutWindow>,
    /// The planned start.
    start_at: Option<String>,
    started_at: String,
    /// The name of the token that started the rollout.
    started_by: Arc<str>,
    /// `scheduled`, `running`, `soaking` (every agent has answered, but failures can still stop the rollout), `waiting`
    /// (for the change window or an operator), `paused`, `rolling_back`, `succeeded`, `rolled_back`, `cancelled` or
    /// `replaced`.
    state: &'static str,
    to: GroupVersion,
    /// The time at which a scheduled rollout starts, the change window opens, or soaking ends.
    until: Option<String>,
}

/// Agent counts of a rollout. `agents` is the total. An agent that is in none of the other counts has not yet received
/// the version, or has not yet responded.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RolloutCounts)]
struct RolloutCountsBody {
    /// All targeted agents. A member of the group counts if it accepts remote configuration, unless it is disconnected
    /// and was never sent the version.
    agents: u32,
    /// Agents that confirmed the version.
    confirmed: u32,
    /// Agents that reported a failure.
    failed: u32,
    /// Agents that were sent the version but did not report a result in time.
    silent: u32,
    /// Agents that stayed unhealthy after they were sent the version.
    unhealthy: u32,
}

/// An error that agents reported. Numbers, addresses and identifiers in it may vary by agent.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RolloutFailure)]
struct RolloutFailureBody {
    agents: u32,
    /// Up to three of the agents.
    #[schema(value_type = Vec<String>)]
    examples: Vec<InstanceUid>,
    message: String,
}

impl RolloutBody {
    pub(crate) fn of(fleet: &Fleet, record: &RolloutRecord, now: Now) -> RolloutBody {
        let counts = record.counts;
        let (reason, until_ms) = explain_state(fleet, record, now);
        let plan = record.staged_plan();
        let mut failures: Vec<_> = record.failures.iter().collect();
        failures.sort_by_key(|failure| std::cmp::Reverse(failure.agents));
        RolloutBody {
            applied_index: None,
            counts: RolloutCountsBody {
                agents: counts.agents,
                confirmed: counts.confirmed,
                failed: counts.failed,
                silent: counts.silent,
                unhealthy: counts.unhealthy,
            },
            ended_at: (!record.is_open()).then(|| rfc3339(record.changed_ms)),
            failures: failures.into_iter().map(RolloutFailureBody::of).collect(),
            from: record.from.as_ref().map(GroupVersion::of),
            group: Arc::clone(&record.group),
            id: record.id.to_string(),
            plan: match record.plan {
                RolloutPlan::SlowStart => "slow-start",
                RolloutPlan::AllAtOnce => "all-at-once",
                RolloutPlan::Staged(_) => "staged",
            },
            reason: Some(reason).filter(|reason| !reason.is_empty()),
            stages: stages::of(record, fleet.rollout_rules(), future_wall_ms(phase::soaks_until_ms(record), now)),
            stage: record.stages.len().checked_sub(1),
            gates: plan.map(|plan| RolloutGates::of(plan.gates)),
            on_gate: plan.map(|plan| OnGate::of(plan.on_gate)),
            gate: record.gate.map(Gate::as_str),
            window: plan.and_then(|plan| plan.window.as_ref()).map(RolloutWindow::of),
            start_at: plan.and_then(|plan| plan.start_ms).map(rfc3339),
            started_at: rfc3339(record.started_ms),
            started_by: Arc::clone(&record.started_by),
            state: phase::state(fleet, record),
            to: GroupVersion::of(&record.to),
            until: until_ms.map(rfc3339),
        }
    }
}

impl RolloutFailureBody {
    fn of(failure: &RolloutFailure) -> RolloutFailureBody {
        let message = match &*failure.message {
            "" => OTHER_MESSAGES,
            message => message,
        };
        RolloutFailureBody {
            agents: failure.agents,
            examples: failure.examples.clone(),
            message: redact::text(message).into_owned(),
        }
    }
}

/// Converts a time on the cluster's replicated clock to wall time. Returns `None` if the time has passed.
fn future_wall_ms(fleet_ms: Option<u64>, now: Now) -> Option<u64> {
    Some(now.wall_ms.saturating_add(fleet_ms?.checked_sub(now.fleet_ms)?))
}

/// Returns the reason for the state of a rollout, and the wall time at which that state ends. An empty reason means
/// that there is none.
fn explain_state(fleet: &Fleet, record: &RolloutRecord, now: Now) -> (String, Option<u64>) {
    if record.state != RolloutState::Running {
        let reason = redact::text(&record.reason);
        if record.state == RolloutState::RolledBack && record.from.is_none() {
            let confirmed_count = record.counts.confirmed;
            return (
                format!(
                    "{reason}; there is no earlier version, so agents keep this one ({confirmed_count} confirmed it)"
                ),
                None,
            );
        }
        return (reason.into_owned(), None);
    }
    let current_stage = record.stages.last().map(|stage| (stage.state, stage.counts));
    let (reason, until_ms) = match (current_stage, record.held_until_ms) {
        (Some((StageState::Waiting, _)), _) => ("the stage waits for an operator to advance", None),
        (Some(_), Some(until_ms)) => ("the change window is closed", Some(until_ms)),
        (None, Some(until_ms)) => ("", Some(until_ms)),
        (Some((StageState::Running, counts)), None) if counts.agents == 0 => {
            ("no agent of the stage is connected", None)
        }
        (_, None) => {
            let until_ms = phase::soaks_until_ms(record).or_else(|| phase::watched_until_ms(fleet, record));
            ("", future_wall_ms(until_ms, now))
        }
    };
    (reason.to_owned(), until_ms)
}

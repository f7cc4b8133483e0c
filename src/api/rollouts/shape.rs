//! A rollout as REST shows it.

use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{
    RolloutCounts, RolloutFailure, RolloutPlan, RolloutRecord, RolloutState,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::backend::Now;
use crate::api::groups::VersionShown;
use crate::view::redact;
use crate::view::timestamp::rfc3339;

/// Every state that a rollout can be shown in.
pub(super) const STATES: [&str; 10] = [
    "scheduled",
    "running",
    "soaking",
    "waiting",
    "paused",
    "rolling_back",
    "succeeded",
    "rolled_back",
    "cancelled",
    "replaced",
];

/// In place of the text where failed agents said more than a rollout keeps.
const OTHER_MESSAGES: &str = "other messages";

/// A page of rollouts, the newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RolloutList {
    pub(super) applied_index: u64,
    pub(super) r#continue: Option<String>,
    pub(super) items: Vec<RolloutShown>,
}

/// One change of what a group runs.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Rollout)]
pub(crate) struct RolloutShown {
    /// In answers about one rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) applied_index: Option<u64>,
    counts: CountsShown,
    ended_at: Option<String>,
    /// What failed agents said, the most frequent first.
    failures: Vec<FailureShown>,
    /// What the group ran before.
    from: Option<VersionShown>,
    /// The name of a group; it may be gone.
    group: Arc<str>,
    #[schema(example = "1042")]
    id: String,
    /// `slow-start`: from ten agents on, doubling as they confirm. `all-at-once`: every agent.
    plan: &'static str,
    /// Why it is in this state, where the state does not say it all.
    reason: Option<String>,
    /// Planned stages; there are none in `slow-start` and `all-at-once`.
    #[schema(value_type = Vec<Object>)]
    stages: [(); 0],
    started_at: String,
    /// The name of a token.
    started_by: Arc<str>,
    /// `running`, `soaking` (every agent has answered, and failures still count), `paused`, `rolling_back`, `succeeded`,
    /// `rolled_back`, `cancelled` or `replaced`.
    pub(super) state: &'static str,
    to: VersionShown,
    /// Until when failures with a version that has settled count.
    until: Option<String>,
}

/// Agents of a rollout. Those that are in none of the other numbers have not got the version yet, or have not answered.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RolloutCounts)]
struct CountsShown {
    /// All that the rollout is for: members of the group that accept configuration and are connected, or were sent the
    /// version.
    agents: u32,
    /// Run the version by their own word.
    confirmed: u32,
    /// Reported that it failed.
    failed: u32,
    /// Were sent it and neither confirmed nor failed in time.
    silent: u32,
    /// Stayed unhealthy after they were sent it.
    unhealthy: u32,
}

/// A message of failed agents; numbers, addresses and identifiers in it may differ from agent to agent.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RolloutFailure)]
struct FailureShown {
    agents: u32,
    /// At most three of them.
    #[schema(value_type = Vec<String>)]
    examples: Vec<InstanceUid>,
    message: String,
}

impl RolloutShown {
    pub(super) fn of(fleet: &Fleet, record: &RolloutRecord, now: Now) -> RolloutShown {
        let counts = record.counts;
        let until_ms = until_ms(fleet, record, now);
        let mut failures: Vec<_> = record.failures.iter().collect();
        failures.sort_by_key(|failure| std::cmp::Reverse(failure.agents));
        let reason = redact::text(&record.reason).into_owned();
        RolloutShown {
            applied_index: None,
            counts: CountsShown {
                agents: counts.agents,
                confirmed: counts.confirmed,
                failed: counts.failed,
                silent: counts.silent,
                unhealthy: counts.unhealthy,
            },
            ended_at: (!record.is_open()).then(|| rfc3339(record.changed_ms)),
            failures: failures.into_iter().map(FailureShown::of).collect(),
            from: record.from.as_ref().map(VersionShown::of),
            group: Arc::clone(&record.group),
            id: record.id.to_string(),
            plan: match record.plan {
                RolloutPlan::SlowStart => "slow-start",
                RolloutPlan::AllAtOnce => "all-at-once",
            },
            reason: Some(reason).filter(|reason| !reason.is_empty()),
            stages: [],
            started_at: rfc3339(record.started_ms),
            started_by: Arc::clone(&record.started_by),
            state: state(record.state, until_ms.is_some() && has_answered(counts)),
            to: VersionShown::of(&record.to),
            until: until_ms.map(rfc3339),
        }
    }
}

impl FailureShown {
    fn of(failure: &RolloutFailure) -> FailureShown {
        let message = match &*failure.message {
            "" => OTHER_MESSAGES,
            message => message,
        };
        FailureShown {
            agents: failure.agents,
            examples: failure.examples.clone(),
            message: redact::text(message).into_owned(),
        }
    }
}

/// Whether every agent has said how it went.
fn has_answered(counts: RolloutCounts) -> bool {
    let RolloutCounts {
        agents,
        confirmed,
        failed,
        unhealthy,
        silent,
    } = counts;
    let answered = [confirmed, failed, unhealthy, silent].map(u64::from);
    confirmed > 0 && answered.iter().sum::<u64>() >= u64::from(agents)
}

/// Wall time until which failures with a version count that has settled.
fn until_ms(fleet: &Fleet, record: &RolloutRecord, now: Now) -> Option<u64> {
    if record.state != RolloutState::Running {
        return None;
    }
    let rollout = fleet.rollout(&record.group)?;
    let trial = rollout.trial.as_ref()?;
    let settled_ms = trial
        .settled_at_ms
        .filter(|_| trial.hash == record.to.hash)?;
    let ends_ms = settled_ms.saturating_add(fleet.rollout_rules().confirm_timeout_ms);
    let left_ms = ends_ms.checked_sub(now.fleet_ms)?;
    Some(now.wall_ms.saturating_add(left_ms))
}

fn state(state: RolloutState, is_soaking: bool) -> &'static str {
    match state {
        RolloutState::Running if is_soaking => "soaking",
        RolloutState::Running => "running",
        RolloutState::Paused => "paused",
        RolloutState::RollingBack => "rolling_back",
        RolloutState::Succeeded => "succeeded",
        RolloutState::RolledBack => "rolled_back",
        RolloutState::Cancelled => "cancelled",
        RolloutState::Replaced => "replaced",
    }
}

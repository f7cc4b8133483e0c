//! The API representation of rollouts.

use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{
    RolloutCounts, RolloutFailure, RolloutPlan, RolloutRecord, RolloutState,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::backend::Now;
use crate::api::groups::GroupVersion;
use crate::view::redact;
use crate::view::timestamp::rfc3339;

/// The API names of all rollout states.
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

/// The label for failures beyond the number of distinct messages that a rollout stores.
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
    id: String,
    /// `slow-start` begins with ten agents and doubles as they confirm. `all-at-once` reaches all
    /// agents immediately.
    plan: &'static str,
    /// The reason for the current state, if any.
    reason: Option<String>,
    /// Planned stages; there are none in `slow-start` and `all-at-once`.
    #[schema(value_type = Vec<Object>)]
    stages: [(); 0],
    started_at: String,
    /// The name of the token that started the rollout.
    started_by: Arc<str>,
    /// `running`, `soaking` (every agent has answered, and failures still count), `paused`, `rolling_back`, `succeeded`,
    /// `rolled_back`, `cancelled` or `replaced`.
    pub(super) state: &'static str,
    to: GroupVersion,
    /// The time until which failures of the settled version still count.
    until: Option<String>,
}

/// Agent counts of a rollout. Agents that appear only in `agents` have not received the version or
/// not responded yet.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RolloutCounts)]
struct RolloutCountsBody {
    /// All targeted agents: members that accept remote configuration and are connected or were sent
    /// the version.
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
        let until_ms = until_ms(fleet, record, now);
        let mut failures: Vec<_> = record.failures.iter().collect();
        failures.sort_by_key(|failure| std::cmp::Reverse(failure.agents));
        let reason = redact::text(&record.reason).into_owned();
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
            },
            reason: Some(reason).filter(|reason| !reason.is_empty()),
            stages: [],
            started_at: rfc3339(record.started_ms),
            started_by: Arc::clone(&record.started_by),
            state: state(record.state, until_ms.is_some() && has_answered(counts)),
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

/// Returns whether every agent has a result and at least one has confirmed.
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

/// Returns the wall time until which failures of a settled version still count.
fn until_ms(fleet: &Fleet, record: &RolloutRecord, now: Now) -> Option<u64> {
    if record.state != RolloutState::Running {
        return None;
    }
    let rollout = fleet.rollout(&record.group)?;
    let candidate = rollout.candidate.as_ref()?;
    let settled_ms = candidate
        .settled_at_ms
        .filter(|_| candidate.hash == record.to.hash)?;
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

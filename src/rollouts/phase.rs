//! Derives the state of a rollout that is displayed to operators.

use ampora_raft::fleet::Fleet;
use ampora_raft::records::{RolloutCounts, RolloutRecord, RolloutState, StageState};
use ampora_rest::rollouts::RolloutState as Phase;
use ampora_time::FleetTime;

/// Returns the state of a rollout in the REST API and in metrics.
pub fn state(fleet: &Fleet, record: &RolloutRecord) -> Phase {
    match record.state {
        RolloutState::Running => running_state(fleet, record),
        RolloutState::Paused => Phase::Paused,
        RolloutState::RollingBack => Phase::RollingBack,
        RolloutState::Succeeded => Phase::Succeeded,
        RolloutState::RolledBack => Phase::RolledBack,
        RolloutState::Cancelled => Phase::Cancelled,
        RolloutState::Replaced => Phase::Replaced,
    }
}

fn running_state(fleet: &Fleet, record: &RolloutRecord) -> Phase {
    let stage_state = record.stages.last().map(|stage| stage.state);
    match (stage_state, record.held_until) {
        (None, Some(_)) => Phase::Scheduled,
        (Some(StageState::Waiting), _) | (Some(_), Some(_)) => Phase::Waiting,
        (Some(StageState::Soaking { .. }), None) => Phase::Soaking,
        // The version has settled, but late failures are still counted.
        _ if watched_until(fleet, record).is_some() && have_all_answered(record.counts) => Phase::Soaking,
        _ => Phase::Running,
    }
}

/// Returns whether every agent has a result and at least one has confirmed.
fn have_all_answered(counts: RolloutCounts) -> bool {
    let answered = [counts.confirmed, counts.failed, counts.unhealthy, counts.silent].map(u64::from);
    counts.confirmed > 0 && answered.iter().sum::<u64>() >= u64::from(counts.agents)
}

/// Returns the fleet time until which failures still count against a version that is fully rolled out (settled).
pub fn watched_until(fleet: &Fleet, record: &RolloutRecord) -> Option<FleetTime> {
    let candidate = fleet.rollout(&record.group)?.candidate.as_ref()?;
    let settled_at = candidate.settled_at.filter(|_| candidate.hash == record.to.hash)?;
    Some(settled_at + fleet.rollout_rules().confirm_timeout_ms)
}

/// The pause after a complete batch, and the shortest soak time. It leaves time to notice agents that fail right
/// after they have applied the version.
pub const PAUSE_MS: u64 = 2_000;

/// Returns the fleet time at which the soak time (observation period) of the current stage ends.
pub fn soaks_until(record: &RolloutRecord) -> Option<FleetTime> {
    let (opened_stage, planned_stage) = record.stages.iter().zip(&record.staged_plan()?.stages).next_back()?;
    let StageState::Soaking { since } = opened_stage.state else {
        return None;
    };
    let soak_ms = u64::from(planned_stage.soak_seconds) * 1_000;
    Some(since + PAUSE_MS.max(soak_ms))
}

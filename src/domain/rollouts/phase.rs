//! Derives the state of a rollout that is displayed to operators, and the times at which it changes.

use ampora_api_types::rollouts::RolloutState as Phase;
use ampora_fleet::records::{Rollout, RolloutCounts, RolloutState, StageState};
use ampora_time::FleetTime;

/// The shortest soak time, which is also that of every stage of slow start. It leaves time to notice agents that fail
/// right after they have applied the revision.
pub const SOAK_MIN_MS: u64 = 2_000;

/// Returns the state of a rollout in the REST API and in metrics.
pub fn state(rollout: &Rollout) -> Phase {
    match rollout.state {
        RolloutState::Running => running_state(rollout),
        RolloutState::Paused => Phase::Paused,
        RolloutState::RollingBack => Phase::RollingBack,
        RolloutState::Succeeded if have_agents_gone_back(rollout) => Phase::PartlyReverted,
        RolloutState::Succeeded => Phase::Succeeded,
        RolloutState::RolledBack => Phase::RolledBack,
        RolloutState::Cancelled => Phase::Cancelled,
        RolloutState::Replaced => Phase::Replaced,
        RolloutState::Failed => Phase::Failed,
    }
}

/// Returns `true` if single agents, or those of a whole team, have gone back from the revision.
fn have_agents_gone_back(rollout: &Rollout) -> bool {
    rollout.progress.reverts.gone_back() > 0 || rollout.has_returned_team()
}

fn running_state(rollout: &Rollout) -> Phase {
    if rollout.settled_at.is_some() {
        // The revision has settled, but late failures are still counted.
        return if have_all_answered(rollout.progress.counts) { Phase::Soaking } else { Phase::Running };
    }
    let is_held = rollout.held_until.is_some();
    let Some(stage) = rollout.stages.last() else {
        return if is_held { Phase::Scheduled } else { Phase::Running };
    };
    if is_held || stage.state == StageState::Waiting {
        Phase::Waiting
    } else if matches!(stage.state, StageState::Soaking { .. }) && rollout.staged_plan().is_some() {
        Phase::Soaking
    } else {
        Phase::Running
    }
}

/// Returns whether every agent has a result and at least one has confirmed.
fn have_all_answered(counts: RolloutCounts) -> bool {
    let answered = [counts.confirmed, counts.failed, counts.unhealthy, counts.silent].map(u64::from);
    counts.confirmed > 0 && answered.iter().sum::<u64>() >= u64::from(counts.agents)
}

/// Returns the fleet time at which the soak time of the current stage ends, if its clock is running.
pub fn soaks_until(rollout: &Rollout) -> Option<FleetTime> {
    let (index, stage) = rollout.stages.iter().enumerate().next_back()?;
    let StageState::Soaking { since } = stage.state else {
        return None;
    };
    let planned_ms = rollout.planned_stage(index).map_or(0, |planned| u64::from(planned.soak_seconds) * 1_000);
    Some(since + SOAK_MIN_MS.max(planned_ms).saturating_sub(stage.soaked_ms))
}

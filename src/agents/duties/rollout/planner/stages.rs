//! Plans the next step of a rollout whose batches (stages) were defined by an operator.
//!
//! After its agents have answered, a stage is observed for its soak time. Gates are limits on failed, unhealthy or
//! disconnected agents that pause the rollout or roll it back.

use ampora_raft::fleet::GateReading;
use ampora_raft::proposal::{RolloutMove, StageMove};
use ampora_raft::records::{Gate, Rollout, RolloutRules, RolloutState, StageState, StagedPlan};
use ampora_rollouts::coverage::tighten;
use ampora_rollouts::phase::soaks_until;
use ampora_rollouts::schedule::Schedule;
use ampora_time::{FleetTime, WallTime};

use super::super::stage_census::StageCensus;
use super::{Decision, wait};

/// The longest wait before the schedule is checked again, because the wall clock may be adjusted in the meantime.
const SCHEDULE_CHECK_MS: u64 = 10_000;

/// The input of the planner for a staged rollout that has not settled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StagedInput<'a> {
    pub(crate) record: &'a Rollout,
    pub(crate) plan: &'a StagedPlan,
    pub(crate) census: &'a StageCensus,
    pub(crate) rules: RolloutRules,
    /// Fleet time at which the current stage began to make offers or this duty started, whichever is later.
    pub(crate) since: FleetTime,
    /// Fleet time.
    pub(crate) now: FleetTime,
    pub(crate) wall_time: WallTime,
    /// Wall time at which offers last started or resumed.
    pub(crate) offering_since: WallTime,
}

/// Decides the next step.
///
/// The schedule is also evaluated while the rollout is paused. Otherwise, resuming outside the change window (the hours
/// in which offers are allowed) would offer the version to agents.
pub(crate) fn plan(input: &StagedInput<'_>) -> Decision {
    let schedule = Schedule::of(input.plan, input.wall_time);
    if schedule.held_until() != input.record.held_until {
        return step(StageMove::Hold(schedule.held_until()));
    }
    let remaining_ms = schedule.next_change().map(|next_change| next_change.ms_since(input.wall_time));
    let schedule_check_at = remaining_ms.map(|remaining_ms| input.now + remaining_ms.min(SCHEDULE_CHECK_MS));
    match plan_stage(input) {
        Decision::Wait { until, .. } => wait(until.into_iter().chain(schedule_check_at).min(), false),
        due @ Decision::Move(_) => due,
    }
}

fn plan_stage(input: &StagedInput<'_>) -> Decision {
    let record = input.record;
    if must_reopen(input) {
        return step(StageMove::Reopen);
    }
    if record.state == RolloutState::Paused {
        return wait(None, false);
    }
    let deadline = input.since + input.rules.confirm_timeout_ms;
    let may_offer = record.held_until.is_none();
    match record.stages.last().map(|stage| stage.state) {
        // Before the next stage opens, wait for agents that were held back by a pause or the change window.
        Some(StageState::Closed { closed_at }) if may_offer && closed_at < input.offering_since => {
            wait_for_gates(input, deadline).unwrap_or_else(|| plan_next_stage(input))
        }
        None | Some(StageState::Closed { .. }) if may_offer => plan_next_stage(input),
        Some(StageState::Running) if may_offer => plan_running_stage(input, deadline),
        Some(StageState::Soaking { .. }) => match soaks_until(record) {
            Some(until) if input.now < until => wait(Some(until), false),
            _ => wait_for_gates(input, deadline).unwrap_or(step(StageMove::EndSoak)),
        },
        _ => wait(None, false),
    }
}

/// Returns whether the current stage must run again. This is the case if its soak time has begun, but a pause or the
/// change window still keeps some of its agents from receiving the version.
fn must_reopen(input: &StagedInput<'_>) -> bool {
    let record = input.record;
    let is_stopped = record.state == RolloutState::Paused || record.held_until.is_some();
    let current = record.stages.last().zip(input.census.stages.last());
    is_stopped
        && current.is_some_and(|(stage, observed)| {
            stage.may_reopen && stage.state != StageState::Running && observed.unsent > 0
        })
}

/// Returns a decision to wait if the gates cannot be evaluated yet, because results are missing.
///
/// Results are missing for agents that have just been offered the version, are moving to another node, or are about
/// to count as unhealthy or disconnected.
fn wait_for_gates(input: &StagedInput<'_>, deadline: FleetTime) -> Option<Decision> {
    let mut stages = input.census.stages.iter();
    if input.now < deadline && stages.any(|stage| stage.displaced > 0 || stage.outstanding > 0) {
        return Some(wait(Some(deadline), false));
    }
    may_exceed_gate(input).then(|| wait(None, false))
}

/// Plans to open the next stage, or to settle the version if no stage is left.
fn plan_next_stage(input: &StagedInput<'_>) -> Decision {
    let index = input.record.stages.len();
    let Some(stage) = input.plan.stages.get(index) else {
        return Decision::Move(RolloutMove::Settle);
    };
    // Wait for members: a percentage stage opened in an empty group would not cover agents that arrive later.
    if input.census.coverage.is_empty() {
        return wait(None, false);
    }
    let (threshold, mut added) = input.census.coverage.clone().open(index, stage);
    let connected = added.iter().filter(|agent| agent.is_connected).count();
    let (threshold, named) = stage.percent().map(|percent| tighten(percent, threshold, &mut added)).unwrap_or_default();
    step(StageMove::Open { named, threshold, agents: u32::try_from(connected).unwrap_or(u32::MAX) })
}

/// Waits for the results of the current stage, then plans the start of its soak time.
fn plan_running_stage(input: &StagedInput<'_>, deadline: FleetTime) -> Decision {
    let Some((current, earlier)) = input.census.stages.split_last() else {
        return wait(None, false);
    };
    if current.outstanding > 0 && input.now <= deadline {
        return wait(Some(deadline + 1), false);
    }
    // Earlier stages may have covered all agents, or left only disconnected ones for the last stage.
    let is_last = earlier.len() + 1 == input.plan.stages.len();
    let is_empty = current.members == 0 || is_last && current.tally.agents == 0;
    if current.running > 0 || is_empty && earlier.iter().any(|stage| stage.running > 0) {
        step(StageMove::Soak)
    } else {
        wait(None, false)
    }
}

/// Returns whether a gate will reach its limit if the agents that are unhealthy or disconnected now stay so.
fn may_exceed_gate(input: &StagedInput<'_>) -> bool {
    let (mut stages, mut at_risk) = (input.record.stages.clone(), 0);
    for (stage, observed) in stages.iter_mut().zip(&input.census.stages) {
        stage.counted.unhealthy += observed.newly_unhealthy;
        stage.counted.disconnected = observed.lost;
        at_risk += observed.newly_unhealthy + observed.lost;
    }
    let is_exceeded = |gate| GateReading::of(gate, input.plan.gates, &stages, input.rules).is_exceeded();
    at_risk > 0 && (is_exceeded(Gate::Unhealthy) || is_exceeded(Gate::Disconnected))
}

fn step(step: StageMove) -> Decision {
    Decision::Move(RolloutMove::Stage(step))
}

#[cfg(test)]
mod tests;

//! The API representation of the stages of a rollout.

use ampora_api_types::rollouts::{self as rest, GateValue, RolloutStage, StageGates};
use ampora_changes::rollouts::preview::{selector_text, stage_promotion};
use ampora_fleet::records::{Gate, Rollout, StageProgress, StageState};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;

/// Returns all planned stages. `soaks_until` is the wall time at which the current stage's soak time ends.
pub(super) fn of(record: &Rollout, soaks_until: Option<WallTime>) -> Vec<RolloutStage> {
    let Some(plan) = record.staged_plan() else {
        return Vec::new();
    };
    let has_stopped = !record.is_active();
    let stages = plan.stages.iter().enumerate().map(|(index, stage)| {
        let opened = record.stages.get(index);
        let (state, closed_at, until) = match opened.map(|opened| opened.state) {
            None => (rest::StageState::Pending, None, None),
            Some(StageState::Closed { closed_at }) => (rest::StageState::Succeeded, Some(closed_at), None),
            Some(_) if has_stopped => (rest::StageState::Stopped, Some(record.changed_at), None),
            Some(StageState::Running) => (rest::StageState::Running, None, None),
            Some(StageState::Soaking { .. }) => (rest::StageState::Soaking, None, soaks_until),
            Some(StageState::Waiting) => (rest::StageState::Waiting, None, None),
        };
        let progress = record.progress.stages.get(index);
        let counts = progress.map(|progress| progress.counts).unwrap_or_default();
        RolloutStage {
            promotion: stage_promotion(stage),
            name: stage.name.clone(),
            percent: stage.percent(),
            selector: selector_text(stage),
            soak_seconds: stage.soak_seconds,
            state,
            opened_at: opened.map(|opened| rfc3339(opened.opened_at)),
            closed_at: closed_at.map(rfc3339),
            until: until.map(rfc3339),
            agents: counts.agents,
            up_to_date: counts.confirmed,
            failed: counts.failed,
            unhealthy: counts.unhealthy,
            silent: counts.silent,
            gates: if opened.is_some() { progress.map(stage_gates) } else { None },
        }
    });
    stages.collect()
}

fn stage_gates(progress: &StageProgress) -> StageGates {
    let gate_value = |gate| GateValue { count: progress.counted.get(gate), limit: progress.limits.get(gate) };
    StageGates {
        disconnected: gate_value(Gate::Disconnected),
        failed: gate_value(Gate::Failed),
        unhealthy: gate_value(Gate::Unhealthy),
    }
}

//! The API representation of the stages of a rollout.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::fleet::GateReading;
use ampora_raft::records::{Gate, Gates, OpenedStage, RolloutRecord, RolloutRules, RolloutState, StageState};
use serde::Serialize;
use utoipa::ToSchema;

use super::plan::{StageAdvance, selector_text};

/// A stage and its progress. The counts are defined as in `RolloutCounts`, but include only the agents that this stage
/// adds to the earlier stages.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RolloutStage {
    advance: StageAdvance,
    name: Option<Arc<str>>,
    percent: Option<u32>,
    selector: Option<Arc<str>>,
    soak_seconds: u32,
    /// `pending`, `running`, `soaking`, `waiting` (for an operator), `succeeded`, or `stopped` if the
    /// rollout ended in this stage.
    state: &'static str,
    opened_at: Option<String>,
    closed_at: Option<String>,
    /// The end of the soak time.
    until: Option<String>,
    agents: u32,
    confirmed: u32,
    failed: u32,
    unhealthy: u32,
    silent: u32,
    gates: Option<StageGates>,
}

/// The gates of an opened stage. Their counts include the agents of earlier stages.
#[derive(Debug, Serialize, ToSchema)]
struct StageGates {
    disconnected: GateValue,
    failed: GateValue,
    unhealthy: GateValue,
}

/// A gate stops the rollout when its count of agents reaches the limit.
#[derive(Debug, Serialize, ToSchema)]
struct GateValue {
    count: u32,
    limit: u32,
}

impl StageGates {
    fn of(gates: Gates, stages: &[OpenedStage], rules: RolloutRules) -> Self {
        let gate_value = |gate| {
            let GateReading { count, limit } = GateReading::of(gate, gates, stages, rules);
            GateValue { count, limit }
        };
        Self {
            disconnected: gate_value(Gate::Disconnected),
            failed: gate_value(Gate::Failed),
            unhealthy: gate_value(Gate::Unhealthy),
        }
    }
}

/// Returns all planned stages. `soaks_until_ms` is the wall time at which the current stage's soak time ends.
pub(super) fn of(record: &RolloutRecord, rules: RolloutRules, soaks_until_ms: Option<u64>) -> Vec<RolloutStage> {
    let Some(plan) = record.staged_plan() else {
        return Vec::new();
    };
    let has_stopped = !matches!(record.state, RolloutState::Running | RolloutState::Paused);
    let stages = plan.stages.iter().enumerate().map(|(index, stage)| {
        let opened = record.stages.get(index);
        let (state, closed_ms, until_ms) = match opened.map(|opened| opened.state) {
            None => ("pending", None, None),
            Some(StageState::Closed { closed_ms }) => ("succeeded", Some(closed_ms), None),
            Some(_) if has_stopped => ("stopped", Some(record.changed_ms), None),
            Some(StageState::Running) => ("running", None, None),
            Some(StageState::Soaking { .. }) => ("soaking", None, soaks_until_ms),
            Some(StageState::Waiting) => ("waiting", None, None),
        };
        let counts = opened.map(|opened| opened.counts).unwrap_or_default();
        RolloutStage {
            advance: StageAdvance::of(stage),
            name: stage.name.clone(),
            percent: stage.percent(),
            selector: selector_text(stage),
            soak_seconds: stage.soak_seconds,
            state,
            opened_at: opened.map(|opened| rfc3339(opened.opened_ms)),
            closed_at: closed_ms.map(rfc3339),
            until: until_ms.map(rfc3339),
            agents: counts.agents,
            confirmed: counts.confirmed,
            failed: counts.failed,
            unhealthy: counts.unhealthy,
            silent: counts.silent,
            gates: record.stages.get(..=index).map(|stages| StageGates::of(plan.gates, stages, rules)),
        }
    });
    stages.collect()
}

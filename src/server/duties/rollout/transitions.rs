//! Updates the metrics for rollout state changes and for gates (failure limits) that were reached.
//!
//! Only the node that runs the rollout task updates them, so that the sum over all nodes includes each event once.

use std::collections::BTreeMap;

use ampora_api_types::rollouts::RolloutState;
use ampora_base::observability::names;
use ampora_fleet::records::{Gate, Rollout};
use ampora_fleet::state::Fleet;
use ampora_ids::RolloutId;
use ampora_rollouts::phase;
use metrics::counter;

/// The rollouts as they were last observed.
#[derive(Debug)]
pub(super) struct Transitions {
    /// The state of each open rollout, and the gate that it has reached, if any.
    open: BTreeMap<RolloutId, (RolloutState, Option<Gate>)>,
    newest: Option<RolloutId>,
}

impl Transitions {
    pub(super) fn new(fleet: &Fleet) -> Self {
        let observe = |open: &Rollout| (open.id, (phase::state(open), open.gate));
        Self {
            open: fleet.open_rollouts().map(|open| observe(open)).collect(),
            newest: fleet.rollouts(None).next().map(|record| record.id),
        }
    }

    /// Adds the changes since the last observation to the metrics.
    pub(super) fn update_metrics(&mut self, fleet: &Fleet) {
        let mut before = std::mem::replace(self, Self::new(fleet));
        // Only a rollout that had succeeded can open again, when a gate rolls it back during its watch.
        for id in self.open.keys().filter(|id| Some(**id) <= before.newest) {
            before.open.entry(*id).or_insert((RolloutState::Succeeded, None));
        }
        let started = fleet.rollouts(None).take_while(|record| Some(record.id) > before.newest);
        let previously_open = before.open.keys().filter_map(|id| fleet.rollout(*id));
        for record in started.chain(previously_open) {
            let (from, previous_gate) =
                before.open.get(&record.id).map_or(("none", None), |(state, gate)| (state.as_str(), *gate));
            let to = phase::state(record);
            if from != to.as_str() {
                counter!(names::ROLLOUT_TRANSITIONS, "from" => from.to_owned(), "to" => to.to_string()).increment(1);
            }
            if let Some(gate) = record.gate.filter(|gate| Some(*gate) != previous_gate) {
                counter!(names::ROLLOUT_GATE_FIRED, "gate" => gate.as_str()).increment(1);
            }
        }
    }
}

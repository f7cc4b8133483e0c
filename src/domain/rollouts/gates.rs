//! Computes the counts and the limits of the gates `failed`, `unhealthy` and `disconnected` from a census.
//!
//! Each of these gates is a limit on the number of agents that have one kind of problem.

use ampora_comparison::Answer;
use ampora_fleet::records::{Gate, PerGate, RolloutRules};
use ampora_fleet::state::limits::FAILURES_MAX;

use crate::census::Census;
use crate::departures::DepartureVerdict;
use crate::status::AgentStatus::{Failed, Lost, Missing, Suspect, Unhealthy};
use crate::status::StatusCounts;

/// The lowest limit of the gate `disconnected`, because one replaced pod says nothing about a revision.
const DISCONNECTED_LIMIT_MIN: u32 = 2;

/// The counts and the limits of the gates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GateCounts {
    pub(crate) counted: PerGate,
    /// The limits, each at least 1.
    pub(crate) limits: PerGate,
    /// The limits without the rule for small stages.
    pub(crate) usual_limits: PerGate,
}

/// The problems that the gates count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Problems {
    /// Those that have lasted long enough to stop a rollout.
    Confirmed,
    /// Also those that will be confirmed unless they end. They keep a stage from passing.
    ConfirmedOrSuspected,
}

impl GateCounts {
    /// Counts the agents of the first `stage_count` stages. If those are all opened stages, the agents that got the
    /// revision outside a stage are counted too.
    pub(crate) fn of(
        census: &Census,
        departures: &DepartureVerdict,
        rules: RolloutRules,
        stage_count: usize,
        problems: Problems,
    ) -> Self {
        let gates = census.rollout.gates();
        let stages = &census.stages[..stage_count];
        let agents = if stage_count == census.stages.len() { census.reached() } else { StatusCounts::total(stages) };
        let counter = Counter::new(census, departures, problems);
        let counted = PerGate::from_fn(|gate| counter.count(&agents, gate) + census.votes_for(gate));
        let usual_limits = PerGate::from_fn(|gate| usual_limit(&agents, gates.percent.get(gate), rules));
        let small_stage =
            stages.last().filter(|stage| stage.present() + stage[Lost].saturating_sub(1) < gates.min_agents);
        let small_stage_limit_min = if census.tolerates_one_failure(stage_count) { 2 } else { 1 };
        let limits = PerGate::from_fn(|gate| {
            let mut limit = usual_limits.get(gate);
            // In a stage with few agents, the first of them that counts toward a gate reaches the limit.
            if let Some(stage) = small_stage {
                let outside_stage = counted.get(gate) - counter.count(stage, gate);
                limit = limit.min(small_stage_limit_min.max(outside_stage + 1));
            }
            if gate == Gate::Disconnected { limit.max(DISCONNECTED_LIMIT_MIN) } else { limit }
        });
        Self { counted, limits, usual_limits }
    }

    /// Returns the gate `failed` or `unhealthy` if it has reached its own limit, or if both together have reached the
    /// highest of the usual limits.
    pub(crate) fn exceeded(self) -> Option<Gate> {
        let alone = [Gate::Failed, Gate::Unhealthy].into_iter().find(|gate| self.has_reached(*gate));
        let PerGate { failed, unhealthy, disconnected } = self.usual_limits;
        let is_reached_together =
            self.counted.failed + self.counted.unhealthy >= failed.max(unhealthy).max(disconnected);
        alone.or_else(|| is_reached_together.then(|| self.prevailing()))
    }

    /// Returns `true` if a gate has reached its own limit.
    pub(crate) fn has_reached(self, gate: Gate) -> bool {
        self.counted.get(gate) >= self.limits.get(gate)
    }

    /// Returns the gate `failed` or `unhealthy`, whichever counts more agents.
    pub(crate) fn prevailing(self) -> Gate {
        if self.counted.unhealthy > self.counted.failed { Gate::Unhealthy } else { Gate::Failed }
    }
}

/// Returns a percentage of the agents, but at least the lowest limit of the cluster.
fn usual_limit(agents: &StatusCounts, percent: u32, rules: RolloutRules) -> u32 {
    let share = (u64::from(agents.present() + agents[Lost]) * u64::from(percent)).div_ceil(100);
    let limit = share.max(rules.block_after_failures.into()).clamp(1, FAILURES_MAX as u64);
    u32::try_from(limit).unwrap_or(u32::MAX)
}

/// Decides which agents count toward each gate.
#[derive(Clone, Copy)]
struct Counter {
    includes_suspected: bool,
    includes_disconnected: bool,
}

impl Counter {
    fn new(census: &Census, departures: &DepartureVerdict, problems: Problems) -> Self {
        let rollout = &census.rollout;
        let includes_suspected = problems == Problems::ConfirmedOrSuspected;
        let are_departures_ordinary =
            if includes_suspected { departures.are_ordinary } else { departures.answer == Answer::Same };
        // Once every agent has the revision, a pause protects no other agent. Only an operator's plan asks for it then.
        let may_pause = rollout.settled_at.is_none() || rollout.staged_plan().is_some();
        Self { includes_suspected, includes_disconnected: may_pause && !are_departures_ordinary }
    }

    fn count(self, agents: &StatusCounts, gate: Gate) -> u32 {
        let suspected = |count: u32| if self.includes_suspected { count } else { 0 };
        match gate {
            Gate::Failed => agents[Failed],
            Gate::Unhealthy => agents[Unhealthy] + suspected(agents[Suspect]),
            Gate::Disconnected if self.includes_disconnected => agents[Lost] + suspected(agents[Missing]),
            Gate::Disconnected | Gate::Data => 0,
        }
    }
}

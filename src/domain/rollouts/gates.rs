//! Reads the gates of a rollout from its census. A gate is a limit on the agents that have one kind of problem.

use ampora_comparison::Answer;
use ampora_fleet::records::{Gate, PerGate, RolloutRules};
use ampora_fleet::state::limits::FAILURES_MAX;

use crate::census::Census;
use crate::departures;
use crate::standing::{Standing, Tally};

/// The counts and the limits of the gates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) counted: PerGate,
    /// The limits, each at least 1.
    pub(crate) limits: PerGate,
    /// The limit for failed and unhealthy agents together.
    total_limit: u32,
    /// The limit for failed agents, without the rule for small stages.
    pub(crate) usual_failed: u32,
}

/// Which agents the gates count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outlook {
    /// Those whose problem has lasted long enough.
    Now,
    /// Also those whose problem will have done so, unless it ends.
    IfProblemsLast,
}

impl Reading {
    /// Reads the gates as they stand in the stage with this index, or in the current stage.
    pub(crate) fn of(
        (census, departures): (&Census, &departures::Verdict),
        stage: Option<usize>,
        rules: RolloutRules,
        outlook: Outlook,
    ) -> Self {
        let (rollout, gates) = (&census.rollout, census.rollout.gates());
        let stages = &census.stages[..stage.map_or(census.stages.len(), |index| index + 1)];
        let mut covered = if stages.len() == census.stages.len() { census.unstaged } else { Tally::default() };
        stages.iter().for_each(|stage| covered += stage);
        // Once every agent has the release, a pause protects no other agent. Only an operator's plan asks for it.
        let is_explained =
            if outlook == Outlook::Now { departures.answer == Answer::Same } else { departures.are_ordinary };
        let counts_lost = (rollout.settled_at.is_none() || rollout.staged_plan().is_some()) && !is_explained;
        let count = |tally: &Tally, gate| match (gate, outlook) {
            (Gate::Failed, _) => tally[Standing::Failed],
            (Gate::Unhealthy, Outlook::Now) => tally[Standing::Unhealthy],
            (Gate::Unhealthy, Outlook::IfProblemsLast) => tally.sum(&[Standing::Unhealthy, Standing::Suspect]),
            (Gate::Data, _) => 0,
            (Gate::Disconnected, _) if !counts_lost => 0,
            (Gate::Disconnected, Outlook::Now) => tally[Standing::Lost],
            (Gate::Disconnected, Outlook::IfProblemsLast) => tally.sum(&[Standing::Lost, Standing::Missing]),
        };
        let votes = |gate| census.votes.values().filter(|vote| **vote == gate).map(|_| 1).sum::<u32>();
        let counted = PerGate::from_fn(|gate| count(&covered, gate) + votes(gate));
        let usual = PerGate::from_fn(|gate| {
            let share = (u64::from(covered.present() + covered[Standing::Lost]) * u64::from(gates.percent.get(gate)))
                .div_ceil(100);
            let limit = share.max(rules.block_after_failures.into()).clamp(1, FAILURES_MAX as u64);
            u32::try_from(limit).unwrap_or(u32::MAX)
        });
        // In a stage with few agents, the first of them that counts toward a gate reaches the limit.
        let size = |stage: &Tally| stage.present() + stage[Standing::Lost].saturating_sub(1);
        let small_stage = stages.last().filter(|stage| size(stage) < gates.min_agents);
        let limits = PerGate::from_fn(|gate| {
            let usual = usual.get(gate);
            let limit = small_stage.map_or(usual, |it| usual.min(counted.get(gate) - count(it, gate) + 1));
            // One replaced pod blames nothing.
            if gate == Gate::Disconnected { limit.max(2) } else { limit }
        });
        Self {
            counted,
            limits,
            total_limit: usual.failed.max(usual.unhealthy).max(usual.disconnected),
            usual_failed: usual.failed,
        }
    }

    /// Returns the gate of failures or of ill health, if it has reached its limit alone or together with the other.
    pub(crate) fn exceeded(self) -> Option<Gate> {
        let alone = [Gate::Failed, Gate::Unhealthy].into_iter().find(|gate| self.has_reached(*gate));
        let together = self.counted.failed + self.counted.unhealthy >= self.total_limit;
        alone.or_else(|| together.then(|| self.prevailing()))
    }

    /// Returns `true` if a gate has reached its own limit.
    pub(crate) fn has_reached(self, gate: Gate) -> bool {
        self.counted.get(gate) >= self.limits.get(gate)
    }

    /// Returns the gate of failures or of ill health, whichever counts more agents.
    pub(crate) fn prevailing(self) -> Gate {
        if self.counted.unhealthy > self.counted.failed { Gate::Unhealthy } else { Gate::Failed }
    }
}

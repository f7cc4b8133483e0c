//! The data gate, which finds the agents that lose data because of a new revision.
//!
//! Each agent is judged by itself, so no majority hides the loss of a few. That takes three steps:
//!
//! 1. `observation` compares an agent's counters with its own past.
//! 2. `attribution` asks whether a loss has another explanation, such as an outage that the *control* has too. The
//!    control is the agents on the old revision.
//! 3. `summary` turns the verdicts on all agents into one for the operator.
//!
//! The gate blames no revision. The rollout reverts a losing agent, and `revert` tells whether that has helped.

mod attribution;
mod control;
mod evidence;
#[cfg(test)]
mod false_alarms;
mod finding;
mod judgment;
mod observation;
mod revert;
#[cfg(test)]
mod simulation;
mod sources;
mod summary;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, sync::Arc};

pub(crate) use self::evidence::{DEFAULT_INTERVAL_MS, Minutes, Past, overdue_ms};
use self::{
    control::Control,
    observation::{Expectations, Observation},
};
pub use self::{
    evidence::{Evidence, FREQUENT_INTERVAL_MS},
    judgment::{Figures, Judgment, SignalFigures, Verdict},
    revert::{AfterRevert, MeasuredLoss},
};
use crate::{
    loss::Loss,
    signal::{PerSignal, Signal},
    wiring::CounterSemantics,
};

/// From this number of agents on, the metrics of a single agent decide nothing about the others.
pub const CROSS_CHECK_AGENTS: usize = 3;

/// A connected agent that was offered the new revision and has not failed to apply it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Canary {
    /// The agent's evidence, taken with the instant of its offer.
    pub evidence: Evidence,
    /// The time since the agent confirmed the revision; `None` if it has not yet.
    pub confirmed_ms_ago: Option<u64>,
    /// Whether the agent belongs to the current stage, which then waits for its data.
    pub is_in_stage: bool,
    /// Whether the agent was asked to export its metrics more often than once a minute.
    pub reports_often: bool,
    /// Whether the agent runs the revision again after a revert.
    pub is_second_try: bool,
}

impl Canary {
    /// Returns an agent in its first try, for which no stage waits.
    pub fn new(evidence: Evidence, confirmed_ms_ago: Option<u64>) -> Self {
        Self { evidence, confirmed_ms_ago, is_in_stage: false, reports_often: false, is_second_try: false }
    }
}

/// The properties of a change that alter what the gate expects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// The percentage of each signal that the change drops on purpose, up to 100.
    pub expected_drop: PerSignal<u8>,
    /// The difference between the files.
    pub difference: Difference,
    /// Whether the change switches flow off.
    pub flow_off: bool,
    /// Drops that have persisted on reverted agents, so that the change is not their cause.
    pub unrelated_drops: Vec<Loss>,
}

/// The difference between the files of two revisions, as far as it matters to the gate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// The receivers of each signal that were removed or have other settings.
    pub changed_receivers: PerSignal<BTreeSet<Arc<str>>>,
    /// Whether any other receiver of the signal may have changed too, because the files cannot be compared.
    pub is_incomplete: PerSignal<bool>,
    /// The exporters that are new or have other settings.
    pub changed_exporters: BTreeSet<Arc<str>>,
    /// The meaning of the old revision's counters.
    pub old: CounterSemantics,
    /// The meaning of the new revision's counters.
    pub new: CounterSemantics,
}

impl Difference {
    fn touches(&self, signal: Signal) -> bool {
        self.is_incomplete[signal] || !self.changed_receivers[signal].is_empty()
    }

    fn changes(&self, signal: Signal, receiver: &str) -> bool {
        self.is_incomplete[signal] || self.changed_receivers[signal].contains(receiver)
    }
}

/// Everything that the gate looks at.
#[derive(Clone, Copy, Debug)]
pub struct Comparison<'a> {
    /// The agents on the new revision, or a sample of them.
    pub canaries: &'a [Canary],
    /// The agents on the old revision, or a sample of them.
    pub control: &'a [Evidence],
    pub change: &'a Change,
    /// Whether neither side is a sample, so that their sums are those of the group.
    pub is_whole_group: bool,
    /// Whether the stage has waited long enough for single agents, so that the data of most agents is enough.
    pub has_waited: bool,
    /// Whether the verdict has been [`Verdict::Suspect`] or [`Verdict::Backend`] for as long as a rollout waits for a
    /// clear one.
    pub is_doubt_overdue: bool,
}

/// The result of a [`Comparison`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// The verdict on the revision.
    pub judgment: Judgment,
    /// The verdict on each canary, in their order.
    pub agents: Vec<AgentVerdict>,
}

/// The verdict on one agent that runs the new revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentVerdict {
    /// More exports are needed.
    Waiting,
    /// No loss is known.
    Delivers,
    /// It has too little traffic, or does not report its metrics.
    NoEvidence,
    /// It may lose data, which its next exports will show.
    Suspect(Loss),
    /// It loses data in a way that looks like an outage, which could hide a fault of the revision.
    Outage(Loss),
    /// It loses data as it did before the offer, or in an outage of a minority that does not end.
    Excused(Loss),
    /// It loses data, and nothing but the revision explains that.
    Losing {
        loss: MeasuredLoss,
        /// The number of agents that deliver the same data on the old revision; 0 if there is no comparison.
        delivering_control: u32,
    },
}

impl Comparison<'_> {
    /// Judges each canary, and the revision.
    pub fn assess(&self) -> Assessment {
        let lacks_past = self.canaries.iter().any(|canary| canary.evidence.lacks_past());
        let expectations = Expectations::new(self.change, Control(self.control), lacks_past);
        let observations: Vec<Observation> = self.canaries.iter().map(|canary| expectations.observe(canary)).collect();
        let agents = attribution::judge_agents(self, &observations);
        Assessment { judgment: summary::summarize(self, &observations, &agents), agents }
    }
}

/// Returns `true` if an agent may lose data because of a change, by its own counters alone. The agent's owner uses this
/// to tell the rollout which agents need a [`Comparison`].
pub fn needs_comparison(canary: &Canary, change: &Change) -> bool {
    let observation = Expectations::new(change, Control(&[]), false).observe(canary);
    let evidence = &canary.evidence;
    observation.losses().any(|loss| !evidence.suffered_before(loss.signal) && !evidence.is_interrupted(loss))
}

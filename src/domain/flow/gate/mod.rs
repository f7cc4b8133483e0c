//! The data gate, which finds the agents that lose data because of a new revision.
//!
//! Each agent is judged by itself, so no majority hides the loss of a few. That takes three steps:
//!
//! 1. `observation` compares an agent's counters (`evidence`) with its own `past`. `finding` and `sources` have the rules
//!    for one signal.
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
mod past;
mod revert;
#[cfg(test)]
mod simulation;
mod sources;
mod summary;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, sync::Arc};

use self::{
    control::Control,
    observation::{Expectations, Observation},
};
pub(crate) use self::{
    evidence::{DEFAULT_INTERVAL_MS, Minutes, overdue_ms},
    past::Past,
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

/// Returns the number of agents that must show the same in order to decide about the others, in a group of this size. One
/// agent's word is enough only if it has at most one other beside it.
pub fn agreeing_agents_min(agents: u32) -> u32 {
    if agents >= 3 { 2 } else { 1 }
}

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

impl Change {
    /// Returns `true` if the change drops items of any signal on purpose.
    pub fn declares_drop(&self) -> bool {
        self.expected_drop.iter().any(|(_, percent)| *percent > 0)
    }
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
    /// Returns `true` if any receiver of the signal may have changed.
    fn touches(&self, signal: Signal) -> bool {
        self.is_incomplete[signal] || !self.changed_receivers[signal].is_empty()
    }

    /// Returns `true` if this receiver may have changed.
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
    /// The items per minute of the group's agents that are on neither side, before the change; `None` if that is unknown.
    pub unsampled_per_minute: Option<u64>,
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
        let expectations = Expectations::new(self.change, Control::new(self.control), lacks_past);
        let observations: Vec<Observation> = self.canaries.iter().map(|canary| expectations.observe(canary)).collect();
        let agents = attribution::judge_agents(self, &observations);
        Assessment { judgment: summary::summarize(self, &observations, &agents), agents }
    }

    fn agreeing_agents_min(&self) -> u32 {
        agreeing_agents_min(u32::try_from(self.canaries.len() + self.control.len()).unwrap_or(u32::MAX))
    }
}

/// Returns `true` if an agent may lose data because of a change, by its own counters alone. The agent's owner uses this
/// to tell the rollout which agents need a [`Comparison`].
pub fn needs_comparison(canary: &Canary, change: &Change) -> bool {
    let observation = Expectations::new(change, Control::new(&[]), false).observe(canary);
    let evidence = &canary.evidence;
    observation.losses().any(|loss| !evidence.had_loss_before(loss.signal) && !evidence.is_interrupted(loss))
}

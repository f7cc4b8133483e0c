//! The result of the data gate. It has no floating-point numbers, so that it can enter the log.

use serde::{Deserialize, Serialize};

use super::evidence::Evidence;
use crate::{
    hour::MINUTE_MS,
    loss::Loss,
    packed::whole,
    report::{State, Window},
    signal::{Counts, PerSignal, Signal},
    wiring::CounterSemantics,
};

/// The verdict on a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// More exports are needed.
    Pending,
    /// An agent on the new revision seems to lose data, but that is not confirmed.
    Suspect,
    /// The new revision delivers, even if the old one does not.
    Ok,
    /// An agent on the new revision loses data, and nothing else explains that. Or most have stopped reporting.
    Losing,
    /// Data is lost in a way that looks like an outage, so the revision is not blamed.
    Backend,
    /// The agents on the new revision have too little traffic for a verdict.
    TooLittleTraffic,
    /// The agents on the new revision do not report their metrics, and are not expected to.
    NotReporting,
    /// No loss is known, but the counters of a component would not show one.
    CannotBeJudged,
}

/// A verdict with its reasons.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judgment {
    pub verdict: Verdict,
    /// A few sentences for the operator, which name the signal and the place of a loss, and what to check.
    pub text: String,
    /// The loss that the text describes.
    pub loss: Option<Loss>,
    /// The figures of the agents that have exported under the new revision.
    pub new: Figures,
    /// The figures of the agents on the old revision.
    pub old: Figures,
}

/// The figures of the agents on one revision, between their last two exports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Figures {
    /// The agents that the gate was given.
    pub agents: u32,
    /// The agents among them that have current rates.
    pub reporting: u32,
    /// The agents among those that lose data.
    pub losing: u32,
    /// The median of their resident memory; 0 if unknown.
    pub memory_bytes: u64,
    /// The figures of each signal.
    pub signals: PerSignal<SignalFigures>,
    /// Their items per minute before they restarted with the revision; `None` unless that is known for each of them.
    pub before: Option<PerSignal<Counts>>,
}

/// The figures of one signal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignalFigures {
    /// Items per minute, summed over the agents.
    pub per_minute: Counts,
    /// The percentage of the fullest queue that is in use.
    pub queue_percent: u64,
}

/// An agent whose rates enter the [`Figures`].
pub(super) struct ReportingAgent<'a> {
    pub(super) evidence: &'a Evidence,
    /// Whether the gate has found a loss, which the counters alone need not show.
    pub(super) is_losing: bool,
}

impl Figures {
    /// Sums up the agents that report. `agents` is the number of all agents on their revision.
    pub(super) fn of<'a>(
        agents: usize,
        semantics: &CounterSemantics,
        reporting: impl Iterator<Item = ReportingAgent<'a>>,
    ) -> Self {
        let mut figures = Self { agents: u32::try_from(agents).unwrap_or(u32::MAX), ..Self::default() };
        let mut memory = Vec::new();
        let mut before = PerSignal::<Counts>::default();
        let mut is_before_known = true;
        for ReportingAgent { evidence, is_losing } in reporting {
            let Some(window) = Window::current(&evidence.process, semantics) else {
                continue;
            };
            figures.reporting += 1;
            figures.losing += u32::from(is_losing || window.state() == State::Losing);
            memory.extend(evidence.memory_bytes);
            is_before_known &= evidence.restarted && evidence.past.is_some();
            let current = per_minute(window);
            for signal in Signal::ALL {
                before[signal] += evidence.past_per_minute(signal);
                let sum = &mut figures.signals[signal];
                sum.per_minute += current[signal];
                sum.queue_percent = sum.queue_percent.max(whole(evidence.process.queue_share(signal) * 100.0));
            }
        }
        figures.before = (is_before_known && figures.reporting > 0).then_some(before);
        memory.sort_unstable();
        figures.memory_bytes = memory.get(memory.len() / 2).copied().unwrap_or(0);
        figures
    }
}

fn per_minute(window: Window<'_>) -> PerSignal<Counts> {
    PerSignal::from_fn(|signal| window.counts(signal).map(|items| items * MINUTE_MS / window.elapsed_ms().max(1)))
}

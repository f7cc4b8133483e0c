//! The current rates of one agent.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::{
    export::Kind,
    loss::{Loss, SUFFERING_PERCENT},
    process::{Component, Process},
    signal::{Counts, PerSignal, Rates, Signal, per_second},
    wiring::CounterSemantics,
};

/// The state of an agent that reports its metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Items pass. Filtering is no loss.
    Flowing,
    /// No item arrived or left between the last two exports.
    Idle,
    /// A component refuses or fails more than 1 % of its items, or an exporter is stuck.
    Losing,
    /// No loss is known, but an exporter counts items as sent without having delivered them.
    CannotBeJudged,
}

/// An agent's rates between its last two exports, in items per second.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The state at the last export.
    pub state: State,
    /// The reason for [`State::Losing`].
    pub loss: Option<Loss>,
    /// The arrival of the last export, by the clock of the node that holds the agent's session.
    pub at: WallTime,
    /// Whether three exports have been missed since.
    pub stale: bool,
    /// The time between exports.
    pub interval_ms: u64,
    /// The sums over all components.
    pub signals: PerSignal<Rates>,
    /// The receivers that have counted an item.
    pub receivers: Vec<ReceiverRates>,
    /// The processors that have counted an item. Some, such as `batch`, never do.
    pub processors: Vec<ProcessorRates>,
    /// The exporters that have a queue or have counted an item.
    pub exporters: Vec<ExporterRates>,
    /// The resident memory.
    pub memory_bytes: Option<u64>,
    /// The CPU time per second.
    pub cpu_cores: Option<f64>,
}

/// The rates of one receiver for one signal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReceiverRates {
    /// The ID in the configuration.
    pub id: Arc<str>,
    pub signal: Signal,
    /// Items taken per second.
    pub accepted: f64,
    /// Items turned away per second.
    pub refused: f64,
}

/// The rates of one processor for one signal, over all pipelines that use it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProcessorRates {
    /// The ID in the configuration.
    pub id: Arc<str>,
    pub signal: Signal,
    /// Items passed on per second.
    pub passed: f64,
    /// Items dropped per second.
    pub filtered: f64,
}

/// The rates of one exporter for one signal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExporterRates {
    /// The ID in the configuration.
    pub id: Arc<str>,
    pub signal: Signal,
    /// The `host:port`, if an export has named it.
    pub destination: Option<Arc<str>>,
    /// Items that it counts as sent, per second.
    pub sent: f64,
    /// Items given up per second.
    pub failed: f64,
    /// The share of the queue that is in use, from 0 to 1; `None` without a queue.
    pub queue_share: Option<f64>,
    pub delivery: Delivery,
}

/// Whether an exporter's items reach their destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    /// The items that it counts as sent were delivered.
    Confirmed,
    /// It fails or is stuck.
    Losing,
    /// Its counters say nothing about the delivery.
    Unconfirmed,
}

/// The items of one agent between two exports.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Delta {
    /// The time between the exports.
    pub elapsed_ms: u64,
    /// The numbers of items.
    pub signals: PerSignal<Counts>,
    /// Whether the agent loses items of each signal.
    pub losing: PerSignal<bool>,
    /// The rates of the exporters.
    pub exporters: Vec<ExporterRates>,
}

/// The latest intervals of a process, taken together.
#[derive(Clone, Copy)]
pub(crate) struct Window<'a> {
    process: &'a Process,
    wiring: &'a CounterSemantics,
    intervals: usize,
}

impl<'a> Window<'a> {
    pub(crate) fn latest(process: &'a Process, wiring: &'a CounterSemantics) -> Self {
        Self { process, wiring, intervals: 1 }
    }

    /// Returns the window for current rates. The export at shutdown can end an interval too short for a rate.
    pub(crate) fn current(process: &'a Process, wiring: &'a CounterSemantics) -> Option<Self> {
        let is_short = process.intervals() > 1 && process.lengths_ms[0] < process.lengths_ms[1] / 2;
        (process.intervals() > 0).then_some(Self { process, wiring, intervals: 1 + usize::from(is_short) })
    }

    pub(crate) fn elapsed_ms(self) -> u64 {
        self.process.lengths_ms[..self.intervals].iter().fold(0, |sum, length| sum.saturating_add(*length))
    }

    /// Returns the counts of a signal. Items count as sent only if their exporter confirms delivery. If a receiver
    /// feeds several pipelines, a dropped copy does not count as filtered as long as another copy may pass.
    pub(crate) fn counts(self, signal: Signal) -> Counts {
        let mut counts = self.process.sum(signal, |component| match component.items(0..self.intervals) {
            (_, failed) if self.is_unconfirmed(component) => (0, failed),
            items => items,
        });
        for (id, copies) in &self.wiring.copies[signal] {
            let accepted = self
                .process
                .find(Kind::Receiver, signal, id)
                .map_or(0, |component| component.items(0..self.intervals).0);
            counts.filtered = counts.filtered.saturating_sub(accepted * u64::from(*copies));
        }
        counts
    }

    fn is_unconfirmed(self, component: &Component) -> bool {
        component.kind == Kind::Exporter && self.wiring.is_unconfirmed(&component.id)
    }

    /// Returns the first exporter that has counted items as sent without confirming them.
    pub(crate) fn unconfirmed(self) -> Option<&'a Component> {
        self.process
            .components
            .iter()
            .find(|component| self.is_unconfirmed(component) && component.items(0..self.intervals).0 > 0)
    }

    /// Returns the exporters that hold a queue and send nothing.
    pub(crate) fn stuck(self) -> impl Iterator<Item = &'a Component> {
        let waiting = self.process.components.iter().filter(|component| component.steps[0].queue > 0);
        waiting.filter(move |component| component.items(0..self.intervals).0 == 0 && self.loses(component))
    }

    fn loses(self, component: &Component) -> bool {
        (0..self.intervals).any(|interval| component.cause(interval, SUFFERING_PERCENT).is_some())
    }

    pub(crate) fn loss(self, signal: Signal) -> Option<Loss> {
        (0..self.intervals).find_map(|interval| self.process.loss(signal, interval, SUFFERING_PERCENT))
    }

    pub(crate) fn state(self) -> State {
        if Signal::ALL.into_iter().any(|signal| self.loss(signal).is_some()) {
            State::Losing
        } else if self.unconfirmed().is_some() {
            State::CannotBeJudged
        } else if Signal::ALL.into_iter().any(|signal| self.counts(signal).traffic() > 0) {
            State::Flowing
        } else {
            State::Idle
        }
    }

    pub(crate) fn delta(self) -> Delta {
        Delta {
            elapsed_ms: self.elapsed_ms(),
            signals: PerSignal::from_fn(|signal| self.counts(signal)),
            losing: PerSignal::from_fn(|signal| self.loss(signal).is_some()),
            exporters: self.exporters(),
        }
    }

    pub(crate) fn receivers(self) -> Vec<ReceiverRates> {
        self.rates(Kind::Receiver, |Component { id, signal, .. }, accepted, refused| ReceiverRates {
            id: Arc::clone(id),
            signal: *signal,
            accepted,
            refused,
        })
    }

    pub(crate) fn processors(self) -> Vec<ProcessorRates> {
        self.rates(Kind::Processor, |Component { id, signal, .. }, passed, filtered| ProcessorRates {
            id: Arc::clone(id),
            signal: *signal,
            passed,
            filtered,
        })
    }

    pub(crate) fn exporters(self) -> Vec<ExporterRates> {
        self.rates(Kind::Exporter, |exporter, sent, failed| ExporterRates {
            id: Arc::clone(&exporter.id),
            signal: exporter.signal,
            destination: exporter.destination.clone(),
            sent,
            failed,
            queue_share: exporter.queue_share(),
            delivery: match (self.loses(exporter), self.is_unconfirmed(exporter)) {
                (true, _) => Delivery::Losing,
                (false, true) => Delivery::Unconfirmed,
                (false, false) => Delivery::Confirmed,
            },
        })
    }

    fn rates<T>(self, kind: Kind, row: impl Fn(&Component, f64, f64) -> T) -> Vec<T> {
        let components = Signal::ALL.into_iter().flat_map(|signal| self.process.of(kind, signal));
        let rows = components.map(|component| {
            let (passed, dropped) = component.items(0..self.intervals);
            row(component, per_second(passed, self.elapsed_ms()), per_second(dropped, self.elapsed_ms()))
        });
        rows.collect()
    }
}

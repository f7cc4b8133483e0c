//! The three signals, and the five things that can happen to an item.

use std::{
    fmt,
    ops::{AddAssign, Index, IndexMut},
};

use serde::{Deserialize, Serialize};

/// A kind of telemetry. Items of different signals are never added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Signal {
    /// Its items are spans.
    Traces,
    /// Its items are metric points.
    Metrics,
    /// Its items are log records.
    Logs,
}

impl Signal {
    /// All signals, in the order in which they are shown.
    pub const ALL: [Self; 3] = [Self::Traces, Self::Metrics, Self::Logs];

    /// Returns the name that collectors and the API use.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Metrics => "metrics",
            Self::Logs => "logs",
        }
    }

    /// Returns the signal with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|signal| signal.name() == name)
    }
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One value for each signal. A [`Signal`] indexes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PerSignal<T> {
    /// The value for traces.
    pub traces: T,
    /// The value for metrics.
    pub metrics: T,
    /// The value for logs.
    pub logs: T,
}

impl<T> PerSignal<T> {
    /// Computes the value of each signal, in the order of [`Signal::ALL`].
    pub fn from_fn(value: impl FnMut(Signal) -> T) -> Self {
        let [traces, metrics, logs] = Signal::ALL.map(value);
        Self { traces, metrics, logs }
    }

    /// Returns each signal with its value.
    pub fn iter(&self) -> impl Iterator<Item = (Signal, &T)> {
        Signal::ALL.into_iter().map(|signal| (signal, &self[signal]))
    }
}

impl<T> Index<Signal> for PerSignal<T> {
    type Output = T;

    fn index(&self, signal: Signal) -> &T {
        match signal {
            Signal::Traces => &self.traces,
            Signal::Metrics => &self.metrics,
            Signal::Logs => &self.logs,
        }
    }
}

impl<T> IndexMut<Signal> for PerSignal<T> {
    fn index_mut(&mut self, signal: Signal) -> &mut T {
        match signal {
            Signal::Traces => &mut self.traces,
            Signal::Metrics => &mut self.metrics,
            Signal::Logs => &mut self.logs,
        }
    }
}

/// The outcomes of one signal's items. They need not add up: queues hold items, and each exporter counts its own copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes<T> {
    /// Items that receivers took.
    pub accepted: T,
    /// Items that receivers turned away. Senders may retry them.
    pub refused: T,
    /// Items that processors dropped on purpose.
    pub filtered: T,
    /// Items that exporters delivered.
    pub sent: T,
    /// Items that exporters gave up on, or could not queue.
    pub failed: T,
}

/// Numbers of items.
pub type Counts = Outcomes<u64>;
/// Items per second.
pub type Rates = Outcomes<f64>;

impl<T> Outcomes<T> {
    /// The names of the outcomes, in the order of [`Self::into_array`].
    pub const NAMES: [&'static str; 5] = ["accepted", "refused", "filtered", "sent", "failed"];

    /// Returns the values in the order of the fields.
    pub fn into_array(self) -> [T; 5] {
        [self.accepted, self.refused, self.filtered, self.sent, self.failed]
    }

    pub(crate) fn from_array([accepted, refused, filtered, sent, failed]: [T; 5]) -> Self {
        Self { accepted, refused, filtered, sent, failed }
    }

    /// Converts each value.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Outcomes<U> {
        Outcomes::from_array(self.into_array().map(convert))
    }
}

impl<T: AddAssign> AddAssign for Outcomes<T> {
    fn add_assign(&mut self, other: Self) {
        self.accepted += other.accepted;
        self.refused += other.refused;
        self.filtered += other.filtered;
        self.sent += other.sent;
        self.failed += other.failed;
    }
}

impl Counts {
    /// Returns the rates at which these items passed in `elapsed_ms`.
    pub fn per_second(self, elapsed_ms: u64) -> Rates {
        self.map(|items| per_second(items, elapsed_ms))
    }

    /// Returns the items that senders offered.
    pub(crate) fn offered(self) -> u64 {
        self.accepted + self.refused
    }

    /// Returns the items that exporters have finished with.
    pub(crate) fn exported(self) -> u64 {
        self.sent + self.failed
    }

    /// Returns `true` if processors and exporters have counted nine tenths of the accepted items.
    pub(crate) fn is_accounted_for(self) -> bool {
        (self.filtered + self.sent) as f64 >= self.accepted as f64 * 0.9
    }

    /// Returns the items at the busier end of the pipelines. A signal that a connector produces has no receiver.
    pub(crate) fn traffic(self) -> u64 {
        self.offered().max(self.exported())
    }
}

pub(crate) fn per_second(items: u64, elapsed_ms: u64) -> f64 {
    items as f64 * 1000.0 / elapsed_ms.max(1) as f64
}

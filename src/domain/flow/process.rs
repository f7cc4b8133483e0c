//! The last exports of one collector process, as differences between successive exports.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    export::{Kind, MAX_COMPONENTS, MAX_COUNT, Reading},
    hour::MINUTE_MS,
    signal::{Counts, PerSignal, Signal},
};

/// The number of intervals that are kept. An *interval* is the time between two exports; index 0 is the latest.
pub(crate) const INTERVALS: usize = 3;
/// No component handles more items in a millisecond.
const MAX_ITEMS_PER_MS: u64 = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(crate) components: Vec<Component>,
    /// The lengths of the latest intervals.
    pub(crate) lengths_ms: [u64; INTERVALS],
    /// The number of intervals that were seen in a row.
    pub(crate) seen_intervals: u32,
    /// The most items per minute that it has accepted in an interval in which it lost none and left none in a queue.
    pub(crate) proven_per_minute: PerSignal<u32>,
}

/// One component, for one signal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Component {
    pub(crate) kind: Kind,
    pub(crate) signal: Signal,
    pub(crate) id: Arc<str>,
    pub(crate) destination: Option<Arc<str>>,
    /// The counters at the latest export.
    pub(crate) passed: u64,
    pub(crate) dropped: u64,
    pub(crate) queue_capacity: u32,
    /// The counts of the latest intervals, newest first.
    pub(crate) steps: [IntervalCounts; INTERVALS],
    /// Bit `n` is set if the component counted an item in interval `n`.
    pub(crate) activity: u32,
    /// Whether the items that an exporter has passed may all still be in its [buffer](crate::buffers).
    pub(crate) is_provisional: bool,
}

/// The items of one component in one interval, and its queue at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IntervalCounts {
    pub(crate) passed: u32,
    pub(crate) dropped: u32,
    pub(crate) queue: u32,
}

impl Process {
    /// Returns the number of intervals whose counts are known.
    pub(crate) fn intervals(&self) -> usize {
        INTERVALS.min(self.seen_intervals as usize)
    }

    /// Returns the time between exports. A shutdown cuts one interval short, and a missed export makes one long.
    pub(crate) fn usual_length_ms(&self) -> Option<u64> {
        let mut lengths_ms = self.lengths_ms;
        let known = &mut lengths_ms[..self.intervals()];
        known.sort_unstable();
        known.get(1).copied()
    }

    pub(crate) fn of(&self, kind: Kind, signal: Signal) -> impl Iterator<Item = &Component> {
        self.components.iter().filter(move |component| component.kind == kind && component.signal == signal)
    }

    pub(crate) fn find(&self, kind: Kind, signal: Signal, id: &str) -> Option<&Component> {
        self.of(kind, signal).find(|component| &*component.id == id)
    }

    pub(crate) fn counts(&self, signal: Signal, interval: usize) -> Counts {
        self.sum(signal, |component| component.items(interval..interval + 1))
    }

    /// Adds up the passed and dropped items that `items` gives for each component of the signal.
    pub(crate) fn sum(&self, signal: Signal, items: impl Fn(&Component) -> (u64, u64)) -> Counts {
        let mut counts = Counts::default();
        for component in self.components.iter().filter(|component| component.signal == signal) {
            let (passed, dropped) = items(component);
            counts += match component.kind {
                Kind::Receiver => Counts { accepted: passed, refused: dropped, ..Counts::default() },
                Kind::Processor => Counts { filtered: dropped, ..Counts::default() },
                Kind::Exporter => Counts { sent: passed, failed: dropped, ..Counts::default() },
            };
        }
        counts
    }

    /// Returns `true` if the lowest rate in these intervals is at least half of the highest.
    pub(crate) fn is_even(&self, intervals: std::ops::Range<usize>, items: impl Fn(usize) -> u64) -> bool {
        let rates =
            || intervals.clone().map(|interval| items(interval) as f64 / self.lengths_ms[interval].max(1) as f64);
        rates().fold(f64::INFINITY, f64::min) * 2.0 >= rates().fold(0.0, f64::max)
    }

    /// Returns the share of the signal's fullest queue that is in use.
    pub(crate) fn queue_share(&self, signal: Signal) -> f64 {
        self.of(Kind::Exporter, signal).filter_map(Component::queue_share).fold(0.0, f64::max)
    }

    /// Records the next export, `elapsed_ms` after the previous one. Returns `true` if that gave a valid interval.
    ///
    /// If the time is unknown, or a counter fell or grew absurdly, the export only becomes the base for the next.
    pub(crate) fn advance(&mut self, readings: &[Reading], elapsed_ms: Option<u64>) -> bool {
        let limit = elapsed_ms.unwrap_or(0).saturating_mul(MAX_ITEMS_PER_MS);
        let mut plausible = elapsed_ms.is_some();
        for component in &mut self.components {
            component.steps.rotate_right(1);
            component.steps[0] = IntervalCounts::default();
            component.activity <<= 1;
        }
        for reading in readings {
            if let Some(component) = self.component(reading) {
                plausible &= component.advance(reading, limit);
            }
        }
        self.components.shrink_to_fit();
        self.lengths_ms.rotate_right(1);
        self.lengths_ms[0] = elapsed_ms.unwrap_or(0);
        self.seen_intervals = if plausible { self.seen_intervals.saturating_add(1) } else { 0 };
        if plausible {
            Signal::ALL.into_iter().for_each(|signal| self.note_proven_rate(signal));
        }
        plausible
    }

    fn note_proven_rate(&mut self, signal: Signal) {
        let counts = self.counts(signal, 0);
        let has_queue = self.of(Kind::Exporter, signal).any(|exporter| exporter.steps[0].queue > 0);
        if counts.sent > 0 && counts.failed + counts.refused == 0 && !has_queue {
            let rate = u32::try_from(counts.accepted * MINUTE_MS / self.lengths_ms[0].max(1)).unwrap_or(u32::MAX);
            self.proven_per_minute[signal] = self.proven_per_minute[signal].max(rate);
        }
    }

    fn component(&mut self, reading: &Reading) -> Option<&mut Component> {
        let Reading { kind, signal, id, .. } = reading;
        let is_same = |other: &Component| other.kind == *kind && other.signal == *signal && other.id == *id;
        let index = self.components.iter().position(is_same).unwrap_or(self.components.len());
        if index == self.components.len() && index < MAX_COMPONENTS {
            self.components.push(Component {
                kind: *kind,
                signal: *signal,
                id: self.interned(id),
                destination: None,
                passed: 0,
                dropped: 0,
                queue_capacity: 0,
                steps: Default::default(),
                activity: 0,
                is_provisional: false,
            });
        }
        if let Some(destination) = &reading.destination
            && self.components.get(index)?.destination.as_ref() != Some(destination)
        {
            self.components[index].destination = Some(self.interned(destination));
        }
        self.components.get_mut(index)
    }

    /// Returns the copy of a name that another component holds, because most components serve several signals.
    fn interned(&self, name: &Arc<str>) -> Arc<str> {
        let mut names = self.components.iter().flat_map(|other| other.destination.iter().chain([&other.id]));
        Arc::clone(names.find(|other| *other == name).unwrap_or(name))
    }
}

impl Component {
    /// Returns the passed and the dropped items of some intervals.
    pub(crate) fn items(&self, intervals: std::ops::Range<usize>) -> (u64, u64) {
        let add = |(passed, dropped), step: &IntervalCounts| {
            (passed + u64::from(step.passed), dropped + u64::from(step.dropped))
        };
        self.steps[intervals].iter().fold((0, 0), add)
    }

    /// Returns `true` if an exporter's destination has worked in this process.
    pub(crate) fn has_delivered(&self) -> bool {
        self.passed > 0 && !self.is_provisional
    }

    pub(crate) fn queue_share(&self) -> Option<f64> {
        (self.queue_capacity > 0).then(|| (f64::from(self.steps[0].queue) / f64::from(self.queue_capacity)).min(1.0))
    }

    fn advance(&mut self, reading: &Reading, limit: u64) -> bool {
        let [mut passed, mut dropped] = [reading.passed, reading.dropped].map(|count| count.min(MAX_COUNT));
        // Some counts are derived from counters that are not read at the same instant, so one of the two can dip.
        if self.kind != Kind::Receiver && (passed >= self.passed || dropped >= self.dropped.max(1)) {
            passed = passed.max(self.passed);
            dropped = dropped.max(self.dropped);
        }
        let growth = |new: u64, old| u32::try_from(new.checked_sub(old).filter(|items| *items <= limit)?).ok();
        let items = growth(passed, self.passed).zip(growth(dropped, self.dropped));
        self.passed = passed;
        self.dropped = dropped;
        let (passed, dropped) = items.unwrap_or_default();
        self.steps[0] = IntervalCounts { passed, dropped, queue: reading.queue_size };
        self.activity |= u32::from(passed > 0 || dropped > 0);
        self.is_provisional = reading.buffer.is_some();
        if reading.queue_capacity > 0 {
            self.queue_capacity = reading.queue_capacity;
        }
        items.is_some()
    }
}

//! Summarizes the traffic that an agent had before an offer. The gate expects about the same afterwards.

use std::{ops::Range, sync::Arc};

use serde::{Deserialize, Serialize};

use super::evidence::{MIN_ITEMS, Minutes};
use crate::{
    export::Kind,
    hour::MINUTE_MS,
    loss::SUFFERING_PERCENT,
    process::{Component, INTERVALS, Process},
    signal::{Counts, PerSignal, Signal},
};

/// The bits of [`Component::activity`] for the last eight intervals. A component that counted nothing in them is idle.
const RECENT_ACTIVITY: u32 = 0xff;
/// This many busy intervals show steady traffic. Each empty interval between them takes as many more.
const STEADY_INTERVALS: u32 = 5;

/// The summary of a process that ran before the offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Past {
    pub(crate) components: Box<[PastComponent]>,
    /// Whether the signal was being lost at the end.
    pub(super) had_loss: PerSignal<bool>,
    /// The items per minute in the latest intervals.
    pub(super) per_minute: PerSignal<Counts>,
    /// Whether the signal had about the same traffic in each of the last intervals.
    pub(super) is_even: PerSignal<bool>,
    /// Whether the owner saw too few intervals to tell steady traffic from a burst.
    pub(crate) is_brief: bool,
}

/// A receiver or an exporter in the past.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PastComponent {
    pub(super) kind: Kind,
    pub(super) signal: Signal,
    pub(super) id: Arc<str>,
    /// The items that a receiver accepted, or an exporter sent or failed to send: in the last intervals if the
    /// traffic was even, and otherwise in the life of the process.
    pub(super) items: u64,
    /// Whether it counted items recently, or may have.
    pub(super) active: bool,
    /// See [`is_steady`].
    pub(super) steady: bool,
}

impl Past {
    /// Like [`Self::of`], for a process that may also have minutes.
    pub(crate) fn with_minutes(process: &Process, minutes: Option<&Minutes>) -> Self {
        Self { had_loss: had_loss_at_end(process), ..Self::of(Minutes::baseline(minutes, process)) }
    }

    pub(crate) fn of(process: &Process) -> Self {
        let is_even = PerSignal::from_fn(|signal| has_even_traffic(process, signal));
        let typical = PerSignal::from_fn(|signal| typical_intervals(process, signal));
        let components = process.components.iter().filter(|component| component.kind != Kind::Processor);
        let components = components.map(|component| {
            let (passed, dropped) = if is_even[component.signal] {
                component.items(typical[component.signal].clone())
            } else {
                (component.passed, component.dropped)
            };
            PastComponent {
                kind: component.kind,
                signal: component.signal,
                id: Arc::clone(&component.id),
                items: passed + if component.kind == Kind::Exporter { dropped } else { 0 },
                active: component.activity & RECENT_ACTIVITY != 0 || (process.intervals() < 2 && component.passed > 0),
                steady: is_steady(component, process.seen_intervals),
            }
        });
        Self {
            components: components.collect(),
            had_loss: had_loss_at_end(process),
            per_minute: PerSignal::from_fn(|signal| per_minute_in(process, signal, typical[signal].clone())),
            is_even,
            is_brief: process.intervals() < INTERVALS,
        }
    }

    pub(super) fn find(&self, kind: Kind, signal: Signal, id: &str) -> Option<&PastComponent> {
        self.of_kind(kind, signal).find(|component| &*component.id == id)
    }

    /// Returns the items that a component would count in `elapsed_ms` at its past rate.
    pub(super) fn expected(&self, component: &PastComponent, elapsed_ms: u64) -> f64 {
        let all = self.per_minute[component.signal];
        let per_minute = if component.kind == Kind::Exporter { all.exported() } else { all.accepted };
        let share = component.items as f64 / self.items(component.kind, component.signal).max(1) as f64;
        share * per_minute as f64 * elapsed_ms as f64 / MINUTE_MS as f64
    }

    pub(super) fn of_kind(&self, kind: Kind, signal: Signal) -> impl Iterator<Item = &PastComponent> {
        self.components.iter().filter(move |component| component.kind == kind && component.signal == signal)
    }

    pub(super) fn items(&self, kind: Kind, signal: Signal) -> u64 {
        self.of_kind(kind, signal).map(|component| component.items).sum()
    }

    /// Returns the items that exporters got for each accepted one. Sampling lowers this share, and copies raise it.
    pub(super) fn share(&self, signal: Signal) -> Option<f64> {
        let accepted = self.items(Kind::Receiver, signal);
        (accepted >= MIN_ITEMS).then(|| self.items(Kind::Exporter, signal) as f64 / accepted as f64)
    }

    pub(super) fn was_active(&self, signal: Signal) -> bool {
        self.components.iter().any(|component| component.signal == signal && component.active)
    }
}

/// Returns the known intervals, without the latest one if a shutdown has made it too short for a rate.
fn whole_intervals(process: &Process) -> Range<usize> {
    let is_latest_short = process.intervals() > 1 && process.lengths_ms[0] < process.lengths_ms[1] / 2;
    usize::from(is_latest_short)..process.intervals()
}

/// Returns `true` if a signal had about the same traffic in at least two intervals.
fn has_even_traffic(process: &Process, signal: Signal) -> bool {
    let whole = whole_intervals(process);
    let traffic = |interval| process.counts(signal, interval).traffic();
    whole.len() > 1 && whole.clone().all(|interval| traffic(interval) >= MIN_ITEMS) && process.is_even(whole, traffic)
}

/// Returns the intervals whose traffic is to be expected from now on. These are all known ones, unless the traffic has
/// just fallen by more than a third.
fn typical_intervals(process: &Process, signal: Signal) -> Range<usize> {
    let known = 0..process.intervals();
    let latest = 0..(whole_intervals(process).start + 1).min(known.end);
    let now = per_minute_in(process, signal, latest.clone()).exported();
    let usual = per_minute_in(process, signal, known.clone()).exported();
    if now > 0 && now < usual - usual / 3 { latest } else { known }
}

fn per_minute_in(process: &Process, signal: Signal, intervals: Range<usize>) -> Counts {
    let elapsed_ms = process.lengths_ms[intervals.clone()].iter().fold(1, |sum: u64, ms| sum.saturating_add(*ms));
    process.sum(signal, |component| component.items(intervals.clone())).map(|items| items * MINUTE_MS / elapsed_ms)
}

/// Returns the signals that a process lost in its last two intervals. The very last one may be cut short by a shutdown.
fn had_loss_at_end(process: &Process) -> PerSignal<bool> {
    let last_two = 0..process.intervals().min(2);
    PerSignal::from_fn(|signal| {
        last_two.clone().any(|interval| process.loss(signal, interval, SUFFERING_PERCENT).is_some())
    })
}

/// Returns whether a component has counted items in every interval since its traffic began, as far as 32 intervals
/// back, apart from one short lull, such as a restart of the senders. The latest interval may be empty, because a
/// shutdown can cut it short. `seen` is the number of intervals for which the process is known.
pub(super) fn is_steady(component: &Component, seen: u32) -> bool {
    let skipped = u32::from(component.activity & 1 == 0);
    let activity = component.activity >> skipped;
    // A run is a series of busy intervals.
    let latest_run = activity.trailing_ones();
    let runs = (activity & !(activity << 1)).count_ones();
    let busy = activity.count_ones();
    let empty = u32::BITS - activity.leading_zeros() - busy;
    // A short run is enough if the process is young. After a long silence, it is a burst.
    let is_whole_life = runs == 1 && latest_run + skipped + 1 >= seen;
    latest_run >= 2 && runs <= 2 && (busy >= STEADY_INTERVALS * (1 + empty) || is_whole_life)
}

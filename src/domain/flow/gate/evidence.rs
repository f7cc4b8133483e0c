//! The facts about one agent that its owner gives to the data gate.

use std::{ops::Range, sync::Arc};

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::{
    export::Kind,
    hour::MINUTE_MS,
    loss::{Cause, Loss, SUFFERING_PERCENT},
    process::{Component, INTERVALS, Process},
    signal::{Counts, PerSignal, Signal},
};

/// The time between exports, unless the operator has changed it.
pub(crate) const DEFAULT_INTERVAL_MS: u64 = 60_000;
/// The time between the exports of the agents that a rollout asks for frequent metrics.
pub const FREQUENT_INTERVAL_MS: u64 = 10_000;
/// Fewer items in an interval are no evidence.
pub(super) const MIN_ITEMS: u64 = 10;
/// An agent was idle if it counted nothing in these intervals, the last eight.
const RECENT: u32 = 0xff;
/// This many busy intervals show steady traffic. As many again excuse each interval of a lull.
const STEADY_INTERVALS: u32 = 5;

/// Returns the time without an export after which an agent has stopped reporting.
pub(crate) const fn overdue_ms(interval_ms: u64) -> u64 {
    interval_ms.saturating_mul(3).saturating_add(10_000)
}

/// The last exports of an agent's current process, and its past before an offer.
///
/// It holds ages and no instants, so the clocks of the owner and of the node that judges need not agree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    pub(crate) process: Process,
    /// Whether the process began after the offer.
    pub(crate) restarted: bool,
    /// The age of the process at its last export.
    pub(crate) uptime_ms: u64,
    /// The time since the last export, if there was one.
    pub(crate) age_ms: Option<u64>,
    pub(crate) interval_ms: u64,
    pub(crate) memory_bytes: Option<u64>,
    /// `None` if the owner saw no export shortly before the offer.
    pub(crate) past: Option<Past>,
    /// The time for which the owner has had the agent, if it took over too late to be sure of the past.
    pub(crate) taken_over_ms: Option<u64>,
    /// `None` unless the process exports much more often than once a minute.
    pub(crate) minutes: Option<Box<Minutes>>,
}

/// The counts of a process that exports often, in intervals of about a minute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Minutes {
    pub(crate) process: Process,
    /// The time from the end of the latest interval to the latest export.
    pub(crate) pending_ms: u64,
}

impl Minutes {
    /// Returns the intervals that best show the usual traffic of a process: its minutes, once it has some.
    pub(crate) fn baseline<'a>(minutes: Option<&'a Self>, by_export: &'a Process) -> &'a Process {
        minutes.map(|minutes| &minutes.process).filter(|process| process.intervals() > 1).unwrap_or(by_export)
    }
}

impl Evidence {
    /// Returns the evidence of an agent from which its owner has had no export since `owned_since`.
    ///
    /// If the owner does not answer, pass `now` as `owned_since`: the gate then waits for that agent.
    pub fn none(owned_since: WallTime, offered: WallTime, now: WallTime) -> Self {
        Self {
            process: Process::default(),
            restarted: false,
            uptime_ms: 0,
            age_ms: None,
            interval_ms: DEFAULT_INTERVAL_MS,
            memory_bytes: None,
            past: None,
            taken_over_ms: (owned_since + overdue_ms(DEFAULT_INTERVAL_MS) > offered).then(|| now.ms_since(owned_since)),
            minutes: None,
        }
    }

    /// Returns `true` if the agent's collector has started after the instant with which the evidence was taken.
    pub fn has_restarted(&self) -> bool {
        self.restarted
    }

    /// See [`Minutes::baseline`].
    pub(super) fn baseline(&self) -> &Process {
        Minutes::baseline(self.minutes.as_deref(), &self.process)
    }

    /// Returns the rates of a signal between the last two exports.
    pub(super) fn per_minute(&self, signal: Signal) -> Counts {
        if self.process.intervals() == 0 {
            return Counts::default();
        }
        self.process.counts(signal, 0).map(|items| items * MINUTE_MS / self.process.lengths_ms[0].max(1))
    }

    /// Returns the rates of a signal before the offer, which are zero if the past is unknown.
    pub(super) fn past_per_minute(&self, signal: Signal) -> Counts {
        self.past.as_ref().map(|past| past.per_minute[signal]).unwrap_or_default()
    }

    pub(super) fn lacks_past(&self) -> bool {
        self.past.as_ref().is_none_or(|past| past.is_brief)
    }

    /// Returns `true` unless the agent is known to have had too little traffic for a verdict.
    pub(super) fn may_be_busy(&self) -> bool {
        self.lacks_past() || Signal::ALL.into_iter().any(|signal| self.past_per_minute(signal).traffic() >= MIN_ITEMS)
    }

    pub(super) fn suffered_before(&self, signal: Signal) -> bool {
        self.past.as_ref().is_some_and(|past| past.suffered[signal])
    }

    /// Returns the exporter at which items are lost, if the loss is one of delivery.
    fn losing_exporter(&self, loss: &Loss) -> Option<&Component> {
        let id =
            loss.component.as_ref().filter(|_| matches!(loss.cause, Cause::Failing | Cause::Stuck | Cause::Backlog))?;
        self.process.find(Kind::Exporter, loss.signal, id)
    }

    /// Returns `true` if the exporter of a loss has worked in this process, so that its backend is the likelier cause:
    /// it has kept up with the present traffic, or it has delivered and then sent nothing for a whole interval.
    pub(super) fn is_interrupted(&self, loss: &Loss) -> bool {
        self.losing_exporter(loss).filter(|exporter| exporter.has_delivered()).is_some_and(|exporter| {
            let proven = u64::from(self.process.proven_per_minute[loss.signal]);
            let has_kept_up = proven > 0 && proven * 4 >= self.per_minute(loss.signal).offered() * 3;
            let mut steps = exporter.steps[..self.process.intervals()].iter();
            has_kept_up || steps.any(|step| step.passed == 0 && (step.dropped > 0 || step.queue > 0))
        })
    }

    /// Returns `true` if a receiver that was dry got at least half of its past items before the latest export.
    pub(super) fn has_source_returned(&self, loss: &Loss) -> bool {
        let has_returned = || {
            let id = loss.component.as_ref().filter(|_| loss.cause.source() == Some(Kind::Receiver))?;
            let past = self.past.as_ref()?;
            let expected = past.expected(past.find(Kind::Receiver, loss.signal, id)?, self.process.lengths_ms[0]);
            Some(f64::from(self.process.find(Kind::Receiver, loss.signal, id)?.steps[0].passed) * 2.0 >= expected)
        };
        has_returned().unwrap_or(false)
    }

    /// Returns the items per minute that the agent accepted before other agents could hand senders over to it; `None` if
    /// that rate was too irregular to show a gain. It is zero if the agent's own senders have left at its restart.
    pub(super) fn accepted_before_gain(&self, signal: Signal) -> Option<u64> {
        let process = self.baseline();
        let activity = process.of(Kind::Receiver, signal).fold(0, |all, receiver| all | receiver.activity);
        let busy_intervals = u32::BITS - activity.leading_zeros();
        if self.restarted && busy_intervals + 1 < process.seen_intervals.min(u32::BITS) {
            return Some(0);
        }
        self.past.as_ref().filter(|past| past.is_even[signal]).map(|past| past.per_minute[signal].accepted)
    }

    pub(super) fn is_fresh(&self) -> bool {
        self.age_ms.is_some_and(|age_ms| age_ms < overdue_ms(self.interval_ms))
    }

    pub(super) fn has_missed_an_export(&self) -> bool {
        let lengths_ms = &self.process.lengths_ms[..self.process.intervals()];
        lengths_ms.iter().chain(&self.age_ms).any(|gap_ms| gap_ms / 3 > self.interval_ms / 2)
    }

    /// Returns the time within which an agent of the control must have delivered in order to rule an outage out. That is
    /// the least time for which a confirmed loss has lasted.
    pub(super) fn lasted_ms(&self, loss: &Loss) -> u64 {
        let age_ms = self.age_ms.unwrap_or(0);
        let by_export = lasted_in(&self.process, loss).saturating_add(age_ms);
        let Some(minutes) = &self.minutes else {
            return by_export;
        };
        // An outage would have to begin with the restart. Waiting a minute for the control costs more than that risk.
        if self.losing_exporter(loss).is_some_and(|exporter| !exporter.has_delivered()) {
            return u64::MAX;
        }
        let shows_in = |interval| {
            loss.cause == Cause::Backlog || minutes.process.loss(loss.signal, interval, SUFFERING_PERCENT).is_some()
        };
        if minutes.process.intervals() > 1 && shows_in(0) && shows_in(1) {
            lasted_in(&minutes.process, loss).saturating_add(minutes.pending_ms).saturating_add(age_ms)
        } else {
            by_export
        }
    }

    /// Returns whether a new owner may still be waiting for the agent's next export.
    pub(super) fn is_awaited(&self) -> bool {
        self.age_ms.is_none() && self.taken_over_ms.is_some_and(|ms| ms < overdue_ms(self.interval_ms))
    }
}

/// Returns the least time from the start of a loss that two intervals show to the end of the later one. The loss may have
/// begun just before an export.
fn lasted_in(process: &Process, loss: &Loss) -> u64 {
    let is_silent = |exporter: &Component| exporter.steps[2].passed == 0 && exporter.steps[2].queue > 0;
    let in_all_intervals = match loss.cause {
        Cause::Failing | Cause::Refusing => process.loss(loss.signal, 2, SUFFERING_PERCENT).is_some(),
        Cause::Stuck => process.of(Kind::Exporter, loss.signal).any(is_silent),
        Cause::Backlog => true,
        // No outage of a backend looks like these under irregular traffic.
        Cause::Filtered | Cause::Missing | Cause::Silent | Cause::Fallen | Cause::Unmade => return u64::MAX,
    };
    process.lengths_ms[..=usize::from(in_all_intervals)].iter().fold(0, |sum, ms| sum.saturating_add(*ms))
}

/// The summary of a process that ran before the offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Past {
    pub(crate) components: Box<[PastComponent]>,
    /// Whether the signal was being lost at the end.
    pub(super) suffered: PerSignal<bool>,
    /// The items per minute in the time that the components count.
    pub(super) per_minute: PerSignal<Counts>,
    /// Whether the signal had about the same traffic in each of the last intervals.
    is_even: PerSignal<bool>,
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
    pub(super) steady: bool,
}

impl Past {
    /// Like [`Self::of`], for a process that may also have minutes.
    pub(crate) fn with_minutes(process: &Process, minutes: Option<&Minutes>) -> Self {
        Self { suffered: suffered_at_end(process), ..Self::of(Minutes::baseline(minutes, process)) }
    }

    pub(crate) fn of(process: &Process) -> Self {
        let known = 0..process.intervals();
        // The export at shutdown can end an interval that is too short for a rate.
        let whole = usize::from(known.len() > 1 && process.lengths_ms[0] < process.lengths_ms[1] / 2)..known.end;
        let is_even = PerSignal::from_fn(|signal| {
            let traffic = |interval| process.counts(signal, interval).traffic();
            whole.len() > 1
                && whole.clone().all(|it| traffic(it) >= MIN_ITEMS)
                && process.is_even(whole.clone(), traffic)
        });
        let per_minute_in = |signal, intervals: Range<usize>| {
            let elapsed_ms =
                process.lengths_ms[intervals.clone()].iter().fold(1, |sum: u64, ms| sum.saturating_add(*ms));
            process
                .sum(signal, |component| component.items(intervals.clone()))
                .map(|items| items * MINUTE_MS / elapsed_ms)
        };
        // If the traffic has just fallen, the higher level before that is no longer to be expected.
        let recent = PerSignal::from_fn(|signal| {
            let latest = 0..(whole.start + 1).min(known.end);
            let [now, usual] = [&latest, &known].map(|intervals| per_minute_in(signal, intervals.clone()).exported());
            if now > 0 && now < usual - usual / 3 { latest } else { known.clone() }
        });
        let components = process.components.iter().filter(|component| component.kind != Kind::Processor);
        let components = components.map(|component| {
            let life = (component.passed, component.dropped);
            let (passed, dropped) =
                if is_even[component.signal] { component.items(recent[component.signal].clone()) } else { life };
            PastComponent {
                kind: component.kind,
                signal: component.signal,
                id: Arc::clone(&component.id),
                items: passed + if component.kind == Kind::Exporter { dropped } else { 0 },
                active: component.activity & RECENT != 0 || (known.len() < 2 && component.passed > 0),
                steady: is_steady(component, process.seen_intervals),
            }
        });
        let suffered = suffered_at_end(process);
        let per_minute = PerSignal::from_fn(|signal| per_minute_in(signal, recent[signal].clone()));
        Self { components: components.collect(), suffered, per_minute, is_even, is_brief: known.len() < INTERVALS }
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

/// Returns the signals that a process lost in its last two intervals. The very last one may be cut short by a shutdown.
fn suffered_at_end(process: &Process) -> PerSignal<bool> {
    let last_two = 0..process.intervals().min(2);
    PerSignal::from_fn(|signal| {
        last_two.clone().any(|interval| process.loss(signal, interval, SUFFERING_PERCENT).is_some())
    })
}

/// Returns whether a component has counted items in every interval since its traffic began, as far as 32 intervals
/// back, apart from one short lull, such as a restart of the senders. The latest interval may be empty, because a
/// shutdown can cut it short.
pub(super) fn is_steady(component: &Component, seen: u32) -> bool {
    let skipped = u32::from(component.activity & 1 == 0);
    let activity = component.activity >> skipped;
    let (run, busy) = (activity.trailing_ones(), activity.count_ones());
    let empty = u32::BITS - activity.leading_zeros() - busy;
    let runs = (activity & !(activity << 1)).count_ones();
    // A short run after a long silence is a burst.
    let is_whole_life = runs == 1 && run + skipped + 1 >= seen;
    run >= 2 && runs <= 2 && (busy >= STEADY_INTERVALS * (1 + empty) || is_whole_life)
}

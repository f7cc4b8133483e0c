//! The facts about one agent that its owner gives to the data gate.

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::past::Past;
use crate::{
    export::Kind,
    hour::MINUTE_MS,
    loss::{Cause, Loss, SUFFERING_PERCENT},
    process::{Component, IntervalCounts, Process},
    signal::{Counts, Signal},
};

/// The time between exports, unless the operator has changed it.
pub(crate) const DEFAULT_INTERVAL_MS: u64 = 60_000;
/// The time between the exports of the agents that a rollout asks for frequent metrics.
pub const FREQUENT_INTERVAL_MS: u64 = 10_000;
/// Fewer items in an interval are no evidence.
pub(super) const MIN_ITEMS: u64 = 10;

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

    /// Returns `true` if the past is unknown, or too short to show the agent's usual traffic.
    pub(super) fn lacks_past(&self) -> bool {
        self.past.as_ref().is_none_or(|past| past.is_brief)
    }

    /// Returns `true` unless the agent is known to have had too little traffic for a verdict.
    pub(super) fn may_be_busy(&self) -> bool {
        self.lacks_past() || Signal::ALL.into_iter().any(|signal| self.past_per_minute(signal).traffic() >= MIN_ITEMS)
    }

    /// Returns `true` if the agent was losing the signal just before the offer.
    pub(super) fn had_loss_before(&self, signal: Signal) -> bool {
        self.past.as_ref().is_some_and(|past| past.had_loss[signal])
    }

    /// Returns the exporter at which items are lost, if the loss is one of delivery.
    fn losing_exporter(&self, loss: &Loss) -> Option<&Component> {
        if !matches!(loss.cause, Cause::Failing | Cause::Stuck | Cause::Backlog) {
            return None;
        }
        self.process.find(Kind::Exporter, loss.signal, loss.component.as_ref()?)
    }

    /// Returns `true` if the exporter of a loss has worked in this process, so that its backend is the likelier cause:
    /// it has kept up with the present traffic, or it has delivered and then sent nothing for a whole interval.
    pub(super) fn is_interrupted(&self, loss: &Loss) -> bool {
        self.losing_exporter(loss).filter(|exporter| exporter.has_delivered()).is_some_and(|exporter| {
            let proven = u64::from(self.process.proven_per_minute[loss.signal]);
            let has_kept_up = proven > 0 && proven * 4 >= self.per_minute(loss.signal).offered() * 3;
            let mut steps = exporter.steps[..self.process.intervals()].iter();
            has_kept_up || steps.any(is_stalled)
        })
    }

    /// Returns `true` if an exporter that sent nothing for a whole minute has delivered again before the latest export.
    pub(super) fn has_exporter_resumed(&self, loss: &Loss) -> bool {
        let (Some(exporter), Some(minutes)) = (self.losing_exporter(loss), &self.minutes) else {
            return false;
        };
        let by_minute = minutes.process.find(Kind::Exporter, loss.signal, &exporter.id);
        let latest = exporter.steps[0];
        let delivers = exporter.has_delivered() && latest.passed > 0 && latest.dropped == 0;
        delivers && by_minute.is_some_and(|earlier| earlier.steps[..minutes.process.intervals()].iter().any(is_stalled))
    }

    /// Returns `true` if a receiver that was dry got at least half of its past items before the latest export.
    pub(super) fn has_source_returned(&self, loss: &Loss) -> bool {
        let has_returned = || {
            let id = loss.component.as_ref()?;
            let past = self.past.as_ref()?;
            let expected = past.expected(past.find(Kind::Receiver, loss.signal, id)?, self.process.lengths_ms[0]);
            Some(f64::from(self.process.find(Kind::Receiver, loss.signal, id)?.steps[0].passed) * 2.0 >= expected)
        };
        loss.cause.source() == Some(Kind::Receiver) && has_returned().unwrap_or(false)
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

    /// Returns `true` if the agent has exported recently, so that its next export is not overdue.
    pub(super) fn is_fresh(&self) -> bool {
        self.age_ms.is_some_and(|age_ms| age_ms < overdue_ms(self.interval_ms))
    }

    /// Returns `true` if a recent gap between exports was more than half as long again as the usual interval.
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

/// Returns `true` if an exporter had items to send in an interval, and sent none.
fn is_stalled(step: &IntervalCounts) -> bool {
    step.passed == 0 && (step.dropped > 0 || step.queue > 0)
}

/// Returns the least time from the start of a loss that two intervals show to the end of the later one. The loss may have
/// begun just before an export.
fn lasted_in(process: &Process, loss: &Loss) -> u64 {
    let is_silent = |exporter: &Component| exporter.steps[2].passed == 0 && exporter.steps[2].queue > 0;
    let in_all_intervals = match loss.cause {
        Cause::Failing | Cause::Refusing => process.loss(loss.signal, 2, SUFFERING_PERCENT).is_some(),
        Cause::Stuck => process.of(Kind::Exporter, loss.signal).any(is_silent),
        Cause::Backlog => true,
        // An outage of a backend cannot cause these losses, so it does not matter when the control has delivered.
        Cause::Filtered | Cause::Missing | Cause::Silent | Cause::Fallen | Cause::Unmade => return u64::MAX,
    };
    process.lengths_ms[..=usize::from(in_all_intervals)].iter().fold(0, |sum, ms| sum.saturating_add(*ms))
}

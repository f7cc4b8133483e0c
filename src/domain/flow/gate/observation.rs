//! Finds out what the counters of one agent show, before any explanation of a loss is considered.

use ampora_comparison::Rate;

use super::{
    Canary, Change,
    control::{Control, UsualShare},
    evidence::{DEFAULT_INTERVAL_MS, Evidence, FREQUENT_INTERVAL_MS, overdue_ms},
    finding::{Finding, SignalCheck},
    past::Past,
};
use crate::{
    loss::{Cause, Loss},
    process::{INTERVALS, Process},
    signal::{PerSignal, Signal},
};

/// A control of fewer agents does not show how much agents differ in their traffic.
const SMALL_CONTROL: usize = 10;

/// The type of the processor that drops items at once. Others, such as a tail sampler, may only be holding them.
const FILTER_PROCESSOR: &str = "filter";

/// The knowledge about the data of one agent on the new revision.
pub(super) enum Observation {
    /// It has exported under the revision.
    Exported(Box<PerSignal<Finding>>),
    /// Its first export under the revision is still to come.
    Awaited,
    /// It reported before the offer or after it, and no longer does.
    Stopped,
    /// It did not report before, and has not since.
    NeverReported,
}

impl Observation {
    pub(super) fn finding(&self, signal: Signal) -> Option<&Finding> {
        if let Self::Exported(findings) = self { Some(&findings[signal]) } else { None }
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = &Finding> {
        Signal::ALL.into_iter().filter_map(|signal| self.finding(signal))
    }

    /// Iterates over the losses that are confirmed or suspected.
    pub(super) fn losses(&self) -> impl Iterator<Item = &Loss> {
        self.findings().filter_map(Finding::loss)
    }
}

/// Counts the agents that lose a signal or seem to, among those with traffic.
pub(super) fn rate_of_loss(observations: &[Observation], signal: Signal) -> Rate {
    let mut rate = Rate::default();
    for finding in observations.iter().filter_map(|observation| observation.finding(signal)) {
        rate.signs += u32::from(finding.loss().is_some());
        rate.exposure += u64::from(!matches!(finding, Finding::Waiting | Finding::Quiet));
    }
    rate
}

/// The expectations that every agent must meet under a change.
pub(super) struct Expectations<'a> {
    change: &'a Change,
    control: Control<'a>,
    usual_shares: PerSignal<Option<UsualShare>>,
    /// The past for agents that have none of their own.
    usual_past: Option<Past>,
}

impl<'a> Expectations<'a> {
    /// `needs_past` says whether any agent that will be observed lacks a past.
    pub(super) fn new(change: &'a Change, control: Control<'a>, needs_past: bool) -> Self {
        Self {
            change,
            control,
            usual_shares: PerSignal::from_fn(|signal| control.usual_share(signal)),
            usual_past: if needs_past { control.usual_past() } else { None },
        }
    }

    pub(super) fn observe(&self, canary: &Canary) -> Observation {
        let evidence = &canary.evidence;
        if canary.intervals() > 0 && evidence.is_fresh() {
            return Observation::Exported(Box::new(PerSignal::from_fn(|signal| self.finding(canary, signal))));
        }
        // A frequent reporter gets as much time as the others. It may have the usual interval with the new revision, and
        // a polling agent that has ended seems to be connected for more than a minute.
        let has_own_interval = evidence.interval_ms < FREQUENT_INTERVAL_MS / 2;
        let interval_ms =
            if has_own_interval { evidence.interval_ms } else { evidence.interval_ms.max(DEFAULT_INTERVAL_MS) };
        let has_passed = |ms: u64| ms >= overdue_ms(interval_ms);
        let is_overdue = evidence.age_ms.is_none_or(has_passed) && canary.confirmed_ms_ago.is_some_and(has_passed);
        if is_overdue && (evidence.past.is_some() || evidence.restarted) {
            Observation::Stopped
        } else if evidence.past.is_some() || evidence.restarted || evidence.is_fresh() || evidence.is_awaited() {
            Observation::Awaited
        } else if evidence.taken_over_ms.is_none() {
            Observation::NeverReported
        } else if is_overdue && self.control.mostly(Evidence::is_fresh) {
            // The past was lost with an owner, so the control shows whether the agent is likely to have reported.
            Observation::Stopped
        } else if self.control.mostly(|agent| agent.is_fresh() || agent.is_awaited()) {
            Observation::Awaited
        } else {
            Observation::NeverReported
        }
    }

    /// Judges one signal. Frequent exports decide only about the losses that the collector counts itself. All others
    /// are inferred from rates, which need whole minutes: a scraper or a tail sampler is silent for many seconds.
    pub(super) fn finding(&self, canary: &Canary, signal: Signal) -> Finding {
        let evidence = &canary.evidence;
        let by_export = self.finding_in(&evidence.process, canary.intervals(), canary, signal);
        let Some(minutes) = &evidence.minutes else {
            return by_export;
        };
        let by_minute = self.finding_in(&minutes.process, canary.minutes(), canary, signal);
        let is_counted_by_export = by_export.loss().is_some_and(is_counted);
        if is_counted_by_export && matches!(by_export, Finding::Loses(_)) {
            return by_export;
        }
        if by_minute.loss().is_some_and(|loss| evidence.has_source_returned(loss)) {
            return Finding::Waiting;
        }
        if is_counted_by_export && !matches!(by_minute, Finding::Loses(_)) {
            return by_export;
        }
        if by_minute.loss().is_some() {
            return by_minute;
        }
        // If a receiver has changed, only whole minutes can show that none has dried up.
        let delivers = matches!(by_export, Finding::Delivers | Finding::Unjudged(_));
        if delivers && !self.change.difference.touches(signal) {
            return by_export;
        }
        let is_traffic_recent = by_minute == Finding::Quiet && by_export != Finding::Quiet;
        if is_traffic_recent && canary.minutes() < INTERVALS { Finding::Waiting } else { by_minute }
    }

    /// Judges one signal by the latest `intervals` of `process`.
    fn finding_in(&self, process: &Process, intervals: usize, canary: &Canary, signal: Signal) -> Finding {
        let evidence = &canary.evidence;
        // The past of an agent on its second try is short, but it has just shown the agent's traffic on the old revision.
        let lacks_past = if canary.is_second_try { evidence.past.is_none() } else { evidence.lacks_past() };
        let difference = &self.change.difference;
        let check = SignalCheck {
            evidence,
            process,
            signal,
            intervals,
            usual_share: self.usual_shares[signal],
            usual_past: if lacks_past { self.usual_past.as_ref() } else { None },
            has_small_control: self.control.reporting().count() < SMALL_CONTROL,
            kept_share: f64::from(100u8.saturating_sub(self.change.expected_drop[signal])) / 100.0,
            difference: Some(difference),
        };
        let finding = check.finding();
        // Without a past, only the old revision can show whether the signal should have traffic.
        let needs_control = finding == Finding::Quiet && difference.touches(signal) && lacks_past;
        if needs_control && self.control.is_awaited() { Finding::Waiting } else { finding }
    }
}

/// Returns `true` if a counter of the collector shows the loss itself.
fn is_counted(loss: &Loss) -> bool {
    match loss.cause {
        Cause::Failing | Cause::Stuck | Cause::Refusing => true,
        Cause::Filtered => loss.component.as_ref().and_then(|id| id.split('/').next()) == Some(FILTER_PROCESSOR),
        Cause::Backlog | Cause::Missing | Cause::Silent | Cause::Fallen | Cause::Unmade => false,
    }
}

impl Canary {
    /// Returns the number of latest intervals between exports in which the agent ran the new revision.
    pub(super) fn intervals(&self) -> usize {
        self.evidence.age_ms.map_or(0, |age_ms| self.intervals_in(&self.evidence.process, age_ms))
    }

    /// Like [`Self::intervals`], for intervals of about a minute.
    pub(super) fn minutes(&self) -> usize {
        match (&self.evidence.minutes, self.evidence.age_ms) {
            (Some(minutes), Some(age_ms)) => self.intervals_in(&minutes.process, age_ms + minutes.pending_ms),
            _ => self.intervals(),
        }
    }

    /// `age_ms` is the time since the end of the latest interval of `process`.
    fn intervals_in(&self, process: &Process, mut age_ms: u64) -> usize {
        let Some(confirmed_ms_ago) = self.confirmed_ms_ago else {
            return 0;
        };
        if self.evidence.restarted {
            return process.intervals();
        }
        // The process is older than the offer. Its first export after the offer may be the last one of the old revision.
        // If it goes on exporting after the confirmation, the new revision needed no restart.
        let began_after_confirmation = |length_ms: &&u64| {
            age_ms = age_ms.saturating_add(**length_ms);
            age_ms < confirmed_ms_ago
        };
        process.lengths_ms[..process.intervals()].iter().take_while(began_after_confirmation).count()
    }
}

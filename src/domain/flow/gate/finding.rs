//! Judges one signal of one agent.

use std::sync::Arc;

use super::evidence::{Evidence, MIN_ITEMS, Past};
use crate::{
    loss::{Cause, Loss, SUFFERING_PERCENT},
    process::{Component, INTERVALS, Process},
    sample::Kind,
    signal::Signal,
};

/// A release loses items if more than this percentage is refused or fails. The distance to [`SUFFERING_PERCENT`]
/// keeps a rate of failures that both releases share from falling on different sides by chance.
const LOSING_PERCENT: u64 = 5;
/// Senders may take this long to find a restarted collector, however short the interval between exports is.
const RECONNECT_MS: u64 = 10_000;
/// Traffic that begins in a process younger than this is worth another export.
const PATIENCE_MS: u64 = 270_000;
/// An exporter that got this share of the accepted items gets a copy of all, and is not the end of one route.
const COPY_SHARE: f64 = 0.9;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// Two successive intervals show the loss.
    Loses(Loss),
    /// One interval shows the loss, and no later one contradicts it.
    Suspect(Loss),
    Delivers,
    /// The next exports may bring evidence.
    Waiting,
    /// There is too little traffic.
    Quiet,
}

/// One signal of one agent, and the expectations for it.
pub(super) struct Case<'a> {
    pub(super) evidence: &'a Evidence,
    pub(super) signal: Signal,
    /// The number of latest intervals in which the agent ran the release that is judged.
    pub(super) intervals: usize,
    /// The share of [`Past::share`] among the agents on the old release, for an agent without a past.
    pub(super) usual_share: Option<f64>,
    /// The past of the agents on the old release, for an agent whose own past is not known well.
    pub(super) usual_past: Option<&'a Past>,
    /// The share of items that the change is declared to keep.
    pub(super) kept: f64,
    /// Whether the change touches the signal's receivers or pipelines.
    pub(super) touched: bool,
}

impl Case<'_> {
    fn process(&self) -> &Process {
        &self.evidence.process
    }

    fn past(&self) -> Option<&Past> {
        self.evidence.past.as_ref()
    }

    /// Judges an agent on the new release.
    pub(super) fn finding(&self) -> Finding {
        let is_complete = self.intervals == INTERVALS && self.evidence.uptime_ms >= RECONNECT_MS;
        let (latest, before) = (self.loss(0, LOSING_PERCENT), self.loss(1, LOSING_PERCENT));
        let is_backlog = |loss: &Loss| loss.cause == Cause::Backlog;
        // Without later traffic, nothing contradicts a loss.
        let last_busy = (0..self.intervals).find(|interval| self.had_traffic(*interval));
        let lingering = last_busy.and_then(|interval| self.process().loss(self.signal, interval, LOSING_PERCENT));
        match (latest, before, self.silence()) {
            // A short outage can leave a backlog in one interval and stop the exporter in the other.
            (Some(loss), Some(before), _) if is_backlog(&loss) == is_backlog(&before) => Finding::Loses(loss),
            (Some(loss), _, _) => Finding::Suspect(loss),
            (None, _, Some(loss)) if is_complete => Finding::Loses(loss),
            (None, _, Some(loss)) if self.intervals > 1 => Finding::Suspect(loss),
            _ if let Some(loss) = lingering => Finding::Suspect(loss),
            _ if self.had_traffic(1) => Finding::Delivers,
            (None, Some(loss), _) => Finding::Suspect(loss),
            _ if self.had_traffic(0) && self.evidence.uptime_ms < PATIENCE_MS => Finding::Waiting,
            _ if self.had_traffic(2) => Finding::Delivers,
            _ if !is_complete && self.past().is_some_and(|past| past.was_active(self.signal)) => Finding::Waiting,
            _ => Finding::Quiet,
        }
    }

    /// Returns whether an agent on the old release shows any sign of a loss.
    pub(super) fn suffers(&self) -> bool {
        (0..self.intervals).any(|interval| {
            let counted = self.process().loss(self.signal, interval, SUFFERING_PERCENT);
            counted.or_else(|| self.loss(interval, SUFFERING_PERCENT)).is_some()
        })
    }

    pub(super) fn had_traffic(&self, interval: usize) -> bool {
        interval < self.intervals && self.process().counts(self.signal, interval).traffic() >= MIN_ITEMS
    }

    /// Returns the loss in an interval. The interval before it must be known: its items have had time to leave.
    fn loss(&self, interval: usize, percent: u64) -> Option<Loss> {
        if interval + 1 >= self.intervals {
            return None;
        }
        let counted = self.process().loss(self.signal, interval, percent);
        let is_evidence =
            |loss: &Loss| loss.cause == Cause::Stuck || (interval..=interval + 1).any(|i| self.had_traffic(i));
        (counted.filter(is_evidence))
            .or_else(|| self.backlog(interval))
            .or_else(|| self.shortfall(interval))
            .or_else(|| self.missing_copy(interval))
    }

    /// Returns the items that should be sent for each accepted one. Giving up a copy is no loss.
    fn expected_share(&self) -> f64 {
        // Without any comparison, only a collector that sends nothing at all is known to lose.
        let sends = || self.process().components.iter().any(|other| other.kind == Kind::Exporter && other.passed > 0);
        let share = self.past().and_then(|past| past.share(self.signal)).or(self.usual_share);
        share.unwrap_or_else(|| if sends() { 0.0 } else { 1.0 }).min(1.0) * self.kept
    }

    /// Returns the share of the accepted items that an exporter got in the past.
    fn past_share_of(&self, exporter: &str) -> Option<f64> {
        let past = self.past().filter(|past| past.share(self.signal).is_some())?;
        let exporter = past.of_kind(Kind::Exporter, self.signal).find(|other| &*other.id == exporter)?;
        Some(exporter.items as f64 / past.items(Kind::Receiver, self.signal) as f64)
    }

    /// Returns whether traffic was steady in the past, and is about the same in all known intervals.
    fn is_steady(&self) -> bool {
        let accepted = || (0..self.intervals).map(|interval| self.process().counts(self.signal, interval).accepted);
        accepted().min().zip(accepted().max()).is_some_and(|(least, most)| least >= most - most / 4)
            && self.past().is_some_and(|past| past.of_kind(Kind::Receiver, self.signal).any(|receiver| receiver.steady))
    }

    /// Finds a queue that grows under steady traffic. Under bursts, a growing queue is doing its job.
    fn backlog(&self, interval: usize) -> Option<Loss> {
        self.lagging_exporter(interval).filter(|_| self.is_steady()).map(|exporter| Loss::at(exporter, Cause::Backlog))
    }

    /// Returns whether a queue has grown like a backlog, even if the traffic is not known to be steady.
    pub(super) fn may_have_backlog(&self) -> bool {
        (1..self.intervals).any(|before| self.lagging_exporter(before - 1).is_some())
    }

    fn lagging_exporter(&self, interval: usize) -> Option<&Component> {
        let accepted = self.process().counts(self.signal, interval).accepted;
        self.process().of(Kind::Exporter, self.signal).find(|exporter| {
            let (step, before) = (exporter.steps[interval], exporter.steps[interval + 1]);
            let share =
                self.past_share_of(&exporter.id).map_or_else(|| self.expected_share(), |share| share * self.kept);
            let grows = before.queue >= exporter.queue_capacity / 50 && before.queue > 0 && step.queue > before.queue;
            grows && falls_short(step.passed.into(), accepted, share, 0.75)
        })
    }

    /// Finds that all exporters together have handled less than half of the expected items.
    fn shortfall(&self, interval: usize) -> Option<Loss> {
        let (process, share) = (self.process(), self.expected_share());
        let [later, earlier] = [interval, interval + 1].map(|i| process.counts(self.signal, i));
        let waiting = process.of(Kind::Exporter, self.signal).find(|exporter| exporter.steps[interval].queue > 0);
        // Processors count at once. If they explain the gap and no burst is queued, there is no delay to allow for.
        let explained = later.filtered > 0 && (later.filtered + later.sent) as f64 >= later.accepted as f64 * 0.9;
        let is_drained = waiting.is_none() || self.is_steady();
        let filtered = explained && is_drained && falls_short(later.exported(), later.accepted, share, 0.5);
        if !filtered && !falls_short(later.exported() + earlier.exported(), earlier.accepted, share, 0.5) {
            return None;
        }
        let both = interval..interval + 2;
        let filter = process.of(Kind::Processor, self.signal).max_by_key(|processor| processor.items(both.clone()).1);
        let filter = filter.filter(|filter| filtered || filter.items(both).1 * 2 >= earlier.accepted);
        match (waiting.filter(|_| !filtered), filter) {
            // A queue that drains after a burst has lost nothing.
            (Some(exporter), _) if exporter.steps[interval].queue < exporter.steps[interval + 1].queue => None,
            (_, Some(filter)) => Some(Loss::at(filter, Cause::Filtered)),
            (Some(exporter), None) => Some(Loss::at(exporter, Cause::Backlog)),
            (None, None) => {
                Some(Loss { signal: self.signal, cause: Cause::Missing, component: None, destination: None })
            }
        }
    }

    /// Finds an exporter that got a copy of all items and now gets few, although no other exporter has taken them over.
    fn missing_copy(&self, interval: usize) -> Option<Loss> {
        let total_share = self.past()?.share(self.signal)?;
        let [later, earlier] = [interval, interval + 1].map(|i| self.process().counts(self.signal, i));
        let starved = self.process().of(Kind::Exporter, self.signal).find(|exporter| {
            let (sent, failed) = exporter.items(interval..interval + 2);
            self.past_share_of(&exporter.id).is_some_and(|share| {
                (COPY_SHARE..=total_share - 0.5).contains(&share)
                    && exporter.steps[interval].queue == 0
                    && falls_short(sent + failed, earlier.accepted, share * self.kept, 0.5)
                    && falls_short(later.exported(), later.accepted, (total_share - share / 2.0) * self.kept, 1.0)
            })
        });
        starved.map(|exporter| Loss::at(exporter, Cause::Missing))
    }

    /// Finds a receiver that had steady traffic and has had none since the restart.
    fn silence(&self) -> Option<Loss> {
        let usual_past = self.usual_past.filter(|_| self.past().is_none_or(|past| past.was_active(self.signal)));
        let past = usual_past.or(self.past()).filter(|_| self.touched && self.evidence.restarted)?;
        let before = || past.of_kind(Kind::Receiver, self.signal);
        let receiving = || self.process().of(Kind::Receiver, self.signal).filter(|now| now.passed + now.dropped > 0);
        if receiving().any(|now| before().all(|earlier| earlier.id != now.id)) {
            // The traffic may have moved to the new receiver.
            return None;
        }
        let silent = || before().filter(|earlier| earlier.steady && receiving().all(|now| now.id != earlier.id));
        let lost: u64 = silent().map(|receiver| receiver.items).sum();
        let declared = past.items(Kind::Receiver, self.signal) as f64 * (1.0 - self.kept);
        let receiver = silent().max_by_key(|receiver| receiver.items)?;
        let component = Some(Arc::clone(&receiver.id));
        let loss = Loss { signal: self.signal, cause: Cause::Silent, component, destination: None };
        (lost >= MIN_ITEMS && lost as f64 > declared).then_some(loss)
    }
}

/// Returns whether `sent` is less than `fraction` of the items expected of `accepted`, and enough were expected.
fn falls_short(sent: u64, accepted: u64, share: f64, fraction: f64) -> bool {
    let expected = accepted as f64 * share;
    expected >= MIN_ITEMS as f64 && (sent as f64) < expected * fraction
}

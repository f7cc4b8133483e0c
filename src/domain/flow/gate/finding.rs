//! Judges one signal of one agent.

use std::sync::Arc;

use super::{
    Difference,
    control::UsualShare,
    evidence::{Evidence, MIN_ITEMS, Past, PastComponent},
};
use crate::{
    export::Kind,
    loss::{Cause, Loss, SUFFERING_PERCENT},
    packed::whole,
    process::{Component, INTERVALS, Process},
    signal::Signal,
};

/// A release loses items if more than this percentage is refused or fails. The distance to [`SUFFERING_PERCENT`]
/// keeps a rate of failures that both releases share from falling on different sides by chance.
const LOSING_PERCENT: u64 = 5;
/// Senders may take this long to find a restarted collector, however short the interval between exports is.
const RECONNECT_MS: u64 = 10_000;
/// Traffic that begins in a process younger than this is worth another export.
const PATIENCE_MS: u64 = 270_000;
/// The time for which a changed exporter may take to show that items leave its buffer. Behind a `batch` processor, a
/// gateway's queue overflows after 200 s. Four exports at the usual interval must fit into the rollout's own patience.
const BUFFER_PATIENCE_MS: u64 = 230_000;
/// The reason why an exporter cannot be judged that is still provisional after that time.
const STILL_PROVISIONAL: &str = "has not yet shown that the items in its buffer arrive";
/// An exporter that got this share of the accepted items gets a copy of all, and is not the end of one route.
const COPY_SHARE: f64 = 0.9;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// Two successive intervals show the loss.
    Loses(Loss),
    /// One interval shows the loss, and no later one contradicts it.
    Suspect(Loss),
    Delivers,
    /// No loss is known, but the counters would not show one.
    Unjudged(Gap),
    /// The next exports may bring evidence.
    Waiting,
    /// There is too little traffic.
    Quiet,
}

impl Finding {
    /// Returns the loss, whether it is confirmed or suspected.
    pub(super) fn loss(&self) -> Option<&Loss> {
        if let Self::Loses(loss) | Self::Suspect(loss) = self { Some(loss) } else { None }
    }
}

/// The reason why counters cannot show a loss.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gap {
    /// This exporter counts items as sent without having delivered them, for this reason.
    Unconfirmed(Arc<str>, &'static str),
    /// Items vanish, and this unknown component has no counters.
    Unknown(Arc<str>),
    /// Items arrive, and no exporter counts any. A connector may take them all.
    Uncounted,
}

/// One signal of one agent, and the expectations for it.
pub(super) struct Case<'a> {
    pub(super) evidence: &'a Evidence,
    /// The intervals that are judged: those between the agent's exports, or its whole minutes.
    pub(super) process: &'a Process,
    pub(super) signal: Signal,
    /// The number of latest intervals in which the agent ran the release that is judged.
    pub(super) intervals: usize,
    /// The share of [`Past::share`] among the agents on the old release.
    pub(super) usual_share: Option<UsualShare>,
    /// The past of the agents on the old release, for an agent whose own past is not known well.
    pub(super) usual_past: Option<&'a Past>,
    /// Whether that past is taken from too few agents to show how much they differ.
    pub(super) has_small_control: bool,
    /// The share of items that the change is declared to keep.
    pub(super) kept: f64,
    /// The difference between the releases; `None` for an agent on the old one.
    pub(super) difference: Option<&'a Difference>,
}

impl<'a> Case<'a> {
    pub(super) fn of_control(evidence: &'a Evidence, process: &'a Process, signal: Signal) -> Self {
        Self {
            evidence,
            process,
            signal,
            intervals: process.intervals(),
            usual_share: None,
            usual_past: None,
            has_small_control: false,
            kept: 1.0,
            difference: None,
        }
    }

    pub(super) fn past(&self) -> Option<&'a Past> {
        self.evidence.past.as_ref()
    }

    /// Judges an agent on the new release.
    pub(super) fn finding(&self) -> Finding {
        let (process, signal) = (self.process, self.signal);
        let Some(Difference { old, new: wiring, changed_exporters, .. }) = self.difference else {
            return self.by_counters();
        };
        let mut unknown = wiring.unknown[signal].iter().filter(|(kind, id)| process.find(*kind, signal, id).is_none());
        let added = unknown.clone().find(|component| !old.unknown[signal].contains(component));
        let unknown = added.or(unknown.next()).map(|(_, id)| Gap::Unknown(Arc::clone(id)));
        let unconfirmed = process.of(Kind::Exporter, signal).find_map(|exporter| {
            let reason = wiring.unconfirmed.get(&exporter.id).filter(|_| exporter.passed > 0)?;
            Some(Gap::Unconfirmed(Arc::clone(&exporter.id), reason))
        });
        let provisional = process.of(Kind::Exporter, signal).find(|exporter| {
            exporter.is_provisional && exporter.passed > 0 && changed_exporters.contains(&exporter.id)
        });
        let unconfirmed =
            unconfirmed.or_else(|| Some(Gap::Unconfirmed(Arc::clone(&provisional?.id), STILL_PROVISIONAL)));
        let is_uncounted = process.of(Kind::Exporter, signal).next().is_none()
            && !process.sum(signal, |component| (component.passed, component.dropped)).is_accounted_for();
        match (self.by_counters(), unknown) {
            (Finding::Loses(loss) | Finding::Suspect(loss), Some(gap)) if loss.cause == Cause::Missing => {
                // The past share allows for a component that was there before. It may still be innocent.
                if added.is_some() { Finding::Unjudged(gap) } else { Finding::Suspect(loss) }
            }
            (Finding::Delivers, unknown) if is_uncounted => Finding::Unjudged(unknown.unwrap_or(Gap::Uncounted)),
            (Finding::Delivers, _) if provisional.is_some() && self.evidence.uptime_ms < BUFFER_PATIENCE_MS => {
                Finding::Waiting
            }
            (Finding::Delivers, _) => unconfirmed.map_or(Finding::Delivers, Finding::Unjudged),
            (finding, _) => finding,
        }
    }

    /// Judges the agent as if every counter meant what it says.
    fn by_counters(&self) -> Finding {
        let is_complete = self.intervals == INTERVALS && self.evidence.uptime_ms >= RECONNECT_MS;
        let (latest, before) = (self.loss(0, LOSING_PERCENT), self.loss(1, LOSING_PERCENT));
        let is_backlog = |loss: &Loss| loss.cause == Cause::Backlog;
        // Without later traffic, nothing contradicts a loss.
        let last_busy = (0..self.intervals).find(|interval| self.had_traffic(*interval));
        let lingering = last_busy.and_then(|interval| self.process.loss(self.signal, interval, LOSING_PERCENT));
        match (latest, before, self.dry_source(0)) {
            // A short outage can leave a backlog in one interval and stop the exporter in the other.
            (Some(loss), Some(before), _) if is_backlog(&loss) == is_backlog(&before) => Finding::Loses(loss),
            (Some(loss), _, _) => Finding::Suspect(loss),
            (None, _, Some(loss)) if is_complete && self.dry_source(1).is_some() => Finding::Loses(loss),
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

    /// Returns whether an agent on the old revision fails, refuses or falls behind. It is judged by the rules for a
    /// canary, with a lower limit for failures. Filtering is no loss.
    pub(super) fn suffers(&self) -> bool {
        (0..self.intervals).any(|interval| {
            self.process.loss(self.signal, interval, SUFFERING_PERCENT).is_some()
                || self.loss(interval, SUFFERING_PERCENT).is_some_and(|loss| loss.cause == Cause::Backlog)
        })
    }

    pub(super) fn had_traffic(&self, interval: usize) -> bool {
        interval < self.intervals && self.process.counts(self.signal, interval).traffic() >= MIN_ITEMS
    }

    /// Returns the loss in an interval. The interval before it must be known: its items have had time to leave.
    fn loss(&self, interval: usize, percent: u64) -> Option<Loss> {
        if interval + 1 >= self.intervals {
            return None;
        }
        let counted = self.process.loss(self.signal, interval, percent);
        let is_evidence =
            |loss: &Loss| loss.cause == Cause::Stuck || (interval..=interval + 1).any(|i| self.had_traffic(i));
        (counted.filter(is_evidence)).or_else(|| self.backlog(interval)).or_else(|| {
            let by_share = self.shortfall(interval).or_else(|| self.missing_copy(interval));
            by_share.filter(|_| !self.delivers_as_before(interval))
        })
    }

    /// Returns the items that should be sent for each accepted one. Giving up a copy is no loss.
    fn expected_share(&self) -> f64 {
        // Without any comparison, only a collector that sends nothing at all is known to lose.
        let sends = || self.process.components.iter().any(|other| other.kind == Kind::Exporter && other.passed > 0);
        let own = self.past().and_then(|past| past.share(self.signal));
        let share = own.or_else(|| self.usual_share?.low).unwrap_or_else(|| if sends() { 0.0 } else { 1.0 });
        share.min(self.usual_share.map_or(1.0, |usual| usual.high)).min(1.0) * self.kept
    }

    /// Returns the accepted items to which the past share applies. A new receiver counts only in place of an old one.
    fn input(&self, interval: usize) -> u64 {
        let (process, signal) = (self.process, self.signal);
        let accepted = process.counts(signal, interval).accepted;
        let Some(past) = self.past().or(self.usual_past).filter(|past| past.share(signal).is_some()) else {
            return accepted;
        };
        let added = self.added_input(past, interval);
        let is_gone = |id: &str| process.find(Kind::Receiver, signal, id).is_none_or(|now| now.passed == 0);
        let gone = past.of_kind(Kind::Receiver, signal).filter(|earlier| is_gone(&earlier.id));
        let replaced: f64 = gone.map(|earlier| past.expected(earlier, process.lengths_ms[interval])).sum();
        accepted - added + added.min(whole(replaced))
    }

    /// Returns the items of the receivers that the past lacks.
    pub(super) fn added_input(&self, past: &Past, interval: usize) -> u64 {
        let receivers = self.process.of(Kind::Receiver, self.signal);
        let added = receivers.filter(|now| past.find(Kind::Receiver, self.signal, &now.id).is_none());
        added.map(|now| u64::from(now.steps[interval].passed)).sum()
    }

    /// Returns whether every exporter that remains, and all of them together, deliver about as much as before.
    fn delivers_as_before(&self, interval: usize) -> bool {
        let (process, signal) = (self.process, self.signal);
        let Some(past) = self.past().or(self.usual_past) else { return false };
        let expected = |earlier| past.expected(earlier, process.lengths_ms[interval]) * self.kept * 0.75;
        let holds = |earlier| {
            let (earlier, expected): (&PastComponent, _) = (earlier, expected(earlier));
            let now =
                process.find(Kind::Exporter, signal, &earlier.id).map(|now| u64::from(now.steps[interval].passed));
            now.unwrap_or_else(|| process.counts(signal, interval).sent) as f64 >= expected
        };
        let before = || past.of_kind(Kind::Exporter, signal);
        before().any(|earlier| earlier.steady && expected(earlier) >= MIN_ITEMS as f64) && before().all(holds)
    }

    /// Returns the share of the accepted items that an exporter got in the past.
    fn past_share_of(&self, exporter: &str) -> Option<f64> {
        let past = self.past().filter(|past| past.share(self.signal).is_some())?;
        let items = past.find(Kind::Exporter, self.signal, exporter)?.items;
        // Beyond that, connectors have made the items.
        Some((items as f64 / past.items(Kind::Receiver, self.signal) as f64).min(1.0))
    }

    /// Returns whether traffic was steady in the past, and is about the same in all known intervals.
    fn is_steady(&self) -> bool {
        let accepted = || (0..self.intervals).map(|interval| self.process.counts(self.signal, interval).accepted);
        accepted().min().zip(accepted().max()).is_some_and(|(least, most)| least >= most - most / 4)
            && self.past().is_some_and(|past| past.of_kind(Kind::Receiver, self.signal).any(|receiver| receiver.steady))
    }

    /// Finds a queue that grows under steady traffic. Under bursts, a growing queue is doing its job.
    fn backlog(&self, interval: usize) -> Option<Loss> {
        self.lagging_exporter(interval).filter(|_| self.is_steady()).map(|exporter| Loss::at(exporter, Cause::Backlog))
    }

    /// Returns whether a queue has grown like a backlog, even if the traffic is not known to be steady, or the agent was
    /// already as slow in its past.
    pub(super) fn may_have_backlog(&self) -> bool {
        let keeps_growing = |exporter: &Component| {
            let [latest, middle, earliest] = exporter.steps.map(|step| step.queue);
            self.intervals == INTERVALS && latest > middle && middle > earliest
        };
        let counts = self.process.sum(self.signal, |component| component.items(0..self.intervals));
        !counts.is_accounted_for() && self.process.of(Kind::Exporter, self.signal).any(keeps_growing)
            || (1..self.intervals).any(|before| self.lagging_exporter(before - 1).is_some())
    }

    fn lagging_exporter(&self, interval: usize) -> Option<&Component> {
        let accepted = self.input(interval);
        self.process.of(Kind::Exporter, self.signal).find(|exporter| {
            let (step, before) = (exporter.steps[interval], exporter.steps[interval + 1]);
            let share =
                self.past_share_of(&exporter.id).map_or_else(|| self.expected_share(), |share| share * self.kept);
            let grows = before.queue >= exporter.queue_capacity / 50 && before.queue > 0 && step.queue > before.queue;
            grows && falls_short(step.passed.into(), accepted, share, 0.75)
        })
    }

    /// Finds that all exporters together have handled less than half of the expected items.
    fn shortfall(&self, interval: usize) -> Option<Loss> {
        let (process, share) = (self.process, self.expected_share());
        let [later, earlier] = [interval, interval + 1].map(|i| process.counts(self.signal, i));
        let waiting = process.of(Kind::Exporter, self.signal).find(|exporter| exporter.steps[interval].queue > 0);
        // Processors count at once. If they explain the gap and no burst is queued, there is no delay to allow for.
        let explained = later.filtered > 0 && later.is_accounted_for();
        let is_drained = waiting.is_none() || self.is_steady();
        let filtered = explained && is_drained && falls_short(later.exported(), self.input(interval), share, 0.5);
        if !filtered && !falls_short(later.exported() + earlier.exported(), self.input(interval + 1), share, 0.5) {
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
        let exporters = self.past()?.of_kind(Kind::Exporter, self.signal);
        let total_share: f64 = exporters.filter_map(|exporter| self.past_share_of(&exporter.id)).sum();
        let total_share = total_share.min(self.usual_share.map_or(f64::MAX, |usual| usual.high));
        let exported = self.process.counts(self.signal, interval).exported();
        let starved = self.process.of(Kind::Exporter, self.signal).find(|exporter| {
            let (sent, failed) = exporter.items(interval..interval + 2);
            self.past_share_of(&exporter.id).is_some_and(|share| {
                (COPY_SHARE..=total_share - 0.5).contains(&share)
                    && exporter.steps[interval].queue == 0
                    && falls_short(sent + failed, self.input(interval + 1), share * self.kept, 0.5)
                    && falls_short(exported, self.input(interval), (total_share - share / 2.0) * self.kept, 1.0)
            })
        });
        starved.map(|exporter| Loss::at(exporter, Cause::Missing))
    }
}

/// Returns whether `sent` is less than `fraction` of the items expected of `accepted`, and enough were expected.
fn falls_short(sent: u64, accepted: u64, share: f64, fraction: f64) -> bool {
    let expected = accepted as f64 * share;
    expected >= MIN_ITEMS as f64 && (sent as f64) < expected * fraction
}

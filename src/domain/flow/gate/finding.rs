//! Judges one signal of one agent.

use std::sync::Arc;

use super::{
    Difference,
    control::UsualShare,
    evidence::{Evidence, MIN_ITEMS},
    past::{Past, PastComponent},
};
use crate::{
    export::Kind,
    loss::{Cause, Loss, SUFFERING_PERCENT},
    packed::whole,
    process::{Component, INTERVALS, Process},
    signal::Signal,
};

/// A revision loses items if more than this percentage is refused or fails. The distance to [`SUFFERING_PERCENT`]
/// keeps a rate of failures that both revisions share from falling on different sides by chance.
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

/// The result of reading the counters of one agent for one signal.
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
pub(super) struct SignalCheck<'a> {
    pub(super) evidence: &'a Evidence,
    /// The intervals that are judged: those between the agent's exports, or its whole minutes.
    pub(super) process: &'a Process,
    pub(super) signal: Signal,
    /// The number of latest intervals in which the agent ran the revision that is judged.
    pub(super) intervals: usize,
    /// The usual value of [`Past::share`] among the agents on the old revision.
    pub(super) usual_share: Option<UsualShare>,
    /// The past of the agents on the old revision, for an agent whose own past is not known well.
    pub(super) usual_past: Option<&'a Past>,
    /// Whether that past is taken from too few agents to show how much they differ.
    pub(super) has_small_control: bool,
    /// The share of items that the change is declared to keep.
    pub(super) kept_share: f64,
    /// The difference between the revisions; `None` for an agent on the old one.
    pub(super) difference: Option<&'a Difference>,
}

impl<'a> SignalCheck<'a> {
    /// Returns the check of an agent on the old revision.
    pub(super) fn of_control(evidence: &'a Evidence, process: &'a Process, signal: Signal) -> Self {
        Self {
            evidence,
            process,
            signal,
            intervals: process.intervals(),
            usual_share: None,
            usual_past: None,
            has_small_control: false,
            kept_share: 1.0,
            difference: None,
        }
    }

    pub(super) fn past(&self) -> Option<&'a Past> {
        self.evidence.past.as_ref()
    }

    /// Judges an agent on the new revision. The finding allows for components whose counters are missing or misleading.
    pub(super) fn finding(&self) -> Finding {
        let finding = self.by_counters();
        let Some(difference) = self.difference else {
            return finding;
        };
        let Self { process, signal, .. } = *self;
        let mut unknown =
            difference.new.unknown[signal].iter().filter(|(kind, id)| process.find(*kind, signal, id).is_none());
        let added = unknown.clone().find(|component| !difference.old.unknown[signal].contains(component));
        let unknown = added.or(unknown.next()).map(|(_, id)| Gap::Unknown(Arc::clone(id)));
        if finding == Finding::Delivers {
            if self.is_uncounted() {
                return Finding::Unjudged(unknown.unwrap_or(Gap::Uncounted));
            }
            let provisional = self.provisional_exporter(difference);
            if provisional.is_some() && self.evidence.uptime_ms < BUFFER_PATIENCE_MS {
                return Finding::Waiting;
            }
            let gap = self.unconfirmed_exporter(difference).or(provisional);
            return gap.map_or(Finding::Delivers, Finding::Unjudged);
        }
        if let Some(loss) = finding.loss()
            && loss.cause == Cause::Missing
            && let Some(gap) = unknown
        {
            // A new unknown component may keep items on purpose. If it was there before, the expected share allows for
            // it, so the loss is suspicious, but still not certain.
            return if added.is_some() { Finding::Unjudged(gap) } else { Finding::Suspect(loss.clone()) };
        }
        finding
    }

    /// Returns `true` if items arrive, and neither an exporter nor a processor accounts for them.
    fn is_uncounted(&self) -> bool {
        self.process.of(Kind::Exporter, self.signal).next().is_none()
            && !self.process.sum(self.signal, |component| (component.passed, component.dropped)).is_accounted_for()
    }

    /// Finds an exporter with traffic that counts items as sent before it has delivered them.
    fn unconfirmed_exporter(&self, difference: &Difference) -> Option<Gap> {
        let mut busy = self.process.of(Kind::Exporter, self.signal).filter(|exporter| exporter.passed > 0);
        busy.find_map(|exporter| {
            let reason = difference.new.unconfirmed.get(&exporter.id)?;
            Some(Gap::Unconfirmed(Arc::clone(&exporter.id), reason))
        })
    }

    /// Finds a changed exporter with traffic whose items may all still be in its buffer.
    fn provisional_exporter(&self, difference: &Difference) -> Option<Gap> {
        let exporter = self.process.of(Kind::Exporter, self.signal).find(|exporter| {
            exporter.is_provisional && exporter.passed > 0 && difference.changed_exporters.contains(&exporter.id)
        })?;
        Some(Gap::Unconfirmed(Arc::clone(&exporter.id), STILL_PROVISIONAL))
    }

    /// Judges the agent as if every counter meant what it says.
    fn by_counters(&self) -> Finding {
        let previous_loss = self.loss(1, LOSING_PERCENT);
        if let Some(loss) = self.loss(0, LOSING_PERCENT) {
            // A short outage can leave a backlog in one interval and stop the exporter in the other, so these two do not
            // confirm each other.
            let is_backlog = loss.cause == Cause::Backlog;
            let is_confirmed = previous_loss.is_some_and(|previous| (previous.cause == Cause::Backlog) == is_backlog);
            return if is_confirmed { Finding::Loses(loss) } else { Finding::Suspect(loss) };
        }
        let is_complete = self.intervals == INTERVALS && self.evidence.uptime_ms >= RECONNECT_MS;
        if self.intervals > 1
            && let Some(loss) = self.dry_source(0)
        {
            let is_confirmed = is_complete && self.dry_source(1).is_some();
            return if is_confirmed { Finding::Loses(loss) } else { Finding::Suspect(loss) };
        }
        // Without later traffic, nothing contradicts a loss in the last busy interval.
        let last_busy = (0..self.intervals).find(|interval| self.had_traffic(*interval));
        if let Some(loss) = last_busy.and_then(|interval| self.process.loss(self.signal, interval, LOSING_PERCENT)) {
            return Finding::Suspect(loss);
        }
        if self.had_traffic(1) {
            Finding::Delivers
        } else if let Some(loss) = previous_loss {
            Finding::Suspect(loss)
        } else if self.had_traffic(0) && self.evidence.uptime_ms < PATIENCE_MS {
            Finding::Waiting
        } else if self.had_traffic(2) {
            Finding::Delivers
        } else if !is_complete && self.past().is_some_and(|past| past.was_active(self.signal)) {
            Finding::Waiting
        } else {
            Finding::Quiet
        }
    }

    /// Returns whether an agent on the old revision fails, refuses or falls behind. It is judged by the rules for a
    /// canary, with a lower limit for failures. Filtering is no loss.
    pub(super) fn has_loss(&self) -> bool {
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
        let has_traffic = self.had_traffic(interval) || self.had_traffic(interval + 1);
        let counted = self.process.loss(self.signal, interval, percent);
        if let Some(loss) = counted.filter(|loss| has_traffic || loss.cause == Cause::Stuck) {
            return Some(loss);
        }
        if let Some(loss) = self.backlog(interval) {
            return Some(loss);
        }
        let inferred = self.shortfall(interval).or_else(|| self.missing_copy(interval))?;
        if self.delivers_as_before(interval) { None } else { Some(inferred) }
    }

    /// Returns the items that should be sent for each accepted one. That is at most 1, because an exporter that got a copy
    /// may be removed.
    fn expected_share(&self) -> f64 {
        // Without any comparison, only a collector that sends nothing at all is known to lose.
        let sends = || self.process.components.iter().any(|other| other.kind == Kind::Exporter && other.passed > 0);
        let own = self.past().and_then(|past| past.share(self.signal));
        let share = own.or_else(|| self.usual_share?.low).unwrap_or_else(|| if sends() { 0.0 } else { 1.0 });
        share.min(self.usual_share.map_or(1.0, |usual| usual.high)).min(1.0) * self.kept_share
    }

    /// Returns the accepted items to which the past share applies. A new receiver counts only in place of an old one.
    fn input(&self, interval: usize) -> u64 {
        let Self { process, signal, .. } = *self;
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
        let Self { process, signal, .. } = *self;
        let Some(past) = self.past().or(self.usual_past) else { return false };
        let expected =
            |earlier: &PastComponent| past.expected(earlier, process.lengths_ms[interval]) * self.kept_share * 0.75;
        let delivers_enough = |earlier: &PastComponent| {
            // If the exporter was removed, the others together must deliver its items.
            let sent = match process.find(Kind::Exporter, signal, &earlier.id) {
                Some(exporter) => u64::from(exporter.steps[interval].passed),
                None => process.counts(signal, interval).sent,
            };
            sent as f64 >= expected(earlier)
        };
        let before = || past.of_kind(Kind::Exporter, signal);
        before().any(|earlier| earlier.steady && expected(earlier) >= MIN_ITEMS as f64) && before().all(delivers_enough)
    }

    /// Returns the share of the accepted items that an exporter got in the past.
    fn past_share_of(&self, exporter: &str) -> Option<f64> {
        let past = self.past().filter(|past| past.share(self.signal).is_some())?;
        let items = past.find(Kind::Exporter, self.signal, exporter)?.items;
        // An exporter that got more than all accepted items got the rest from connectors.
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
        let exporter = self.lagging_exporter(interval)?;
        self.is_steady().then(|| Loss::at(exporter, Cause::Backlog))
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

    /// Finds an exporter whose queue grows, and that sends less than three quarters of the expected items.
    fn lagging_exporter(&self, interval: usize) -> Option<&Component> {
        let accepted = self.input(interval);
        self.process.of(Kind::Exporter, self.signal).find(|exporter| {
            let step = exporter.steps[interval];
            let before = exporter.steps[interval + 1];
            let share =
                self.past_share_of(&exporter.id).map_or_else(|| self.expected_share(), |share| share * self.kept_share);
            let grows = before.queue >= exporter.queue_capacity / 50 && before.queue > 0 && step.queue > before.queue;
            grows && falls_short(step.passed.into(), accepted, share, 0.75)
        })
    }

    /// Finds that all exporters together have handled less than half of the expected items.
    fn shortfall(&self, interval: usize) -> Option<Loss> {
        let Self { process, signal, .. } = *self;
        let share = self.expected_share();
        let later = process.counts(signal, interval);
        let earlier = process.counts(signal, interval + 1);
        let queuing = process.of(Kind::Exporter, signal).find(|exporter| exporter.steps[interval].queue > 0);
        // Processors count at once. If they explain the gap and no burst is queued, one interval is enough. Otherwise the
        // items of the earlier interval get until the end of the later one to leave.
        let is_filtered = later.filtered > 0
            && later.is_accounted_for()
            && (queuing.is_none() || self.is_steady())
            && falls_short(later.exported(), self.input(interval), share, 0.5);
        if !is_filtered && !falls_short(later.exported() + earlier.exported(), self.input(interval + 1), share, 0.5) {
            return None;
        }
        // A queue that drains after a burst has lost nothing.
        let is_draining =
            queuing.is_some_and(|exporter| exporter.steps[interval].queue < exporter.steps[interval + 1].queue);
        if is_draining && !is_filtered {
            return None;
        }
        let dropped_by = |processor: &Component| {
            let (_, dropped) = processor.items(interval..interval + 2);
            dropped
        };
        if let Some(filter) = process.of(Kind::Processor, signal).max_by_key(|processor| dropped_by(processor))
            && (is_filtered || dropped_by(filter) * 2 >= earlier.accepted)
        {
            Some(Loss::at(filter, Cause::Filtered))
        } else if !is_filtered && let Some(exporter) = queuing {
            Some(Loss::at(exporter, Cause::Backlog))
        } else {
            Some(Loss { signal, cause: Cause::Missing, component: None, destination: None })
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
                    && falls_short(sent + failed, self.input(interval + 1), share * self.kept_share, 0.5)
                    && falls_short(exported, self.input(interval), (total_share - share / 2.0) * self.kept_share, 1.0)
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

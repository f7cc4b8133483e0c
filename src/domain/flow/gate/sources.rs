//! Finds a source that has dried up on one agent: a receiver whose settings have changed, or a connector.

use std::sync::Arc;

use super::{
    evidence::MIN_ITEMS,
    finding::SignalCheck,
    past::{Past, PastComponent},
};
use crate::{
    export::Kind,
    loss::{Cause, Loss},
    signal::Signal,
};

/// A wrong setting shows at once. After this many intervals, a lower rate is put down to the time of day.
const YOUNG_INTERVALS: u32 = 10;

/// A receiver has dried up if its rate has fallen by this factor.
const FALL_FACTOR: f64 = 2.0;

/// The factor if chance could explain a smaller fall.
const STEEP_FALL_FACTOR: f64 = 8.0;

/// A restarted connector makes fewer series until it has seen all kinds of spans again, but more than this share.
const CONNECTOR_SHARE_MIN: f64 = 0.1;

/// A receiver that gets far fewer items than in the past.
struct DryReceiver<'a> {
    earlier: &'a PastComponent,
    cause: Cause,
    /// The items that it lacks in one interval.
    lost_items: f64,
}

impl SignalCheck<'_> {
    /// Returns a source that was steady before the restart, and is dry in this interval and since.
    pub(super) fn dry_source(&self, interval: usize) -> Option<Loss> {
        if !self.evidence.restarted || interval >= self.intervals {
            return None;
        }
        // An agent that is known to have been idle is not compared with busier ones.
        let was_idle = self.past().is_some_and(|past| !past.was_active(self.signal));
        let past = if was_idle { self.past()? } else { self.usual_past.or(self.past())? };
        self.dry_receivers(past, interval).or_else(|| self.dry_connector(past, interval))
    }

    /// Finds the largest of the changed receivers that have dried up, unless the declared drop covers them all.
    fn dry_receivers(&self, past: &Past, interval: usize) -> Option<Loss> {
        let difference = self.difference?;
        if self.process.seen_intervals > YOUNG_INTERVALS {
            return None;
        }
        let receivers = || past.of_kind(Kind::Receiver, self.signal);
        let changed = receivers().filter(|earlier| difference.changes(self.signal, &earlier.id));
        let dry: Vec<_> = changed.filter_map(|earlier| self.dry_receiver(past, earlier, interval)).collect();
        let largest = dry.iter().rev().max_by_key(|receiver| receiver.earlier.items)?;

        let lost: f64 = dry.iter().map(|receiver| receiver.lost_items).sum();
        let expected: f64 = receivers().map(|earlier| past.expected(earlier, self.process.lengths_ms[interval])).sum();
        // A source may lose up to twice the declared drop, but like a filter, it must keep half of what is declared to
        // remain.
        let excused_share = (2.0 * (1.0 - self.kept_share)).min(1.0 - self.kept_share / 2.0);
        (self.kept_share > 0.0 && lost > expected * excused_share).then(|| self.loss_at(largest.earlier, largest.cause))
    }

    /// Checks whether a receiver that was steady gets nothing or far less, while no new receiver gets its items.
    fn dry_receiver<'p>(&self, past: &Past, earlier: &'p PastComponent, interval: usize) -> Option<DryReceiver<'p>> {
        if !earlier.steady || earlier.items < MIN_ITEMS {
            return None;
        }
        let process = self.process;
        let receiver =
            process.find(Kind::Receiver, self.signal, &earlier.id).filter(|now| now.passed + now.dropped > 0);
        let items_in = |interval: usize| {
            let step = receiver.map(|receiver| receiver.steps[interval]).unwrap_or_default();
            u64::from(step.passed) + u64::from(step.dropped) + self.added_input(past, interval)
        };
        let expected = past.expected(earlier, process.lengths_ms[interval]);
        let remaining = items_in(interval) as f64;
        let factor = if self.may_fall_by_chance(past, earlier) { STEEP_FALL_FACTOR } else { FALL_FACTOR };
        let has_fallen =
            remaining * factor < expected && expected >= MIN_ITEMS as f64 && process.is_even(0..interval + 1, items_in);
        let cause = if receiver.is_none() && self.has_no_new_receiver(past) {
            Cause::Silent
        } else if has_fallen {
            Cause::Fallen
        } else {
            return None;
        };
        Some(DryReceiver { earlier, cause, lost_items: expected.max(1.0) - remaining })
    }

    /// Returns `true` if a moderate fall of a receiver says little: its past rate was uneven or is that of a few other
    /// agents, or it has had more than half of that rate since the restart. A wrong setting would have shown at once.
    fn may_fall_by_chance(&self, past: &Past, earlier: &PastComponent) -> bool {
        let receivers = self.evidence.process.of(Kind::Receiver, self.signal);
        let successors =
            receivers.filter(|now| now.id == earlier.id || past.find(Kind::Receiver, self.signal, &now.id).is_none());
        let since_restart: f64 = successors.map(|now| now.passed as f64 + now.dropped as f64).sum();
        !past.is_even[self.signal]
            || self.usual_past.is_some() && self.has_small_control
            || since_restart * FALL_FACTOR >= past.expected(earlier, self.evidence.uptime_ms)
    }

    fn has_no_new_receiver(&self, past: &Past) -> bool {
        let mut busy = self.process.of(Kind::Receiver, self.signal).filter(|now| now.passed + now.dropped > 0);
        busy.all(|now| past.find(Kind::Receiver, self.signal, &now.id).is_some())
    }

    /// Finds an exporter that no longer gets the items which connectors made for it, although their input still arrives.
    ///
    /// Connectors have no counters. Their output is what an exporter gets beyond the items that receivers accept.
    fn dry_connector(&self, past: &Past, interval: usize) -> Option<Loss> {
        let Self { process, signal, .. } = *self;
        let expected = |earlier: &PastComponent| past.expected(earlier, process.lengths_ms[interval]);
        let largest = past.of_kind(Kind::Exporter, signal).max_by_key(|earlier| earlier.items)?;
        let accepted_before: f64 = past.of_kind(Kind::Receiver, signal).map(expected).sum();
        let made_before = expected(largest) - accepted_before;
        let had_connector = largest.steady && made_before >= accepted_before.max(MIN_ITEMS as f64);

        let exported = process.of(Kind::Exporter, signal).map(|now| u64::from(now.steps[interval].passed)).max();
        let made_now = exported.unwrap_or(0).saturating_sub(process.counts(signal, interval).accepted);
        let is_dry = (made_now as f64) < made_before * self.kept_share * CONNECTOR_SHARE_MIN;
        let has_input = Signal::ALL.into_iter().any(|other| {
            other != signal
                && (interval..self.intervals).all(|index| process.counts(other, index).accepted >= MIN_ITEMS)
        });
        (had_connector && has_input && is_dry).then(|| self.loss_at(largest, Cause::Unmade))
    }

    fn loss_at(&self, source: &PastComponent, cause: Cause) -> Loss {
        Loss { signal: self.signal, cause, component: Some(Arc::clone(&source.id)), destination: None }
    }
}

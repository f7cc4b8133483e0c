//! Finds a source that has dried up on one agent: a receiver whose settings have changed, or the connectors.

use std::sync::Arc;

use super::{
    evidence::{MIN_ITEMS, Past, PastComponent},
    finding::Case,
};
use crate::{
    export::Kind,
    loss::{Cause, Loss},
    signal::Signal,
};

/// A wrong setting shows at once. After this many intervals, a lower rate is taken for the course of the day.
const YOUNG_INTERVALS: u32 = 10;

/// Agents differ in their traffic, so one must get this many times fewer items than a few others for that to be a sign.
const STRANGERS_FACTOR: f64 = 8.0;

/// A restarted connector makes fewer series until it has seen all kinds of spans again, but more than this share.
const MADE_SHARE: f64 = 0.1;

impl<'a> Case<'a> {
    /// Returns a source that was steady before the restart, and is dry in this interval and since.
    pub(super) fn dry_source(&self, interval: usize) -> Option<Loss> {
        let usual_past = self.usual_past.filter(|_| self.past().is_none_or(|past| past.was_active(self.signal)));
        let past = usual_past.or(self.past()).filter(|_| self.evidence.restarted && interval < self.intervals)?;
        let dry = self.dry_receivers(past, interval).or_else(|| self.unmade(past, interval));
        let (source, cause) = dry?;
        Some(Loss { signal: self.signal, cause, component: Some(Arc::clone(&source.id)), destination: None })
    }

    /// Finds the largest of the changed receivers that get less than half of their items, unless others get them now.
    fn dry_receivers(&self, past: &'a Past, interval: usize) -> Option<(&'a PastComponent, Cause)> {
        let (process, signal, difference) = (self.process, self.signal, self.difference?);
        let expected = |earlier| past.expected(earlier, process.lengths_ms[interval]);
        let (mut lost, mut largest) = (0.0, None::<(&PastComponent, Cause)>);
        let factor = if self.usual_past.is_some() && self.has_small_control { STRANGERS_FACTOR } else { 2.0 };
        let changed = past.of_kind(Kind::Receiver, signal).filter(|it| difference.changes(signal, &it.id));
        for earlier in changed.filter(|earlier| earlier.steady && earlier.items >= MIN_ITEMS) {
            let now = process.find(Kind::Receiver, signal, &earlier.id).filter(|now| now.passed + now.dropped > 0);
            let items = |interval: usize| {
                now.map_or(0, |now| u64::from(now.steps[interval].passed) + u64::from(now.steps[interval].dropped))
            };
            let remaining = (items(interval) + self.added_input(past, interval)) as f64;
            let is_young = process.seen_intervals <= YOUNG_INTERVALS;
            let is_silent = is_young && now.is_none() && self.has_no_new_receiver(past);
            let has_fallen = is_young
                && remaining * factor < expected(earlier)
                && expected(earlier) >= MIN_ITEMS as f64
                && process.is_even(0..interval + 1, |it| items(it) + self.added_input(past, it));
            if is_silent || has_fallen {
                lost += expected(earlier).max(1.0) - remaining;
                let cause = if is_silent { Cause::Silent } else { Cause::Fallen };
                largest = largest.filter(|(other, _)| other.items >= earlier.items).or(Some((earlier, cause)));
            }
        }
        // Like a filter, a source may leave half of what is declared to remain. It may not lose twice what is declared.
        let excused = (2.0 * (1.0 - self.kept)).min(1.0 - self.kept / 2.0);
        let all: f64 = past.of_kind(Kind::Receiver, signal).map(expected).sum();
        largest.filter(|_| self.kept > 0.0 && lost > all * excused)
    }

    fn has_no_new_receiver(&self, past: &Past) -> bool {
        let mut busy = self.process.of(Kind::Receiver, self.signal).filter(|now| now.passed + now.dropped > 0);
        busy.all(|now| past.find(Kind::Receiver, self.signal, &now.id).is_some())
    }

    /// Finds an exporter that got far more items than receivers accepted, and no longer does although the signal from
    /// which connectors made them still arrives.
    fn unmade(&self, past: &'a Past, interval: usize) -> Option<(&'a PastComponent, Cause)> {
        let (process, signal) = (self.process, self.signal);
        let expected = |earlier| past.expected(earlier, process.lengths_ms[interval]);
        let largest = past.of_kind(Kind::Exporter, signal).max_by_key(|earlier| earlier.items)?;
        let accepted: f64 = past.of_kind(Kind::Receiver, signal).map(expected).sum();
        let made = expected(largest) - accepted;
        let exported = process.of(Kind::Exporter, signal).map(|now| u64::from(now.steps[interval].passed)).max();
        let made_now = exported.unwrap_or(0).saturating_sub(process.counts(signal, interval).accepted);
        let is_fed = Signal::ALL.into_iter().any(|other| {
            other != signal && (interval..self.intervals).all(|it| process.counts(other, it).accepted >= MIN_ITEMS)
        });
        let was_made = largest.steady && made >= accepted.max(MIN_ITEMS as f64);
        (was_made && is_fed && (made_now as f64) < made * self.kept * MADE_SHARE).then_some((largest, Cause::Unmade))
    }
}

//! The rates of one group or destination over seven days.

use std::collections::BTreeMap;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::{
    hour::MINUTE_MS,
    packed::Packed,
    signal::{Outcomes, PerSignal, Rates, Signal},
};

/// The minutes per slot and the number of slots of each tier: three hours, a day and a week.
pub(crate) const TIERS: [(u64, usize); 3] = [(1, 181), (10, 145), (60, 169)];

/// The mean rates in one step of a series, with three significant digits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Point {
    /// The start of the step.
    pub at: WallTime,
    /// Items per second.
    pub signals: PerSignal<Rates>,
}

/// Rates by the minute for three hours, by ten minutes for a day, and by the hour for a week. Its 495 slots take at
/// most 26 kB when they are encoded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    /// The slots of each tier, by their first minute, counted from 1970.
    tiers: [BTreeMap<u64, Slot>; 3],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Slot {
    /// The number of known minutes, of which the rates are the mean.
    minutes: u8,
    rates: PerSignal<Outcomes<Packed>>,
}

impl Series {
    /// The time that a series covers.
    pub const SPAN_MS: u64 = 7 * 24 * 60 * MINUTE_MS;

    /// Sets the rates of the minute that contains `at`.
    pub fn record(&mut self, at: WallTime, rates: &PerSignal<Rates>) {
        let minute = at.as_ms() / MINUTE_MS;
        let rates = PerSignal::from_fn(|signal| rates[signal].map(Packed::new));
        self.tiers[0].insert(minute, Slot { minutes: 1, rates });
        self.summarize(minute);
        self.trim();
    }

    /// Merges another node's copy of the series. A slot is copied if it is missing here, or covers fewer minutes here.
    pub fn fill_from(&mut self, other: &Self) {
        let missing: Vec<u64> = other.tiers[0].keys().filter(|key| !self.tiers[0].contains_key(key)).copied().collect();
        for (own, theirs) in self.tiers.iter_mut().zip(&other.tiers) {
            for (start, slot) in theirs {
                if own.get(start).is_none_or(|known| known.minutes < slot.minutes) {
                    own.insert(*start, *slot);
                }
            }
        }
        missing.into_iter().for_each(|minute| self.summarize(minute));
        self.trim();
    }

    /// Returns a copy without the slots that begin before `start`.
    #[must_use]
    pub fn since(&self, start: WallTime) -> Self {
        Self { tiers: self.tiers.clone().map(|mut slots| slots.split_off(&start.as_ms().div_ceil(MINUTE_MS))) }
    }

    /// Returns the start of the latest recorded minute.
    pub fn latest(&self) -> Option<WallTime> {
        self.tiers[0].last_key_value().map(|(minute, _)| start_of(*minute))
    }

    /// Returns the distance between the points that [`Self::points`] returns for the same arguments.
    pub fn step_ms(since: WallTime, now: WallTime) -> u64 {
        TIERS[tier(since, now)].0 * MINUTE_MS
    }

    /// Returns the points from `since` to `now`, oldest first, in the finest steps that reach back so far. A step in
    /// which nothing was recorded is left out.
    pub fn points(&self, since: WallTime, now: WallTime) -> Vec<Point> {
        let since = since.max(now - Self::SPAN_MS);
        let tier = tier(since, now);
        let minute = since.as_ms() / MINUTE_MS;
        let points = self.tiers[tier].range(minute - minute % TIERS[tier].0..).map(|(start, slot)| Point {
            at: start_of(*start),
            signals: PerSignal::from_fn(|signal| slot.rates[signal].map(Packed::get)),
        });
        points.take_while(|point| point.at <= now).collect()
    }

    /// Computes the coarser slots that contain a minute, unless they already hold minutes that have been trimmed.
    fn summarize(&mut self, minute: u64) {
        let [minutes, coarser @ ..] = &mut self.tiers;
        for (slots, (width, _)) in coarser.iter_mut().zip(&TIERS[1..]) {
            let start = minute - minute % width;
            let mut sums = PerSignal::<Rates>::default();
            let mut count = 0u8;
            for (_, slot) in minutes.range(start..start.saturating_add(*width)) {
                Signal::ALL.into_iter().for_each(|signal| sums[signal] += slot.rates[signal].map(Packed::get));
                count += 1;
            }
            if slots.get(&start).is_none_or(|known| known.minutes <= count) {
                let rates = PerSignal::from_fn(|signal| sums[signal].map(|sum| Packed::new(sum / f64::from(count))));
                slots.insert(start, Slot { minutes: count, rates });
            }
        }
    }

    /// Trims by number and not by age, so that one reading of a wrong clock cannot erase the week.
    fn trim(&mut self) {
        for (slots, (_, limit)) in self.tiers.iter_mut().zip(TIERS) {
            while slots.len() > limit {
                slots.pop_first();
            }
        }
    }
}

fn start_of(minute: u64) -> WallTime {
    WallTime::from_ms(minute.saturating_mul(MINUTE_MS))
}

/// Returns the index of the finest tier that reaches back to `since`.
pub(crate) fn tier(since: WallTime, now: WallTime) -> usize {
    let reaches = |(width, slots): &(u64, usize)| now.ms_since(since) < width * *slots as u64 * MINUTE_MS;
    TIERS.iter().position(reaches).unwrap_or(TIERS.len() - 1)
}

#[cfg(test)]
mod tests;

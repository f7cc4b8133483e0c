//! Decides whether a source of data has fallen silent, or only pauses as it has before.
//!
//! A *source* is a signal or a receiver of a group, or the presence of its agents. A *span* is the time for which a
//! source may stop (`--silence-after`). A *slot* is a quarter of an hour.
//!
//! `docs/guides/incidents.md` states the rule, and the study in `silence/study.rs` measures it.

#[cfg(test)]
mod study;

use std::ops::RangeInclusive;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// A source is steady after it has been active for this many spans.
const STEADY_SPANS: u64 = 6;

/// The fewest items that must be missing at the usual rate. If items arrive at random times, the chance of such a gap
/// is one in 500 million.
const MISSING_ITEMS_MIN: f64 = 20.0;

/// The resolution in which pauses are remembered.
const SLOT_MS: u64 = 15 * 60_000;
const DAY_SLOTS: u64 = 96;
const WEEK_SLOTS: u64 = 7 * DAY_SLOTS;

/// The number of slots that are remembered. They cover a week, [`COMPARED_SLOTS`] and [`LEEWAY_SLOTS`].
const RING_SLOTS: u64 = 768;

/// The slots by which a familiar pause may begin earlier or end later. They also cover a change of daylight saving time.
const LEEWAY_SLOTS: u64 = 6;

/// The number of the latest slots of a pause that are compared with an earlier day.
const COMPARED_SLOTS: u64 = 48;

/// The days of the last week on which a pause must have occurred to be daily. A weekend has only two.
const DAILY_MIN: u64 = 3;

/// What a source does at one moment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Activity {
    /// It had this many items per second in a report that is `age_ms` old.
    Active {
        /// Items per second.
        rate: f64,
        /// The age of the report.
        age_ms: u64,
    },
    /// Its latest reports have no item.
    Idle,
    /// There is no report, or some are missing. This time does not count as a pause.
    Unknown,
}

/// The history of one source, from which silence is detected. It takes about 150 bytes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SourceWatch {
    /// The slots of its first and of its latest observation.
    first_slot: u64,
    slot: u64,
    /// One bit for each slot, in a ring, that is set if the source paused in that slot.
    pauses: [u64; 12],
    /// The start of the latest uninterrupted activity, and its end so far.
    active_from: WallTime,
    active_until: WallTime,
    /// Whether the source counts as steady, however briefly it has been active.
    is_trusted: bool,
    /// Whether it has been idle since `active_until`.
    is_idle: bool,
    /// The mean rate of the last few spans.
    rate: f64,
    /// The longest unexpected pause that ended before it counted as silence. The value halves in about a day.
    gap_ms: u64,
    /// The longest pause that has ended.
    longest_ms: u64,
    is_silent: bool,
}

impl SourceWatch {
    /// Begins to watch a source that is active. With `is_trusted`, its first pause counts even if it is not yet steady.
    pub fn new(now: WallTime, is_trusted: bool) -> Self {
        let slot = now.as_ms() / SLOT_MS;
        Self { first_slot: slot, slot, active_from: now, active_until: now, is_trusted, ..Self::default() }
    }

    /// Begins to watch a source that already has an open incident for silence.
    pub fn silent(since: WallTime) -> Self {
        Self { is_idle: true, is_silent: true, ..Self::new(since, true) }
    }

    /// Returns the time of the last items, if the source is silent. That lasts until it is active again, or for a week.
    pub fn silent_since(&self) -> Option<WallTime> {
        self.is_silent.then_some(self.active_until)
    }

    /// Returns `true` if the source had no item at the latest observation.
    pub fn is_idle(&self) -> bool {
        self.is_idle
    }

    /// Returns the items per second before the present pause.
    pub fn usual_rate(&self) -> f64 {
        self.rate
    }

    /// Returns `true` if the source has had no item for longer than pauses are remembered.
    pub fn is_expired(&self, now: WallTime) -> bool {
        now.ms_since(self.active_until) > WEEK_SLOTS * SLOT_MS
    }

    /// Takes the next observation. `span_ms` is the time for which a steady source may stop.
    pub fn observe(&mut self, activity: Activity, now: WallTime, span_ms: u64) {
        self.advance(now.as_ms() / SLOT_MS);
        let pause_ms = now.ms_since(self.active_until);
        match activity {
            Activity::Active { rate, age_ms } => self.resume(rate, now - age_ms, span_ms),
            Activity::Unknown if self.is_idle && (self.is_silent || pause_ms >= span_ms) => {}
            Activity::Unknown => {
                self.active_from += pause_ms;
                self.active_until = now;
                self.is_idle = false;
            }
            Activity::Idle => {
                self.is_idle = true;
                if pause_ms >= span_ms {
                    let patience_ms = (2 * self.gap_ms).min(STEADY_SPANS * span_ms);
                    self.is_silent = self.is_silent || pause_ms >= patience_ms && self.is_unexpected(pause_ms, span_ms);
                    self.pause_slots().for_each(|slot| self.mark(slot, true));
                }
            }
        }
    }

    fn resume(&mut self, rate: f64, at: WallTime, span_ms: u64) {
        let elapsed_ms = at.ms_since(self.active_until);
        if std::mem::take(&mut self.is_idle) {
            // A source that returns from a short silence still counts as steady, so that flapping stays one incident.
            let ended_before_silence = !self.is_silent && self.is_unexpected(elapsed_ms, span_ms);
            self.longest_ms = self.longest_ms.max(elapsed_ms);
            if ended_before_silence {
                self.gap_ms = self.gap_ms.max(elapsed_ms);
            } else if elapsed_ms >= span_ms {
                self.active_from = at;
                self.is_trusted = self.is_silent && elapsed_ms < STEADY_SPANS * span_ms;
            }
        }
        let weight = (seconds(elapsed_ms) / seconds(span_ms.max(1))).min(1.0);
        self.rate = if self.rate == 0.0 { rate } else { self.rate + (rate - self.rate) * weight };
        self.active_until = self.active_until.max(at);
        self.is_silent = false;
    }

    /// Returns `true` if the source was steady, enough items are missing, and it has not paused like this before.
    fn is_unexpected(&self, pause_ms: u64, span_ms: u64) -> bool {
        let is_steady = self.is_trusted || self.active_until.ms_since(self.active_from) >= STEADY_SPANS * span_ms;
        is_steady && self.rate * seconds(pause_ms) >= MISSING_ITEMS_MIN && !self.is_familiar(pause_ms)
    }

    /// Returns `true` if the pause recurs daily or weekly, and is not much longer than the longest earlier pause. The
    /// check of the length detects a short scheduled job that has not run.
    fn is_familiar(&self, pause_ms: u64) -> bool {
        let days_since = |slot: u64| (slot.saturating_sub(self.first_slot) / DAY_SLOTS).min(7);
        let needed = days_since(self.active_until.as_ms() / SLOT_MS).clamp(1, DAILY_MIN);
        let known = days_since(self.slot + LEEWAY_SLOTS);
        let mut similar_days = (1..=known).filter(|days| self.paused_similarly(days * DAY_SLOTS)).zip(1..);
        let recurs = similar_days.any(|(_, count)| count == needed) || known == 7 && self.paused_similarly(WEEK_SLOTS);
        recurs && pause_ms <= self.longest_ms + 2 * LEEWAY_SLOTS * SLOT_MS
    }

    /// Returns `true` if the source paused at this time `earlier` slots ago, and for about as long.
    fn paused_similarly(&self, earlier: u64) -> bool {
        let (start, end) = self.pause_slots().into_inner();
        let count = |from: u64| {
            let slots = from.saturating_sub(earlier + LEEWAY_SLOTS)..=(end + LEEWAY_SLOTS).saturating_sub(earlier);
            slots.filter(|slot| self.pauses[word(*slot)] & bit(*slot) != 0).count() as u64
        };
        count(end) > 0 && count(start) + 2 * LEEWAY_SLOTS > end - start
    }

    /// Returns the latest slots of the present pause.
    fn pause_slots(&self) -> RangeInclusive<u64> {
        (self.active_until.as_ms() / SLOT_MS).clamp(self.slot.saturating_sub(COMPARED_SLOTS), self.slot)..=self.slot
    }

    /// Moves on to a later slot, and clears the bits of the ring that the new slots reuse.
    fn advance(&mut self, slot: u64) {
        for passed in (self.slot + 1).max(slot.saturating_sub(RING_SLOTS))..=slot {
            self.mark(passed, false);
            self.gap_ms -= self.gap_ms.div_ceil(128);
        }
        self.slot = slot;
    }

    fn mark(&mut self, slot: u64, has_paused: bool) {
        let word = &mut self.pauses[word(slot)];
        *word = if has_paused { *word | bit(slot) } else { *word & !bit(slot) };
    }
}

fn word(slot: u64) -> usize {
    usize::try_from(slot % RING_SLOTS / 64).unwrap_or_default()
}

fn bit(slot: u64) -> u64 {
    1 << (slot % 64)
}

fn seconds(ms: u64) -> f64 {
    std::time::Duration::from_millis(ms).as_secs_f64()
}

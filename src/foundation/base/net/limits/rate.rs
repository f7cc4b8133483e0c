//! Divides a rate between quota keys, so that none of them can use all of it.

use std::collections::VecDeque;

use ampora_time::BootTime;

use super::{QuotaKey, Shares};

/// Refills are counted in thousandths of an event, so that none is rounded away.
const EVENT_MILLI: u64 = 1000;

/// A token bucket of one second's events, whose content is divided as [`Shares`].
///
/// Each event holds a place, and the oldest places are freed at the rate. A quota key that is alone therefore gets the
/// whole rate, but always leaves free places for others. Quota keys that ask for more than the rate get equal parts.
#[derive(Debug)]
pub struct SharedRate {
    per_second: u32,
    places: Shares,
    /// The quota key of each place that is held, from the oldest to the newest.
    holders: VecDeque<QuotaKey>,
    refill_milli: u64,
    refilled_at: BootTime,
}

impl SharedRate {
    /// Creates a full bucket. `percent` is a quota key's share of it; see [`Shares::new`].
    pub fn new(per_second: u32, percent: usize, now: BootTime) -> Self {
        let places = Shares::new(per_second as usize, percent);
        Self { per_second, places, holders: VecDeque::new(), refill_milli: 0, refilled_at: now }
    }

    /// Charges one event to the quota key if it fits into its share, and returns whether it did.
    pub fn take(&mut self, quota_key: &QuotaKey, now: BootTime) -> bool {
        self.refill(now);
        let fits = self.places.take(quota_key, 1);
        if fits {
            self.holders.push_back(quota_key.clone());
        }
        fits
    }

    /// Frees the quota key's newest place, if it still holds one.
    pub fn refund(&mut self, quota_key: &QuotaKey) {
        if let Some(newest) = self.holders.iter().rposition(|holder| holder == quota_key) {
            self.holders.remove(newest);
            self.places.give_back(quota_key, 1);
        }
    }

    fn refill(&mut self, now: BootTime) {
        let earned_milli = now.ms_since(self.refilled_at).saturating_mul(u64::from(self.per_second));
        self.refilled_at = self.refilled_at.max(now);
        self.refill_milli = self.refill_milli.saturating_add(earned_milli);
        while self.refill_milli >= EVENT_MILLI
            && let Some(oldest) = self.holders.pop_front()
        {
            self.places.give_back(&oldest, 1);
            self.refill_milli -= EVENT_MILLI;
        }
        if self.holders.is_empty() {
            self.refill_milli = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(rate: &mut SharedRate, token: &str, ms: u64) -> usize {
        (0..).take_while(|_| rate.take(&QuotaKey::account(token), BootTime::from_ms(ms))).count()
    }

    #[test]
    fn a_quota_key_that_is_alone_gets_the_whole_rate_and_leaves_room_for_others() {
        let mut rate = SharedRate::new(100, 90, BootTime::ZERO);
        assert_eq!(take_all(&mut rate, "a", 60_000), 90);
        assert_eq!((60_001..=61_000).map(|ms| take_all(&mut rate, "a", ms)).sum::<usize>(), 100);
        assert_eq!(take_all(&mut rate, "b", 61_000), 9);
    }

    #[test]
    fn two_quota_keys_end_up_with_equal_parts_even_if_one_always_asks_first() {
        let mut rate = SharedRate::new(1_000, 90, BootTime::ZERO);
        let mut take_for = |period: std::ops::Range<u64>| {
            period.fold((0, 0), |(a, b), ms| (a + take_all(&mut rate, "a", ms), b + take_all(&mut rate, "b", ms)))
        };
        take_for(0..30_000);
        let (a, b) = take_for(30_000..40_000);
        assert!(a + b >= 9_900 && a.abs_diff(b) < 500, "{a} and {b}");
    }

    #[test]
    fn a_refund_frees_only_a_place_of_that_quota_key() {
        let mut rate = SharedRate::new(1, 90, BootTime::ZERO);
        assert_eq!(take_all(&mut rate, "a", 0), 1);
        rate.refund(&QuotaKey::account("b"));
        assert_eq!(take_all(&mut rate, "b", 0), 0);
        rate.refund(&QuotaKey::account("a"));
        assert_eq!(take_all(&mut rate, "b", 0), 1);
    }
}

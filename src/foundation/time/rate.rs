//! Rate limits: a token bucket, and a bounded map with one bucket for each key.

use std::collections::{BTreeMap, BTreeSet};

use crate::BootTime;

/// A token bucket that starts full and can go into debt.
///
/// Amounts are counted in *parts* of a token, so that no refill is rounded away.
#[derive(Clone, Copy, Debug)]
pub struct TokenBucket {
    parts_per_token: u64,
    parts_per_ms: u64,
    capacity_parts: u64,
    /// The parts that were missing at `spent_at`. A debt makes them exceed the capacity.
    missing_parts: u64,
    spent_at: BootTime,
}

impl TokenBucket {
    /// Creates a bucket that holds `tokens`, and regains them all in `refill_ms`.
    pub const fn new(tokens: u64, refill_ms: u64) -> Self {
        Self {
            parts_per_token: refill_ms,
            parts_per_ms: tokens,
            capacity_parts: tokens.saturating_mul(refill_ms),
            missing_parts: 0,
            spent_at: BootTime::ZERO,
        }
    }

    /// Creates a bucket that holds the tokens of one second.
    pub fn per_second(tokens: u32) -> Self {
        Self::new(tokens.into(), 1_000)
    }

    /// Divides the size and the rate of a new bucket. The result holds at least one token.
    #[must_use]
    pub fn divided_by(self, divisor: u64) -> Self {
        let parts_per_token = self.parts_per_token * divisor;
        Self { parts_per_token, capacity_parts: self.capacity_parts.max(parts_per_token), ..self }
    }

    /// Returns whether `count` tokens are available.
    pub fn has(&self, count: u64, now: BootTime) -> bool {
        self.missing_after(count, now) <= self.capacity_parts
    }

    /// Takes `count` tokens if they are available, and returns whether they were.
    pub fn take(&mut self, count: u64, now: BootTime) -> bool {
        let is_available = self.has(count, now);
        if is_available {
            self.spend(count, 0, now);
        }
        is_available
    }

    /// Takes `count` tokens, but runs up no more debt than the bucket repays in `debt_ms_max`.
    pub fn spend(&mut self, count: u64, debt_ms_max: u64, now: BootTime) {
        let missing_max = self.capacity_parts.saturating_add(debt_ms_max.saturating_mul(self.parts_per_ms));
        self.missing_parts = self.missing_after(count, now).min(missing_max).max(self.missing_after(0, now));
        self.spent_at = self.spent_at.max(now);
    }

    /// Puts `count` unused tokens back.
    pub fn refund(&mut self, count: u64) {
        self.missing_parts = self.missing_parts.saturating_sub(count.saturating_mul(self.parts_per_token));
    }

    /// Returns the time until `count` tokens are available. For 0, that is the time until any debt is repaid.
    pub fn wait_ms(&self, count: u64, now: BootTime) -> u64 {
        self.refill_ms(self.missing_after(count, now).saturating_sub(self.capacity_parts))
    }

    /// Returns the time from which the bucket is full.
    pub fn full_at(&self) -> BootTime {
        self.spent_at + self.refill_ms(self.missing_parts)
    }

    fn missing_after(&self, count: u64, now: BootTime) -> u64 {
        let regained = now.ms_since(self.spent_at).saturating_mul(self.parts_per_ms);
        self.missing_parts.saturating_sub(regained).saturating_add(count.saturating_mul(self.parts_per_token))
    }

    fn refill_ms(&self, parts: u64) -> u64 {
        parts.div_ceil(self.parts_per_ms.max(1))
    }
}

/// One bucket for each key, such as a client. Above `keys_max` keys, the map evicts the bucket that will be full
/// soonest.
#[derive(Debug)]
pub struct Buckets<K> {
    /// The bucket of a key that the map does not hold.
    unused: TokenBucket,
    keys_max: usize,
    buckets: BTreeMap<K, TokenBucket>,
    /// The same keys, ordered by the time at which their buckets are full.
    by_full_at: BTreeSet<(BootTime, K)>,
}

impl<K: Copy + Ord> Buckets<K> {
    /// Creates a map of at most `keys_max` buckets, each of which starts like `unused`.
    pub const fn new(unused: TokenBucket, keys_max: usize) -> Self {
        Self { unused, keys_max, buckets: BTreeMap::new(), by_full_at: BTreeSet::new() }
    }

    /// Returns the bucket of a key.
    pub fn get(&self, key: K) -> TokenBucket {
        self.buckets.get(&key).copied().unwrap_or(self.unused)
    }

    /// Changes the bucket of a key, and returns the result of `change`.
    pub fn update<T>(&mut self, key: K, change: impl FnOnce(&mut TokenBucket) -> T) -> T {
        let bucket = self.buckets.entry(key).or_insert(self.unused);
        self.by_full_at.remove(&(bucket.full_at(), key));
        let result = change(bucket);
        self.by_full_at.insert((bucket.full_at(), key));
        if self.buckets.len() > self.keys_max
            && let Some((_, evicted)) = self.by_full_at.pop_first()
        {
            self.buckets.remove(&evicted);
        }
        result
    }

    /// Returns whether the map can hold the key without forgetting a bucket that is not full.
    pub fn has_room_for(&self, key: K, now: BootTime) -> bool {
        self.buckets.len() < self.keys_max
            || self.buckets.contains_key(&key)
            || self.by_full_at.first().is_some_and(|(full_at, _)| *full_at <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> BootTime {
        BootTime::from_ms(ms)
    }

    #[test]
    fn a_burst_is_limited_to_the_size_of_the_bucket() {
        let mut bucket = TokenBucket::per_second(2);
        assert!(bucket.take(1, at(0)) && bucket.take(1, at(0)) && !bucket.take(1, at(0)));
        assert_eq!((bucket.wait_ms(1, at(100)), bucket.full_at()), (400, at(1_000)));
        assert!(!bucket.take(1, at(499)) && bucket.take(1, at(500)));
        assert!(bucket.take(2, at(1_000_000)) && !bucket.take(1, at(1_000_000)));
    }

    #[test]
    fn debt_is_bounded_and_repaid_first() {
        let mut bucket = TokenBucket::per_second(10);
        bucket.spend(30, 60_000, at(0));
        bucket.spend(1, 0, at(0));
        // The debt of 20 tokens is repaid after two seconds.
        assert!(!bucket.take(1, at(2_000)) && bucket.take(1, at(2_100)));
        bucket.refund(1_000);
        assert!(bucket.take(10, at(2_100)) && !bucket.take(1, at(2_100)));
        bucket.spend(1_000_000, 60_000, at(2_100));
        // Refilling 10 tokens takes one second after the debt is repaid.
        assert!(!bucket.take(10, at(63_099)) && bucket.take(10, at(63_100)));
    }

    #[test]
    fn the_map_is_bounded_and_keeps_the_emptiest_buckets() {
        let mut buckets = Buckets::new(TokenBucket::per_second(10), 100);
        assert!(buckets.update(0, |bucket| bucket.take(10, at(0))));
        for key in 1..1_000 {
            assert_eq!(buckets.has_room_for(key, at(0)), key < 100);
            assert!(buckets.update(key, |bucket| bucket.take(1, at(0))));
        }
        assert_eq!((buckets.buckets.len(), buckets.by_full_at.len()), (100, 100));
        assert!(!buckets.get(0).has(1, at(0)) && buckets.has_room_for(0, at(0)));
        assert!(!buckets.has_room_for(1_000, at(99)) && buckets.has_room_for(1_000, at(100)));
    }
}

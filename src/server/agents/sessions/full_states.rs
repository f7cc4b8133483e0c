//! Limits how often this node asks agents to report their full state, in agents and in bytes per second (C-310).
//!
//! The size of a response is estimated at the time of the request and corrected when it arrives.

use ampora_base::observability::names;
use ampora_time::BootTime;
use ampora_time::rate::TokenBucket;
use parking_lot::Mutex;

/// The initial estimate of the size of a full state.
const FIRST_ESTIMATE_KIB: u16 = 32;

/// The smoothing factor: each response corrects the size estimate by about `1 / ESTIMATE_SMOOTHING` of its error.
const ESTIMATE_SMOOTHING: i32 = 8;

/// Responses that exceed the budget delay further requests by at most this time.
const DEBT_MS_MAX: u64 = 60_000;

const KIB: u64 = 1024;

/// A node's rate limiter for full state requests.
#[derive(Debug)]
pub struct FullStateLimiter(Mutex<Budgets>);

#[derive(Debug)]
struct Budgets {
    agents: TokenBucket,
    bytes: TokenBucket,
    bytes_per_second: u32,
    estimate_kib: u16,
}

/// The budget reserved for one request, in KiB; zero if no request is outstanding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReservedKib(u16);

impl ReservedKib {
    /// Whether a full state request is still unanswered.
    pub fn is_outstanding(self) -> bool {
        self.0 != 0
    }
}

impl FullStateLimiter {
    /// Creates a limiter with its whole budget available.
    pub fn new(agents_per_second: u32, bytes_per_second: u32) -> Self {
        Self(Mutex::new(Budgets::new(agents_per_second, bytes_per_second)))
    }

    /// Reserves budget for one request. Returns `None` if the request must be deferred.
    pub fn reserve(&self, now: BootTime) -> Option<ReservedKib> {
        let reservation = self.0.lock().reserve(now);
        let metric = if reservation.is_some() { names::FULL_STATES_ASKED } else { names::FULL_STATES_DEFERRED };
        metrics::counter!(metric).increment(1);
        reservation
    }

    /// Whether the budget is exhausted.
    pub fn is_exhausted(&self, now: BootTime) -> bool {
        !self.0.lock().allows_request(now)
    }

    /// Corrects the budget by the difference between the reserved size and the actual size of the response.
    pub fn settle(&self, reserved: ReservedKib, bytes: usize, now: BootTime) {
        metrics::counter!(names::FULL_STATE_BYTES).increment(bytes as u64);
        self.0.lock().settle(reserved, bytes, now);
    }
}

impl Budgets {
    fn new(agents_per_second: u32, bytes_per_second: u32) -> Self {
        Self {
            agents: TokenBucket::per_second(agents_per_second),
            bytes: TokenBucket::per_second(bytes_per_second),
            bytes_per_second,
            estimate_kib: FIRST_ESTIMATE_KIB,
        }
    }

    fn allows_request(&self, now: BootTime) -> bool {
        // If the estimate exceeds the bucket's capacity, a full bucket is enough. Otherwise no request would ever pass.
        let bytes = (u64::from(self.estimate_kib) * KIB).min(self.bytes_per_second.into());
        self.bytes.has(bytes, now) && self.agents.has(1, now)
    }

    fn reserve(&mut self, now: BootTime) -> Option<ReservedKib> {
        if !self.allows_request(now) {
            return None;
        }
        self.agents.take(1, now);
        self.bytes.spend(u64::from(self.estimate_kib) * KIB, DEBT_MS_MAX, now);
        Some(ReservedKib(self.estimate_kib))
    }

    fn settle(&mut self, reserved: ReservedKib, bytes: usize, now: BootTime) {
        let bytes = bytes as u64;
        let expected = u64::from(reserved.0) * KIB;
        match bytes.checked_sub(expected) {
            Some(excess) => self.bytes.spend(excess, DEBT_MS_MAX, now),
            None => self.bytes.refund(expected - bytes),
        }
        let kib = u16::try_from(bytes.div_ceil(KIB)).unwrap_or(u16::MAX);
        let (old, new) = (i32::from(self.estimate_kib), i32::from(kib));
        // Round away from zero, so that the estimate converges.
        let step = (new - old) / ESTIMATE_SMOOTHING + (new - old).signum();
        let estimate = if (new - old).abs() <= step.abs() { new } else { old + step };
        self.estimate_kib = u16::try_from(estimate).unwrap_or(u16::MAX).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests states of `size` bytes as fast as allowed. Returns the total bytes and agents.
    fn request_states(size: usize, seconds: u64, budgets: &mut Budgets) -> (usize, u32) {
        let (mut bytes, mut agents) = (0, 0);
        for now in (0..seconds * 1000).map(BootTime::from_ms) {
            while let Some(reserved) = budgets.reserve(now) {
                agents += 1;
                bytes += size;
                budgets.settle(reserved, size, now);
            }
        }
        (bytes, agents)
    }

    #[test]
    fn small_states_are_bounded_by_their_number() {
        let mut budgets = Budgets::new(200, 8 << 20);
        let (_, agents) = request_states(2_000, 10, &mut budgets);
        // The initial 200 requests, plus 200 in each of the 10 seconds.
        assert!((2_150..=2_200).contains(&agents), "{agents}");
    }

    #[test]
    fn large_states_are_bounded_by_their_bytes() {
        for size in [100_000, 1 << 20, 20 << 20] {
            let mut budgets = Budgets::new(200, 8 << 20);
            let (bytes, _) = request_states(size, 20, &mut budgets);
            // The initial budget, 20 seconds of refill, and one response that overdraws the budget.
            let bytes_max = 21 * (8 << 20) + size;
            assert!((bytes_max / 2..=bytes_max).contains(&bytes), "{size}: {bytes}");
        }
    }

    #[test]
    fn unanswered_request_costs_its_estimate() {
        let mut budgets = Budgets::new(1_000_000, 1 << 20);
        let granted = (0..).take_while(|_| budgets.reserve(BootTime::ZERO).is_some()).count();
        // 1 MiB of budget divided by the initial estimate of 32 KiB.
        assert_eq!(granted, 32);
        assert!(budgets.reserve(BootTime::from_ms(500)).is_some());
    }

    #[test]
    fn estimate_converges_to_the_actual_size() {
        let mut budgets = Budgets::new(1_000_000, u32::MAX);
        for (size, kib) in [(5 << 20, 5 << 10), (1_000, 1)] {
            for _ in 0..200 {
                let reserved = budgets.reserve(BootTime::ZERO).unwrap();
                budgets.settle(reserved, size, BootTime::ZERO);
                budgets.bytes.refund(u64::MAX);
            }
            assert_eq!(budgets.estimate_kib, kib);
        }
    }
}

//! Limits the rate at which this node proposes agents' reports to the replicated log.
//!
//! Each agent has at most one pending report, so throttling delays reports without growing a queue. A slowly refilling
//! reserve allows bursts, such as the reports caused by a rollout. Agents that report continuously use up the reserve
//! and are then limited to the sustained rate.

use ampora_time::BootTime;
use ampora_time::rate::TokenBucket;

/// The sustained number of updates per second and node.
const UPDATES_PER_SECOND: u32 = 2_000;

/// The sustained number of bytes per second and node.
const BYTES_PER_SECOND: u32 = 1024 * 1024;

/// The time in which an empty reserve refills.
const RESERVE_REFILL_MS: u64 = 600_000;

/// The time in which the smallest reserve regains one update. It holds 300 000 updates.
const RESERVE_MS_PER_UPDATE: u64 = 2;

/// The reserve grows by its smallest size for each this many agents, so that it holds four updates per agent.
const AGENTS_PER_RESERVE: usize = 75_000;

/// The number of bytes that the smallest reserve regains per millisecond. It holds about 77 MB.
const RESERVE_BYTES_PER_MS: u64 = 128;

/// The reserve counts nanoseconds of refill, so that a large reserve does not round the cost of a report away.
const NANOS_PER_MS: u64 = 1_000_000;

/// A node's rate limiter for reports.
#[derive(Debug)]
pub struct ReportLimiter {
    updates: TokenBucket,
    bytes: TokenBucket,
    reserve: TokenBucket,
    /// The size of the reserve, as a multiple of the smallest one.
    reserve_size: u64,
}

impl Default for ReportLimiter {
    fn default() -> Self {
        Self {
            updates: TokenBucket::per_second(UPDATES_PER_SECOND),
            bytes: TokenBucket::per_second(BYTES_PER_SECOND),
            reserve: TokenBucket::new(RESERVE_REFILL_MS * NANOS_PER_MS, RESERVE_REFILL_MS),
            reserve_size: 1,
        }
    }
}

impl ReportLimiter {
    /// Sizes the reserve for a rollout to this many agents.
    pub fn set_agent_count(&mut self, agents: usize) {
        self.reserve_size = agents.div_ceil(AGENTS_PER_RESERVE).max(1) as u64;
    }

    /// Whether another report may be proposed. The reserve is used only if `may_burst` is set.
    pub fn allows(&self, now: BootTime, may_burst: bool) -> bool {
        self.is_within_rate(now) || may_burst && self.reserve.has(1, now)
    }

    fn is_within_rate(&self, now: BootTime) -> bool {
        self.updates.has(1, now) && self.bytes.has(1, now)
    }

    /// Charges a report to the sustained rate or, if that is exceeded, to the reserve. The report may be larger than
    /// the remaining bytes.
    pub fn charge(&mut self, bytes: usize, now: BootTime) {
        let bytes = bytes as u64;
        if self.is_within_rate(now) {
            self.updates.spend(1, 0, now);
            self.bytes.spend(bytes, 0, now);
        } else {
            let cost_ms = bytes.div_ceil(RESERVE_BYTES_PER_MS).max(RESERVE_MS_PER_UPDATE);
            self.reserve.spend(cost_ms * NANOS_PER_MS / self.reserve_size, u64::MAX, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send_until_limited(limiter: &mut ReportLimiter, bytes: usize, at: BootTime, may_burst: bool) -> u32 {
        let mut count = 0;
        while limiter.allows(at, may_burst) {
            limiter.charge(bytes, at);
            count += 1;
        }
        count
    }

    #[test]
    fn reserve_allows_one_burst_and_refills_slowly() {
        let mut limiter = ReportLimiter::default();
        // One second of the sustained rate (2 000), plus the whole reserve (300 000).
        assert_eq!(send_until_limited(&mut limiter, 100, BootTime::ZERO, true), 302_000);
        // A second later, the reserve has regained only 500 updates.
        assert_eq!(send_until_limited(&mut limiter, 100, BootTime::from_ms(1_000), true), 2_500);
        assert_eq!(
            send_until_limited(&mut limiter, 4096, BootTime::from_ms(10 * RESERVE_REFILL_MS), true),
            256 + 18_750
        );
    }

    #[test]
    fn reserve_grows_with_the_number_of_agents() {
        let mut limiter = ReportLimiter::default();
        limiter.set_agent_count(375_000);
        assert_eq!(send_until_limited(&mut limiter, 100, BootTime::ZERO, true), UPDATES_PER_SECOND + 4 * 375_000);
    }

    #[test]
    fn small_reports_are_bounded_by_number_and_large_ones_by_bytes() {
        let mut limiter = ReportLimiter::default();
        assert_eq!(send_until_limited(&mut limiter, 100, BootTime::ZERO, false), UPDATES_PER_SECOND);
        assert_eq!(send_until_limited(&mut limiter, 100, BootTime::from_ms(500), false), UPDATES_PER_SECOND / 2);
        assert_eq!(send_until_limited(&mut limiter, 4096, BootTime::from_ms(10_000), false), BYTES_PER_SECOND / 4096);
    }
}

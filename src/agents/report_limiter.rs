//! Rate limits the reports that this node proposes.
//!
//! Each agent has at most one pending report, so throttling delays reports without growing a queue.

use super::budget::TokenBucket;

/// The maximum number of updates per second and node.
const UPDATES_PER_SECOND: u32 = 2_000;

/// The maximum size of updates per second and node.
const BYTES_PER_SECOND: u32 = 1024 * 1024;

/// A node's rate limiter for reports.
#[derive(Debug)]
pub struct ReportLimiter {
    updates: TokenBucket,
    bytes: TokenBucket,
}

impl Default for ReportLimiter {
    fn default() -> Self {
        Self {
            updates: TokenBucket::new(UPDATES_PER_SECOND, 0),
            bytes: TokenBucket::new(BYTES_PER_SECOND, 0),
        }
    }
}

impl ReportLimiter {
    /// Whether another report may be proposed.
    pub fn allows(&mut self, now_ms: u64) -> bool {
        self.updates.has(1, now_ms) && self.bytes.has(1, now_ms)
    }

    /// Charges a report to the budget. It may be larger than the remaining bytes.
    pub fn charge(&mut self, bytes: usize, now_ms: u64) {
        self.updates.spend(1, now_ms);
        self.bytes
            .spend(u32::try_from(bytes).unwrap_or(u32::MAX), now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(limiter: &mut ReportLimiter, bytes: usize, at_ms: u64) -> u32 {
        let mut count = 0;
        while limiter.allows(at_ms) {
            limiter.charge(bytes, at_ms);
            count += 1;
        }
        count
    }

    #[test]
    fn small_reports_are_bounded_by_number_and_large_ones_by_bytes() {
        let mut limiter = ReportLimiter::default();
        assert_eq!(sent(&mut limiter, 100, 0), UPDATES_PER_SECOND);
        assert_eq!(sent(&mut limiter, 100, 500), UPDATES_PER_SECOND / 2);
        assert_eq!(sent(&mut limiter, 4096, 10_000), BYTES_PER_SECOND / 4096);
    }
}

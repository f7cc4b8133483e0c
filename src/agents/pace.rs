//! Rate limits the reports that this node proposes.
//!
//! Each agent has at most one pending report, so throttling delays reports without growing a queue.

use super::budget::Budget;

/// The maximum number of updates per second and node.
const UPDATES_PER_SECOND: u32 = 2_000;

/// The maximum size of updates per second and node.
const BYTES_PER_SECOND: u32 = 1024 * 1024;

/// A node's rate limiter for reports.
#[derive(Debug)]
pub struct Pace {
    updates: Budget,
    bytes: Budget,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            updates: Budget::new(UPDATES_PER_SECOND, 0),
            bytes: Budget::new(BYTES_PER_SECOND, 0),
        }
    }
}

impl Pace {
    /// Whether another report may be proposed.
    pub fn allows(&mut self, now_ms: u64) -> bool {
        self.updates.has(1, now_ms) && self.bytes.has(1, now_ms)
    }

    /// Charges a report to the budget. It may be larger than the remaining bytes.
    pub fn went(&mut self, bytes: usize, now_ms: u64) {
        self.updates.spend(1, now_ms);
        self.bytes
            .spend(u32::try_from(bytes).unwrap_or(u32::MAX), now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(pace: &mut Pace, bytes: usize, at_ms: u64) -> u32 {
        let mut count = 0;
        while pace.allows(at_ms) {
            pace.went(bytes, at_ms);
            count += 1;
        }
        count
    }

    #[test]
    fn small_reports_are_bounded_by_number_and_large_ones_by_bytes() {
        let mut pace = Pace::default();
        assert_eq!(sent(&mut pace, 100, 0), UPDATES_PER_SECOND);
        assert_eq!(sent(&mut pace, 100, 500), UPDATES_PER_SECOND / 2);
        assert_eq!(sent(&mut pace, 4096, 10_000), BYTES_PER_SECOND / 4096);
    }
}

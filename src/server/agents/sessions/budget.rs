//! A token bucket whose burst size is one second's worth of tokens.

use ampora_time::BootTime;

/// The maximum debt, in seconds' worth of tokens.
const DEBT_SECONDS_MAX: i64 = 60;

/// A token bucket that can go into debt.
#[derive(Clone, Copy, Debug)]
pub struct TokenBucket {
    per_second: i64,
    /// The balance in thousandths of a token, to avoid rounding away small refills.
    balance_milli: i64,
    refilled_at: BootTime,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub fn new(per_second: u32, now: BootTime) -> Self {
        let per_second = i64::from(per_second);
        Self { per_second, balance_milli: per_second * 1000, refilled_at: now }
    }

    /// Takes `count` tokens if they are available, and returns whether they were.
    pub fn take(&mut self, count: u32, now: BootTime) -> bool {
        let enough = self.refill_and_check(count, now);
        if enough {
            self.spend(count, now);
        }
        enough
    }

    /// Refills the bucket and returns whether `count` tokens are available.
    pub fn refill_and_check(&mut self, count: u32, now: BootTime) -> bool {
        let elapsed_ms = now.ms_since(self.refilled_at);
        self.refilled_at = self.refilled_at.max(now);
        let elapsed_ms = i64::try_from(elapsed_ms).unwrap_or(i64::MAX);
        self.balance_milli =
            self.balance_milli.saturating_add(elapsed_ms.saturating_mul(self.per_second)).min(self.per_second * 1000);
        self.balance_milli >= i64::from(count) * 1000
    }

    /// Takes up to `count` tokens without going into debt.
    pub fn spend(&mut self, count: u32, now: BootTime) {
        self.refill_and_check(count, now);
        let remaining = self.balance_milli.saturating_sub(i64::from(count) * 1000);
        self.balance_milli = remaining.max(self.balance_milli.min(0));
    }

    /// Takes `count` tokens, going into debt if necessary.
    pub fn overdraw(&mut self, count: u32, now: BootTime) {
        self.refill_and_check(count, now);
        let remaining = self.balance_milli.saturating_sub(i64::from(count) * 1000);
        self.balance_milli = remaining.max(self.per_second * 1000 * -DEBT_SECONDS_MAX);
    }

    /// Puts `count` unused tokens back into the bucket.
    pub fn refund(&mut self, count: u32) {
        self.balance_milli = self.balance_milli.saturating_add(i64::from(count) * 1000).min(self.per_second * 1000);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_is_limited_to_one_second_of_tokens() {
        let mut budget = TokenBucket::new(2, BootTime::ZERO);
        assert!(budget.take(1, BootTime::ZERO) && budget.take(1, BootTime::ZERO) && !budget.take(1, BootTime::ZERO));
        assert!(!budget.take(1, BootTime::from_ms(499)) && budget.take(1, BootTime::from_ms(500)));
        assert!(budget.take(2, BootTime::from_ms(1_000_000)) && !budget.take(1, BootTime::from_ms(1_000_000)));
    }

    #[test]
    fn debt_is_bounded_and_repaid_first() {
        let mut budget = TokenBucket::new(10, BootTime::ZERO);
        budget.overdraw(30, BootTime::ZERO);
        // The debt of 20 tokens is repaid after two seconds.
        assert!(!budget.take(1, BootTime::from_ms(2_000)) && budget.take(1, BootTime::from_ms(2_100)));
        budget.refund(1_000);
        assert!(budget.take(10, BootTime::from_ms(2_100)) && !budget.take(1, BootTime::from_ms(2_100)));
        budget.overdraw(1_000_000, BootTime::from_ms(2_100));
        // The debt is capped at 60 seconds' worth of tokens, and refilling 10 tokens takes one more second.
        assert!(!budget.take(10, BootTime::from_ms(60_000)) && budget.take(10, BootTime::from_ms(63_100)));
    }
}

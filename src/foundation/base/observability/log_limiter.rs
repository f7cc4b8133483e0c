//! Rate-limits log lines about refused requests and connections. Metrics still count all of them.

use std::time::Duration;

use ampora_time::BootTime;
use parking_lot::Mutex;

/// The period of the rate limit.
const PERIOD: Duration = Duration::from_secs(10);

/// The maximum number of lines per period.
const LINES_MAX: u32 = 20;

/// The rate limiter for the refusals that one listener logs.
#[derive(Debug, Default)]
pub struct LogLimiter {
    period: Mutex<Period>,
}

#[derive(Debug, Default)]
struct Period {
    /// The end of the period.
    ends_at: BootTime,
    logged: u32,
    suppressed: u64,
}

impl LogLimiter {
    /// Decides whether a refusal may be logged. Returns the number of refusals suppressed since the last logged one, or
    /// `None` if this one is suppressed too.
    pub fn admit(&self, now: BootTime) -> Option<u64> {
        let mut period = self.period.lock();
        if now >= period.ends_at {
            let period_ms = u64::try_from(PERIOD.as_millis()).unwrap_or(u64::MAX);
            period.ends_at = now + period_ms;
            period.logged = 0;
        }
        if period.logged >= LINES_MAX {
            period.suppressed += 1;
            return None;
        }
        period.logged += 1;
        Some(std::mem::take(&mut period.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_and_suppressed_ones_are_counted() {
        let limiter = LogLimiter::default();
        for _ in 0..LINES_MAX {
            assert_eq!(limiter.admit(BootTime::from_ms(1_000)), Some(0));
        }
        assert_eq!((limiter.admit(BootTime::from_ms(1_000)), limiter.admit(BootTime::from_ms(10_999))), (None, None));
        assert_eq!(limiter.admit(BootTime::from_ms(11_000)), Some(2));
        assert_eq!(limiter.admit(BootTime::from_ms(11_000)), Some(0));
    }
}

//! Rate-limited warnings about refused agents.
//!
//! Agents retry indefinitely, so each pair of address and reason is logged at most once per hour. An additional
//! limit per minute keeps a whole fleet with a wrong token from flooding the log.

use std::net::IpAddr;

use ampora_time::rate::{Buckets, TokenBucket};
use ampora_time::{BootTime, Clock};
use parking_lot::Mutex;

use crate::clock::SystemClock;

/// The detail of a refusal whose reason says all.
pub const NO_DETAIL: &str = "";

/// The same reason from the same address is logged again after this time.
const REPEAT_AFTER_MS: u64 = 3_600_000;

/// The maximum number of lines per minute.
const LINES_PER_MINUTE_MAX: u64 = 10;
const MINUTE_MS: u64 = 60_000;

/// The number of refusals that are remembered. It exceeds the number of lines that can be logged within
/// [`REPEAT_AFTER_MS`].
const REMEMBERED_MAX: usize = 1_024;

static REFUSALS: Mutex<RefusalLog> = Mutex::new(RefusalLog::new());

/// Logs that an agent was refused, unless that was logged recently.
pub fn log_refusal(client: IpAddr, reason: &'static str) {
    log_refusal_with(client, reason, NO_DETAIL);
}

/// Like [`log_refusal`], with a detail such as the requested path.
pub fn log_refusal_with(client: IpAddr, reason: &'static str, detail: &str) {
    let suppressed = REFUSALS.lock().admit(client, reason, SystemClock.boot_time());
    if let Some(left_out) = suppressed {
        tracing::warn!(
            client.address = %client,
            reason,
            detail = (!detail.is_empty()).then_some(detail),
            left_out = (left_out > 0).then_some(left_out),
            "an agent was refused"
        );
    }
}

/// The recently logged refusals.
///
/// `LogLimiter` cannot replace `lines`: a refusal that it suppressed would count as logged here, and stay hidden for an
/// hour.
#[derive(Debug)]
struct RefusalLog {
    repeats: Buckets<(IpAddr, &'static str)>,
    lines: TokenBucket,
    /// The number of refusals that the limit per minute has suppressed since the last line.
    left_out: u64,
}

impl RefusalLog {
    const fn new() -> Self {
        let repeats = Buckets::new(TokenBucket::new(1, REPEAT_AFTER_MS), REMEMBERED_MAX);
        Self { repeats, lines: TokenBucket::new(LINES_PER_MINUTE_MAX, MINUTE_MS), left_out: 0 }
    }

    /// Decides whether a refusal may be logged. Returns the number of refusals suppressed before it, or `None` if it
    /// must not be logged.
    fn admit(&mut self, client: IpAddr, reason: &'static str, now: BootTime) -> Option<u64> {
        let key = (client, reason);
        if !self.repeats.get(key).has(1, now) {
            return None;
        }
        if !self.lines.take(1, now) {
            self.left_out += 1;
            return None;
        }
        self.repeats.update(key, |bucket| bucket.take(1, now));
        Some(std::mem::take(&mut self.left_out))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn address(number: u32) -> IpAddr {
        Ipv4Addr::from_bits(number).into()
    }

    #[test]
    fn address_that_tries_again_is_logged_once_an_hour_for_each_reason() {
        let mut refusals = RefusalLog::new();
        assert_eq!(refusals.admit(address(1), "token", BootTime::ZERO), Some(0));
        assert_eq!(refusals.admit(address(1), "token", BootTime::from_ms(REPEAT_AFTER_MS - 1)), None);
        assert_eq!(refusals.admit(address(1), "tls", BootTime::from_ms(1)), Some(0));
        assert_eq!(refusals.admit(address(2), "token", BootTime::from_ms(1)), Some(0));
        assert_eq!(refusals.admit(address(1), "token", BootTime::from_ms(REPEAT_AFTER_MS)), Some(0));
    }

    #[test]
    fn lines_per_minute_are_limited_and_the_rest_is_counted() {
        let mut refusals = RefusalLog::new();
        let lines = (0..1_000).filter_map(|number| refusals.admit(address(number), "token", BootTime::from_ms(5)));
        assert_eq!(lines.count() as u64, LINES_PER_MINUTE_MAX);
        assert_eq!(refusals.admit(address(2_000), "token", BootTime::from_ms(5 + MINUTE_MS)), Some(990));
    }

    #[test]
    fn a_flood_does_not_make_the_log_forget_a_recent_refusal() {
        let mut refusals = RefusalLog::new();
        for second in 0..3_600 {
            refusals.admit(address(second), "token", BootTime::from_ms(u64::from(second) * 1_000));
        }
        let late = BootTime::from_ms(REPEAT_AFTER_MS - 1);
        assert!(!refusals.repeats.get((address(0), "token")).has(1, late));
    }
}

//! Rate-limited warnings about refused agents.
//!
//! Agents retry indefinitely, so each pair of address and reason is logged at most once per hour. An additional
//! limit per minute keeps a whole fleet with a wrong token from flooding the log.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ampora_time::{BootTime, Clock};
use parking_lot::Mutex;

use crate::clock::SystemClock;

/// The same reason from the same address is logged again after this time.
const REPEAT_AFTER_MS: u64 = 3_600_000;

/// The maximum number of lines per minute.
const LINES_PER_MINUTE_MAX: u32 = 10;
const MINUTE_MS: u64 = 60_000;

static REFUSALS: Mutex<RefusalLog> = Mutex::new(RefusalLog::new());

/// Logs that an agent was refused, unless that was logged recently.
pub fn log_refusal(client: IpAddr, reason: &'static str) {
    log_refusal_with(client, reason, "");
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
#[derive(Debug)]
struct RefusalLog {
    /// The time at which each address and reason was last logged. Entries expire after [`REPEAT_AFTER_MS`], so the rate
    /// limit bounds the size.
    logged: BTreeMap<(IpAddr, &'static str), BootTime>,
    minute_began_at: BootTime,
    lines_this_minute: u32,
    /// The number of refusals that the limit per minute has suppressed since the last line.
    left_out: u64,
}

impl RefusalLog {
    const fn new() -> Self {
        Self { logged: BTreeMap::new(), minute_began_at: BootTime::ZERO, lines_this_minute: 0, left_out: 0 }
    }

    /// Decides whether a refusal may be logged. Returns the number of refusals suppressed before it, or `None` if it
    /// must not be logged.
    fn admit(&mut self, client: IpAddr, reason: &'static str, now: BootTime) -> Option<u64> {
        let key = (client, reason);
        let is_recent = |at: &BootTime| now.ms_since(*at) < REPEAT_AFTER_MS;
        if self.logged.get(&key).is_some_and(is_recent) {
            return None;
        }
        if now.ms_since(self.minute_began_at) >= MINUTE_MS {
            self.minute_began_at = now;
            self.lines_this_minute = 0;
            self.logged.retain(|_, at| is_recent(at));
        }
        if self.lines_this_minute >= LINES_PER_MINUTE_MAX {
            self.left_out += 1;
            return None;
        }
        self.lines_this_minute += 1;
        self.logged.insert(key, now);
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
        assert_eq!(lines.count(), LINES_PER_MINUTE_MAX as usize);
        assert_eq!(refusals.admit(address(2_000), "token", BootTime::from_ms(5 + MINUTE_MS)), Some(990));
    }

    #[test]
    fn old_entries_expire_so_memory_is_bounded() {
        let mut refusals = RefusalLog::new();
        for number in 0..10_000 {
            refusals.admit(address(number), "token", BootTime::from_ms(u64::from(number) * MINUTE_MS / 20));
            // Entries live for 60 minutes and are removed once per minute.
            assert!(refusals.logged.len() <= 61 * LINES_PER_MINUTE_MAX as usize);
        }
    }
}

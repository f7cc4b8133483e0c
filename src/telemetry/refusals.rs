//! Rate-limited warnings about refused agents.
//!
//! Agents retry indefinitely, so each pair of address and reason is logged at most once per hour. An additional
//! limit per minute keeps a whole fleet with a wrong token from flooding the log.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ampora_raft::time::Clock;
use parking_lot::Mutex;

use crate::clock::SystemClock;

/// The same reason from the same address is logged again after this time.
const REPEAT_AFTER_MS: u64 = 3_600_000;

/// The maximum number of lines per minute.
const LINES_PER_MINUTE_MAX: u32 = 10;
const MINUTE_MS: u64 = 60_000;

static REFUSALS: Mutex<RefusalLog> = Mutex::new(RefusalLog::new());

/// Logs that an agent was refused, unless that was logged recently.
pub fn refused(client: IpAddr, reason: &'static str) {
    refused_with(client, reason, "");
}

/// Like [`refused`], with a detail such as the requested path.
pub fn refused_with(client: IpAddr, reason: &'static str, detail: &str) {
    let logged = REFUSALS.lock().log(client, reason, SystemClock.boot_ms());
    if let Some(left_out) = logged {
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
    logged: BTreeMap<(IpAddr, &'static str), u64>,
    minute_began_ms: u64,
    lines: u32,
    /// Refusals suppressed by the rate limit.
    left_out: u64,
}

impl RefusalLog {
    const fn new() -> Self {
        Self {
            logged: BTreeMap::new(),
            minute_began_ms: 0,
            lines: 0,
            left_out: 0,
        }
    }

    /// Returns the number of refusals suppressed before this one, or `None` if this one must not be
    /// logged.
    fn log(&mut self, client: IpAddr, reason: &'static str, now_ms: u64) -> Option<u64> {
        let key = (client, reason);
        let is_recent = |at_ms: &u64| now_ms.saturating_sub(*at_ms) < REPEAT_AFTER_MS;
        if self.logged.get(&key).is_some_and(is_recent) {
            return None;
        }
        if now_ms.saturating_sub(self.minute_began_ms) >= MINUTE_MS {
            self.minute_began_ms = now_ms;
            self.lines = 0;
            self.logged.retain(|_, at_ms| is_recent(at_ms));
        }
        if self.lines >= LINES_PER_MINUTE_MAX {
            self.left_out += 1;
            return None;
        }
        self.lines += 1;
        self.logged.insert(key, now_ms);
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
        assert_eq!(refusals.log(address(1), "token", 0), Some(0));
        assert_eq!(refusals.log(address(1), "token", REPEAT_AFTER_MS - 1), None);
        assert_eq!(refusals.log(address(1), "tls", 1), Some(0));
        assert_eq!(refusals.log(address(2), "token", 1), Some(0));
        assert_eq!(refusals.log(address(1), "token", REPEAT_AFTER_MS), Some(0));
    }

    #[test]
    fn lines_per_minute_are_limited_and_the_rest_is_counted() {
        let mut refusals = RefusalLog::new();
        let lines = (0..1_000).filter_map(|number| refusals.log(address(number), "token", 5));
        assert_eq!(lines.count(), LINES_PER_MINUTE_MAX as usize);
        assert_eq!(
            refusals.log(address(2_000), "token", 5 + MINUTE_MS),
            Some(990)
        );
    }

    #[test]
    fn old_entries_expire_so_memory_is_bounded() {
        let mut refusals = RefusalLog::new();
        for number in 0..10_000 {
            refusals.log(address(number), "token", u64::from(number) * MINUTE_MS / 20);
            // Entries live for 60 minutes and are removed once per minute.
            assert!(refusals.logged.len() <= 61 * LINES_PER_MINUTE_MAX as usize);
        }
    }
}

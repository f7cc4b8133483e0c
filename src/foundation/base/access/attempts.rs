//! Rate-limits failed authentication attempts per client address. A valid token is never delayed.

use std::net::IpAddr;

use ampora_time::BootTime;
use ampora_time::rate::{Buckets, TokenBucket};
use parking_lot::Mutex;

use crate::net::limits::ClientNetwork;

/// The number of failures that a client may have in quick succession. It leaves room for typing errors, and for
/// several misconfigured agents behind one address.
const BURST_FAILURES: u64 = 60;

/// A client with this many recent failures is suspected of guessing.
const SUSPECT_FAILURES: u64 = 10;

/// A client's recorded failures expire one at a time, at this interval.
const EXPIRY_MS: u64 = 1_000;

/// The maximum number of clients tracked. Entries closest to expiry are evicted first.
const CLIENTS_MAX: usize = 16_384;

/// The failed authentication attempts on one listener.
#[derive(Debug)]
pub struct FailedAttempts(Mutex<Buckets<ClientNetwork>>);

impl Default for FailedAttempts {
    fn default() -> Self {
        Self(Mutex::new(Buckets::new(TokenBucket::new(BURST_FAILURES, BURST_FAILURES * EXPIRY_MS), CLIENTS_MAX)))
    }
}

/// A client has failed too often.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyAttempts {
    /// Whole seconds after which it may try again.
    pub retry_after_seconds: u64,
}

impl FailedAttempts {
    /// Records a failed attempt.
    ///
    /// # Errors
    /// Returns the time to wait if the client has failed too often. The response should then carry
    /// that time instead of the reason for the failure.
    pub fn record_failure(&self, client: IpAddr, now: BootTime) -> Result<(), TooManyAttempts> {
        self.0.lock().update(client.into(), |bucket| {
            if bucket.take(1, now) {
                return Ok(());
            }
            Err(TooManyAttempts { retry_after_seconds: bucket.wait_ms(1, now).div_ceil(1_000) })
        })
    }

    /// Returns whether a client has failed several times recently.
    pub fn is_suspect(&self, client: IpAddr, now: BootTime) -> bool {
        self.0.lock().get(client.into()).full_at() >= now + SUSPECT_FAILURES * EXPIRY_MS
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;

    #[test]
    fn only_the_failing_client_is_rate_limited() {
        let attempts = FailedAttempts::default();
        let guesser = IpAddr::V4(Ipv4Addr::LOCALHOST);
        for n in 0..BURST_FAILURES {
            assert_eq!(attempts.is_suspect(guesser, BootTime::from_ms(5_000)), n >= SUSPECT_FAILURES);
            assert_eq!(attempts.record_failure(guesser, BootTime::from_ms(5_000)), Ok(()));
        }
        assert!(!attempts.is_suspect(guesser, BootTime::from_ms(65_000)));
        let wait = attempts.record_failure(guesser, BootTime::from_ms(5_000));
        assert_eq!(wait, Err(TooManyAttempts { retry_after_seconds: 1 }));
        assert_eq!(attempts.record_failure(Ipv4Addr::new(10, 0, 0, 1).into(), BootTime::from_ms(5_000)), Ok(()));
        assert_eq!(attempts.record_failure(guesser, BootTime::from_ms(6_000)), Ok(()));
        assert!(attempts.record_failure(guesser, BootTime::from_ms(6_000)).is_err());
    }

    #[test]
    fn ipv6_addresses_with_the_same_prefix_share_a_limit() {
        let attempts = FailedAttempts::default();
        let address = |n: u128| IpAddr::V6(Ipv6Addr::from_bits(0x2001 << 112 | n));
        for n in 0..BURST_FAILURES {
            assert_eq!(attempts.record_failure(address(u128::from(n)), BootTime::ZERO), Ok(()));
        }
        assert!(attempts.record_failure(address(u128::from(BURST_FAILURES)), BootTime::ZERO).is_err());
        assert_eq!(attempts.record_failure(address(1 << 64), BootTime::ZERO), Ok(()));
    }

    #[test]
    fn the_table_is_bounded() {
        let attempts = FailedAttempts::default();
        for n in 0..40_000_u32 {
            assert_eq!(attempts.record_failure(Ipv4Addr::from_bits(n).into(), BootTime::from_ms(n.into())), Ok(()));
        }
        let is_tracked =
            |n: &u32| attempts.0.lock().get(IpAddr::V4(Ipv4Addr::from_bits(*n)).into()).full_at() > BootTime::ZERO;
        assert_eq!((0..40_000).filter(is_tracked).count(), CLIENTS_MAX);
    }
}

//! Rate-limits failed authentication attempts per client address. A valid token is never delayed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ampora_time::BootTime;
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
#[derive(Debug, Default)]
pub struct FailedAttempts {
    table: Mutex<AttemptTable>,
}

#[derive(Debug, Default)]
struct AttemptTable {
    /// The time at which all failures of a client will have expired.
    all_expired_at: BTreeMap<ClientNetwork, BootTime>,
    /// The same entries, ordered by that time.
    by_expiry: BTreeSet<(BootTime, ClientNetwork)>,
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
        let client = ClientNetwork::from(client);
        let mut table = self.table.lock();
        let all_expired_at = table.all_expired_at.get(&client).copied().unwrap_or_default();
        let new_expiry = all_expired_at.max(now) + EXPIRY_MS;
        let excess_ms = new_expiry.ms_since(now + BURST_FAILURES * EXPIRY_MS);
        if excess_ms > 0 {
            return Err(TooManyAttempts { retry_after_seconds: excess_ms.div_ceil(1_000).max(1) });
        }
        table.put(client, all_expired_at, new_expiry);
        Ok(())
    }

    /// Returns whether a client has failed several times recently.
    pub fn is_suspect(&self, client: IpAddr, now: BootTime) -> bool {
        let table = self.table.lock();
        let all_expired_at = table.all_expired_at.get(&ClientNetwork::from(client)).copied().unwrap_or_default();
        all_expired_at >= now + SUSPECT_FAILURES * EXPIRY_MS
    }
}

impl AttemptTable {
    fn put(&mut self, client: ClientNetwork, old_expiry: BootTime, new_expiry: BootTime) {
        if self.all_expired_at.insert(client, new_expiry).is_some() {
            self.by_expiry.remove(&(old_expiry, client));
        }
        self.by_expiry.insert((new_expiry, client));
        if self.all_expired_at.len() > CLIENTS_MAX
            && let Some((_, evicted)) = self.by_expiry.pop_first()
        {
            self.all_expired_at.remove(&evicted);
        }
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
        let table = attempts.table.lock();
        assert_eq!((table.all_expired_at.len(), table.by_expiry.len()), (CLIENTS_MAX, CLIENTS_MAX));
    }
}

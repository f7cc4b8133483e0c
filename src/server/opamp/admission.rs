//! Admission control: limits the number and the rate of connections.
//!
//! Refused clients get a retry delay that spreads their reconnects over time. The caller passes in the current time and
//! random numbers, so the logic is deterministic.
//!
//! The accept rate applies twice: to TLS handshakes, which are charged to the client's network because its token is not
//! known yet, and to connections, which are charged to the *quota key* (the account and team) of their first request.

use std::net::IpAddr;

use ampora_base::net::limits::{QuotaKey, SharedRate};
use ampora_base::observability::names;
use ampora_time::BootTime;
use ampora_time::rate::TokenBucket;

use super::limits::SHARE_PERCENT;

/// The admission state of one listener.
#[derive(Debug)]
pub(super) struct ConnectionLimits {
    connections_max: usize,
    rate_per_second: u32,
    open_connections: usize,
    /// Whether the process is close to its memory limit.
    is_memory_low: bool,
    connection_rate: SharedRate,
    handshake_rate: SharedRate,
    /// The estimated number of refused clients that have yet to retry, in thousandths. It shrinks at the accept rate.
    backlog: u64,
    last_refusal_at: BootTime,
    /// The budget for TLS handshakes with refused clients.
    refusal_budget: TokenBucket,
    /// The budget for TLS handshakes with clients that recently failed to authenticate.
    suspect_budget: TokenBucket,
}

/// A new connection was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Overloaded {
    /// Whole seconds after which the client may try again (`Retry-After`).
    pub(super) retry_after_seconds: u64,
}

/// The cost of one connection. The backlog is counted in thousandths of a connection.
const CONNECTION_COST: u64 = 1000;

/// The backlog is at most what the accept rate admits in this time, so that a client that ignores its refusals cannot
/// raise the retry delays of others beyond five minutes.
const BACKLOG_SECONDS_MAX: u64 = 200;

/// Handshakes that only deliver a refusal are limited to the accept rate divided by this number.
const REFUSAL_DIVISOR: u64 = 2;

/// Handshakes with clients that recently failed to authenticate are limited to the accept rate divided by this number.
const SUSPECT_DIVISOR: u64 = 10;

impl ConnectionLimits {
    /// Creates the state with full budgets and no connections.
    pub(super) fn new(connections_max: usize, rate_per_second: u32, now: BootTime) -> Self {
        Self {
            connections_max,
            rate_per_second: rate_per_second.max(1),
            open_connections: 0,
            is_memory_low: false,
            connection_rate: SharedRate::new(rate_per_second.max(1), SHARE_PERCENT, now),
            handshake_rate: SharedRate::new(rate_per_second.max(1), SHARE_PERCENT, now),
            backlog: 0,
            last_refusal_at: now,
            refusal_budget: TokenBucket::per_second(rate_per_second.max(1)).divided_by(REFUSAL_DIVISOR),
            suspect_budget: TokenBucket::per_second(rate_per_second.max(1)).divided_by(SUSPECT_DIVISOR),
        }
    }

    /// Admits a connection. `handshake_with` is the client's address if a TLS handshake follows, and `random` is a
    /// random number for the retry delay.
    ///
    /// # Errors
    /// Fails if the connection limit or the client's share of handshakes is reached, or if memory is low.
    pub(super) fn admit(
        &mut self,
        handshake_with: Option<IpAddr>,
        now: BootTime,
        random: u64,
    ) -> Result<(), Overloaded> {
        let has_capacity = self.open_connections < self.connections_max && !self.is_memory_low;
        let take_handshake = |client: IpAddr| self.handshake_rate.take(&QuotaKey::of(None, Some(client)), now);
        if has_capacity && handshake_with.is_none_or(take_handshake) {
            self.set_open_connections(self.open_connections + 1);
            return Ok(());
        }
        Err(self.refuse(now, random))
    }

    /// Charges an admitted connection to the quota key's share of the accept rate, and returns whether it fits.
    pub(super) fn try_charge(&mut self, quota_key: &QuotaKey, now: BootTime) -> bool {
        self.connection_rate.take(quota_key, now)
    }

    /// Records that a client is refused, and chooses its retry delay with the random number `random`.
    pub(super) fn refuse(&mut self, now: BootTime, random: u64) -> Overloaded {
        let rate = u64::from(self.rate_per_second);
        let remaining = self.backlog.saturating_sub(now.ms_since(self.last_refusal_at).saturating_mul(rate));
        self.last_refusal_at = self.last_refusal_at.max(now);
        self.backlog = (remaining + CONNECTION_COST).min(BACKLOG_SECONDS_MAX * rate * CONNECTION_COST);
        // Spread retries over 1.5 times the time needed to admit the backlog.
        let spread_ms = self.backlog.saturating_mul(3) / (2 * rate);
        let wait_ms = 1000 + random % (spread_ms + 1);
        Overloaded { retry_after_seconds: wait_ms.div_ceil(1000) }
    }

    /// Takes one TLS handshake from the budget for refused clients. Returns `false` if that budget is exhausted.
    ///
    /// A refused client needs the handshake to be told when to retry. Handshakes are expensive,
    /// so during a flood of reconnects most connections are closed without one.
    pub(super) fn try_refusal_handshake(&mut self, now: BootTime) -> bool {
        self.refusal_budget.take(1, now)
    }

    /// Takes one TLS handshake from the budget for clients that recently failed to authenticate. Returns `false` if
    /// that budget is exhausted.
    ///
    /// Such a client is admitted only after it sends a valid token.
    pub(super) fn try_suspect_handshake(&mut self, now: BootTime) -> bool {
        self.suspect_budget.take(1, now)
    }

    /// Refunds the handshake of a client that has failed to authenticate.
    pub(super) fn refund_handshake(&mut self, client: IpAddr) {
        self.handshake_rate.refund(&QuotaKey::of(None, Some(client)));
    }

    /// Records that an admitted connection has closed.
    pub(super) fn release(&mut self) {
        self.set_open_connections(self.open_connections.saturating_sub(1));
    }

    fn set_open_connections(&mut self, count: usize) {
        self.open_connections = count;
        metrics::gauge!(names::CONNECTIONS).set(u32::try_from(count).unwrap_or(u32::MAX));
    }

    /// Stops admitting connections while memory is low.
    pub(super) fn set_memory_low(&mut self, is_low: bool) {
        self.is_memory_low = is_low;
    }

    /// Returns the number of admitted connections.
    pub(super) fn open_connections(&self) -> usize {
        self.open_connections
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const CLIENT: Option<IpAddr> = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));

    #[test]
    fn closing_a_connection_frees_capacity() {
        let mut admission = ConnectionLimits::new(2, 100, BootTime::ZERO);
        assert!(
            admission.admit(CLIENT, BootTime::ZERO, 0).is_ok() && admission.admit(CLIENT, BootTime::ZERO, 0).is_ok()
        );
        assert!(admission.admit(CLIENT, BootTime::ZERO, 0).is_err());
        admission.release();
        assert!(admission.admit(CLIENT, BootTime::ZERO, 0).is_ok());
        assert_eq!(admission.open_connections(), 2);
    }

    #[test]
    fn admissions_are_limited_to_the_accept_rate_after_a_burst() {
        let mut admission = ConnectionLimits::new(usize::MAX, 100, BootTime::ZERO);
        let burst = (0..1000).filter(|_| admission.admit(CLIENT, BootTime::ZERO, 0).is_ok()).count();
        assert_eq!(burst, 95);
        let in_next_second: usize = (1..=1000)
            .map(|ms| (0..10).filter(|_| admission.admit(CLIENT, BootTime::from_ms(ms), 0).is_ok()).count())
            .sum();
        assert_eq!(in_next_second, 100);
        let other_address = Some([192, 0, 2, 1].into());
        assert!(admission.admit(other_address, BootTime::from_ms(1000), 0).is_ok());
    }

    #[test]
    fn one_token_leaves_a_part_of_the_accept_rate() {
        let mut admission = ConnectionLimits::new(usize::MAX, 100, BootTime::ZERO);
        let charged = ["greedy", "other"]
            .map(|token| (0..1000).filter(|_| admission.try_charge(&QuotaKey::account(token), BootTime::ZERO)).count());
        assert_eq!(charged, [95, 5]);
    }

    #[test]
    fn a_flood_of_refusals_raises_retry_delays_to_five_minutes_at_most() {
        let mut admission = ConnectionLimits::new(0, 10, BootTime::ZERO);
        let waits = (0..400_000).map(|random| admission.refuse(BootTime::ZERO, random).retry_after_seconds);
        assert_eq!(waits.max(), Some(301));
    }

    #[test]
    fn retry_delays_grow_with_the_backlog() {
        let mut admission = ConnectionLimits::new(usize::MAX, 2000, BootTime::ZERO);
        let mut random = 1_u64;
        let mut waits = std::collections::BTreeMap::<u64, u32>::new();
        for _ in 0..17_900 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            if let Err(refusal) = admission.admit(CLIENT, BootTime::ZERO, random >> 16) {
                assert!(refusal.retry_after_seconds >= 1);
                *waits.entry(refusal.retry_after_seconds).or_default() += 1;
            }
        }
        // The 16 000 refused clients need 8 s at 2 000 per second. The longest delay is at most 1 s + 1.5 * 8 s.
        let longest_wait = *waits.keys().next_back().unwrap();
        assert!((9..=13).contains(&longest_wait), "{waits:?}");
        // Later refusals are spread over a longer period, so no single second gets most of the retries.
        assert!(waits.values().all(|count| *count < 6000), "{waits:?}");
    }

    #[test]
    fn refusal_handshakes_are_limited_to_half_the_accept_rate() {
        let mut admission = ConnectionLimits::new(usize::MAX, 100, BootTime::ZERO);
        let count_allowed =
            |admission: &mut ConnectionLimits, ms| (0..1000).filter(|_| admission.try_refusal_handshake(ms)).count();
        assert_eq!(count_allowed(&mut admission, BootTime::ZERO), 50);
        assert_eq!(count_allowed(&mut admission, BootTime::from_ms(100)), 5);
        assert_eq!(count_allowed(&mut admission, BootTime::from_ms(60_000)), 50);
        assert!(
            ConnectionLimits::new(1, 1, BootTime::ZERO).try_refusal_handshake(BootTime::from_ms(1000)),
            "even the lowest rate allows one handshake"
        );
    }

    #[test]
    fn unauthenticated_clients_do_not_use_the_accept_budget() {
        let mut admission = ConnectionLimits::new(usize::MAX, 100, BootTime::ZERO);
        for _ in 0..1_000 {
            assert!(admission.admit(CLIENT, BootTime::ZERO, 0).is_ok());
            admission.release();
            admission.refund_handshake(CLIENT.unwrap());
        }
        let handshakes = (0..1_000).filter(|_| admission.try_suspect_handshake(BootTime::ZERO));
        assert_eq!(handshakes.count(), 10);
        let agents = (0..1_000).filter(|_| admission.admit(CLIENT, BootTime::ZERO, 0).is_ok());
        assert_eq!(agents.count(), 95);
        assert!(admission.try_suspect_handshake(BootTime::from_ms(1_000)));
    }

    #[test]
    fn retry_delay_is_short_without_a_backlog() {
        let mut admission = ConnectionLimits::new(0, 2000, BootTime::ZERO);
        assert_eq!(
            admission.admit(CLIENT, BootTime::ZERO, u64::MAX).map_err(|r| r.retry_after_seconds <= 2),
            Err(true)
        );
    }
}

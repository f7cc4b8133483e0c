//! Admission control: limits the number and the rate of connections.
//!
//! Refused clients get a retry delay that spreads their reconnects over time. The caller passes in the current time and
//! random numbers, so the logic is deterministic.

use ampora_time::BootTime;

/// The admission state of one listener.
#[derive(Debug)]
pub(super) struct Admission {
    connections_max: usize,
    rate_per_second: u32,
    open_connections: usize,
    /// Whether the process is close to its memory limit.
    is_memory_low: bool,
    /// The budget for new connections. All budgets are counted in thousandths of a connection.
    accept_budget: u64,
    /// The estimated number of refused clients that have yet to retry, in thousandths. It shrinks at the accept rate.
    backlog: u64,
    /// The budget for TLS handshakes with refused clients.
    refusal_budget: u64,
    /// The budget for TLS handshakes with clients that recently failed to authenticate.
    suspect_budget: u64,
    last_refill_at: BootTime,
}

/// A new connection was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Overloaded {
    /// Whole seconds after which the client may try again (`Retry-After`).
    pub(super) retry_after_seconds: u64,
}

/// The cost of one connection. Budgets are counted in thousandths of a connection.
const CONNECTION_COST: u64 = 1000;

/// Handshakes that only deliver a refusal are limited to the accept rate divided by this number.
const REFUSAL_DIVISOR: u64 = 2;

/// Handshakes with clients that recently failed to authenticate are limited to the accept rate divided by this number.
const SUSPECT_DIVISOR: u64 = 10;

impl Admission {
    /// Creates the state with full budgets and no connections.
    pub(super) fn new(connections_max: usize, rate_per_second: u32, now: BootTime) -> Self {
        Self {
            connections_max,
            rate_per_second: rate_per_second.max(1),
            open_connections: 0,
            is_memory_low: false,
            accept_budget: u64::from(rate_per_second.max(1)) * CONNECTION_COST,
            backlog: 0,
            refusal_budget: (u64::from(rate_per_second) * CONNECTION_COST / REFUSAL_DIVISOR).max(CONNECTION_COST),
            suspect_budget: suspect_budget_max(rate_per_second),
            last_refill_at: now,
        }
    }

    /// Admits a connection. `random` is a random number for the retry delay.
    ///
    /// # Errors
    /// Fails if the connection limit or the accept rate is reached, or if memory is low.
    pub(super) fn admit(&mut self, now: BootTime, random: u64) -> Result<(), Overloaded> {
        self.refill(now);
        let has_capacity = self.open_connections < self.connections_max && !self.is_memory_low;
        if has_capacity && self.accept_budget >= CONNECTION_COST {
            self.accept_budget -= CONNECTION_COST;
            self.open_connections += 1;
            return Ok(());
        }
        Err(self.refuse(now, random))
    }

    /// Records that a client is refused, and chooses its retry delay with the random number `random`.
    pub(super) fn refuse(&mut self, now: BootTime, random: u64) -> Overloaded {
        self.refill(now);
        self.backlog += CONNECTION_COST;
        let rate = u64::from(self.rate_per_second);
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
        self.refill(now);
        let is_allowed = self.refusal_budget >= CONNECTION_COST;
        if is_allowed {
            self.refusal_budget -= CONNECTION_COST;
        }
        is_allowed
    }

    /// Takes one TLS handshake from the budget for clients that recently failed to authenticate. Returns `false` if
    /// that budget is exhausted.
    ///
    /// Such a client is admitted only after it sends a valid token.
    pub(super) fn try_suspect_handshake(&mut self, now: BootTime) -> bool {
        self.refill(now);
        let is_allowed = self.suspect_budget >= CONNECTION_COST;
        if is_allowed {
            self.suspect_budget -= CONNECTION_COST;
        }
        is_allowed
    }

    /// Refunds the rate budget of an admitted connection whose request was refused.
    pub(super) fn refund(&mut self) {
        let burst = u64::from(self.rate_per_second) * CONNECTION_COST;
        self.accept_budget = (self.accept_budget + CONNECTION_COST).min(burst);
    }

    /// Records that an admitted connection has closed.
    pub(super) fn release(&mut self) {
        self.open_connections = self.open_connections.saturating_sub(1);
    }

    /// Stops admitting connections while memory is low.
    pub(super) fn set_memory_low(&mut self, is_low: bool) {
        self.is_memory_low = is_low;
    }

    /// Returns the number of admitted connections.
    pub(super) fn open_connections(&self) -> usize {
        self.open_connections
    }

    fn refill(&mut self, now: BootTime) {
        let elapsed_ms = now.ms_since(self.last_refill_at);
        self.last_refill_at = self.last_refill_at.max(now);
        let refill_amount = elapsed_ms.saturating_mul(u64::from(self.rate_per_second));
        let burst = u64::from(self.rate_per_second) * CONNECTION_COST;
        self.accept_budget = self.accept_budget.saturating_add(refill_amount).min(burst);
        self.backlog = self.backlog.saturating_sub(refill_amount);
        let refusal_budget = self.refusal_budget.saturating_add(refill_amount / REFUSAL_DIVISOR);
        self.refusal_budget = refusal_budget.min((burst / REFUSAL_DIVISOR).max(CONNECTION_COST));
        let suspect_budget = self.suspect_budget.saturating_add(refill_amount / SUSPECT_DIVISOR);
        self.suspect_budget = suspect_budget.min(suspect_budget_max(self.rate_per_second));
    }
}

fn suspect_budget_max(rate_per_second: u32) -> u64 {
    (u64::from(rate_per_second) * CONNECTION_COST / SUSPECT_DIVISOR).max(CONNECTION_COST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closing_a_connection_frees_capacity() {
        let mut admission = Admission::new(2, 100, BootTime::ZERO);
        assert!(admission.admit(BootTime::ZERO, 0).is_ok() && admission.admit(BootTime::ZERO, 0).is_ok());
        assert!(admission.admit(BootTime::ZERO, 0).is_err());
        admission.release();
        assert!(admission.admit(BootTime::ZERO, 0).is_ok());
        assert_eq!(admission.open_connections(), 2);
    }

    #[test]
    fn admissions_are_limited_to_the_accept_rate_after_a_burst() {
        let mut admission = Admission::new(usize::MAX, 100, BootTime::ZERO);
        let burst = (0..1000).filter(|_| admission.admit(BootTime::ZERO, 0).is_ok()).count();
        assert_eq!(burst, 100);
        let in_next_second: usize =
            (1..=1000).map(|ms| (0..10).filter(|_| admission.admit(BootTime::from_ms(ms), 0).is_ok()).count()).sum();
        assert_eq!(in_next_second, 100);
    }

    #[test]
    fn retry_delays_grow_with_the_backlog() {
        let mut admission = Admission::new(usize::MAX, 2000, BootTime::ZERO);
        let mut random = 1_u64;
        let mut waits = std::collections::BTreeMap::<u64, u32>::new();
        for _ in 0..18_000 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            if let Err(refusal) = admission.admit(BootTime::ZERO, random >> 16) {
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
        let mut admission = Admission::new(usize::MAX, 100, BootTime::ZERO);
        let count_allowed =
            |admission: &mut Admission, ms| (0..1000).filter(|_| admission.try_refusal_handshake(ms)).count();
        assert_eq!(count_allowed(&mut admission, BootTime::ZERO), 50);
        assert_eq!(count_allowed(&mut admission, BootTime::from_ms(100)), 5);
        assert_eq!(count_allowed(&mut admission, BootTime::from_ms(60_000)), 50);
        assert!(
            Admission::new(1, 1, BootTime::ZERO).try_refusal_handshake(BootTime::from_ms(1000)),
            "even the lowest rate allows one handshake"
        );
    }

    #[test]
    fn unauthenticated_clients_do_not_use_the_accept_budget() {
        let mut admission = Admission::new(usize::MAX, 100, BootTime::ZERO);
        for _ in 0..1_000 {
            assert!(admission.admit(BootTime::ZERO, 0).is_ok());
            admission.release();
            admission.refund();
        }
        let handshakes = (0..1_000).filter(|_| admission.try_suspect_handshake(BootTime::ZERO));
        assert_eq!(handshakes.count(), 10);
        let agents = (0..1_000).filter(|_| admission.admit(BootTime::ZERO, 0).is_ok());
        assert_eq!(agents.count(), 100);
        assert!(admission.try_suspect_handshake(BootTime::from_ms(1_000)));
    }

    #[test]
    fn retry_delay_is_short_without_a_backlog() {
        let mut admission = Admission::new(0, 2000, BootTime::ZERO);
        assert_eq!(admission.admit(BootTime::ZERO, u64::MAX).map_err(|r| r.retry_after_seconds <= 2), Err(true));
    }
}

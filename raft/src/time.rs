//! Assigns *fleet time*, the replicated monotonic time, to log entries, and measures how long a lease is valid.
//!
//! It also defines [`DeadlineTime`]. Clocks are arguments, so all functions are deterministic.

use std::ops::{Add, Sub};

use serde::{Deserialize, Serialize};

use crate::mutants::{self, Mutant};

/// The clocks of a node.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds of `CLOCK_BOOTTIME`. It never jumps and continues during suspend.
    fn boot_ms(&self) -> u64;
    /// Wall time in milliseconds since 1970, for display.
    fn wall_ms(&self) -> u64;
}

/// An instant of *deadline time*: fleet time plus the periods without a leader. Tokens, sessions and dispatches expire
/// by this clock. [`crate::fleet::Fleet::deadline_time`] converts fleet time to it.
///
/// It is encoded like a `u64`. Durations are milliseconds, and all arithmetic saturates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DeadlineTime(u64);

impl DeadlineTime {
    /// Returns the instant `ms` milliseconds after the start of the clock.
    pub const fn from_ms(ms: u64) -> Self {
        Self(ms)
    }

    /// The milliseconds since the start of the clock, for formats that store a number.
    pub const fn as_ms(self) -> u64 {
        self.0
    }

    /// Returns the milliseconds from `earlier` to this instant; 0 if `earlier` is later.
    pub const fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the wall time of this instant, given readings of both clocks at the same moment.
    pub const fn to_wall_ms(self, now: Self, now_wall_ms: u64) -> u64 {
        now_wall_ms.saturating_add(self.0).saturating_sub(now.0)
    }
}

impl Add<u64> for DeadlineTime {
    type Output = Self;

    fn add(self, duration_ms: u64) -> Self {
        Self(self.0.saturating_add(duration_ms))
    }
}

impl Sub<u64> for DeadlineTime {
    type Output = Self;

    fn sub(self, duration_ms: u64) -> Self {
        Self(self.0.saturating_sub(duration_ms))
    }
}

/// The maximum increase of fleet time between two entries. If a leader stalls for longer, fleet time does not catch up.
pub const STEP_MAX_MS: u64 = 2_000;

/// Assigns fleet time to the entries of one leader.
///
/// Fleet time starts at that of the last applied entry and advances with the leader's boot time, by at most
/// [`STEP_MAX_MS`] per entry. The rest of a longer stall is never made up for. Otherwise fleet time would run faster
/// than real time until it had caught up, and leases would end early.
#[derive(Clone, Debug)]
pub struct Stamper {
    base_ms: u64,
    base_boot_ms: u64,
    last_ms: u64,
}

impl Stamper {
    /// Continues from the last applied fleet time. `boot_ms` must be read after the last entry was applied.
    pub fn new(fleet_ms: u64, boot_ms: u64) -> Self {
        Self { base_ms: fleet_ms, base_boot_ms: boot_ms, last_ms: fleet_ms }
    }

    /// Returns the time of an entry proposed at `boot_ms`. Times never decrease.
    pub fn stamp(&mut self, boot_ms: u64) -> u64 {
        let elapsed_ms = boot_ms.saturating_sub(self.base_boot_ms);
        let mut stamp = self.base_ms.saturating_add(elapsed_ms).max(self.last_ms);
        let stamp_max = self.last_ms.saturating_add(STEP_MAX_MS);
        if stamp > stamp_max {
            stamp = stamp_max;
            self.base_ms = stamp;
            self.base_boot_ms = boot_ms;
        }
        self.last_ms = stamp;
        stamp
    }
}

/// The part of a TTL, in percent, that the holder of a lease does not use. It allows for clocks whose rates differ
/// from real time by 5 % each.
pub const LEASE_MARGIN_PERCENT: u64 = 10;

/// The boot time just before a renewal was sent. The lease is counted from this time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RenewalStart(u64);

/// Measures how long the holder of a lease may act, using only its own `CLOCK_BOOTTIME`.
///
/// Call [`LeaseClock::start_renewal`] before each renewal is sent, and [`LeaseClock::extend`] when it was granted.
/// A late response is not a problem, because the lease is counted from the request. Do not call `extend` if a renewal
/// fails or its response is lost. Each epoch of a node needs its own clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseClock {
    valid_until_ms: u64,
}

impl LeaseClock {
    /// Returns the start time of a renewal. Read `boot_ms` immediately before the request is sent.
    pub fn start_renewal(&self, boot_ms: u64) -> RenewalStart {
        RenewalStart(boot_ms)
    }

    /// Extends the lease after a renewal was granted. Responses may arrive in any order.
    ///
    /// `ttl_ms` is the smaller of the node's `dispatch.ownership_ttl_seconds` and the duration that the fleet
    /// granted.
    pub fn extend(&mut self, start: RenewalStart, ttl_ms: u64) {
        let percent = if mutants::is_active(Mutant::FullTtl) { 0 } else { LEASE_MARGIN_PERCENT };
        let margin = ttl_ms.saturating_mul(percent).div_ceil(100);
        let until = start.0.saturating_add(ttl_ms.saturating_sub(margin));
        self.valid_until_ms = self.valid_until_ms.max(until);
    }

    /// Ends the lease because the epoch is over. Outstanding renewals cannot extend it, as the next epoch has its own
    /// clock.
    pub fn invalidate(&mut self) {
        self.valid_until_ms = 0;
    }

    /// Boot time at which the lease ends; 0 before the first grant.
    pub fn valid_until_ms(&self) -> u64 {
        self.valid_until_ms
    }

    /// Returns `true` if the lease is valid at `boot_ms`.
    pub fn is_valid(&self, boot_ms: u64) -> bool {
        boot_ms < self.valid_until_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_on_deadline_time_saturates() {
        let (early, late) = (DeadlineTime::from_ms(5), DeadlineTime::from_ms(8));
        assert_eq!((early + u64::MAX).as_ms(), u64::MAX);
        assert_eq!((early - 6).as_ms(), 0);
        assert_eq!((late.ms_since(early), early.ms_since(late)), (3, 0));
        assert_eq!((late.to_wall_ms(early, 100), early.to_wall_ms(late, 100)), (103, 97));
    }

    #[test]
    fn a_lease_is_counted_from_the_start_of_its_renewal() {
        let mut clock = LeaseClock::default();
        assert!(!clock.is_valid(0), "nothing was granted");
        let start = clock.start_renewal(1_000);
        clock.extend(start, 10_000);
        // The renewal was sent at 1 000 ms. The lease lasts 10 000 ms from then, minus the margin of 10 %.
        assert_eq!(clock.valid_until_ms(), 10_000);
        assert!(clock.is_valid(9_999) && !clock.is_valid(10_000));
        let (earlier, later) = (clock.start_renewal(2_000), clock.start_renewal(3_000));
        clock.extend(later, 10_000);
        clock.extend(earlier, 10_000);
        assert_eq!(clock.valid_until_ms(), 12_000, "the order of responses does not matter");
        clock.invalidate();
        assert!(!clock.is_valid(3_001));
    }

    #[test]
    fn the_margin_is_rounded_up() {
        let mut clock = LeaseClock::default();
        clock.extend(clock.start_renewal(0), 19);
        // 10 % of 19 ms is rounded up to a margin of 2 ms.
        assert_eq!(clock.valid_until_ms(), 17);
        clock.extend(clock.start_renewal(5), 1);
        assert_eq!(clock.valid_until_ms(), 17, "a renewal never shortens the lease");
    }
}

//! Assigns *fleet time*, the replicated monotonic time, to Raft log entries, and measures how long a lease is valid.
//!
//! Clocks are arguments, so all functions are deterministic.

use ampora_time::{BootTime, FleetTime};

use crate::mutants::{self, Mutant};

/// The maximum increase of fleet time between two entries. If a leader stalls for longer, fleet time does not catch up.
pub const STEP_MAX_MS: u64 = 2_000;

/// Assigns fleet time to the entries of one leader.
///
/// Fleet time starts at that of the last applied entry and advances with the leader's boot time, by at most
/// [`STEP_MAX_MS`] per entry. The rest of a longer stall is never made up for. Otherwise fleet time would run faster
/// than real time until it had caught up, and leases would end early.
#[derive(Clone, Debug)]
pub struct Stamper {
    base: FleetTime,
    base_boot_time: BootTime,
    last: FleetTime,
}

impl Stamper {
    /// Continues from the last applied fleet time. `boot_time` must be read after the last entry was applied.
    pub fn new(fleet_time: FleetTime, boot_time: BootTime) -> Self {
        Self { base: fleet_time, base_boot_time: boot_time, last: fleet_time }
    }

    /// Returns the time of an entry proposed at `boot_time`. Times never decrease.
    pub fn stamp(&mut self, boot_time: BootTime) -> FleetTime {
        let elapsed_ms = boot_time.ms_since(self.base_boot_time);
        let mut stamp = (self.base + elapsed_ms).max(self.last);
        let stamp_max = self.last + STEP_MAX_MS;
        if stamp > stamp_max {
            stamp = stamp_max;
            self.base = stamp;
            self.base_boot_time = boot_time;
        }
        self.last = stamp;
        stamp
    }
}

/// The part of a TTL, in percent, that the holder of a lease does not use. It allows for clocks whose rates differ
/// from real time by 5 % each.
pub const LEASE_MARGIN_PERCENT: u64 = 10;

/// The boot time just before a renewal was sent. The lease is counted from this time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RenewalStart(BootTime);

/// Measures how long the holder of a lease may act, using only its own `CLOCK_BOOTTIME`.
///
/// Call [`LeaseClock::start_renewal`] before each renewal is sent, and [`LeaseClock::extend`] when it was granted.
/// A late response is not a problem, because the lease is counted from the request. Do not call `extend` if a renewal
/// fails or its response is lost. Each epoch of a node needs its own clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseClock {
    valid_until: BootTime,
}

impl LeaseClock {
    /// Returns the start time of a renewal. Read `boot_time` immediately before the request is sent.
    pub fn start_renewal(&self, boot_time: BootTime) -> RenewalStart {
        RenewalStart(boot_time)
    }

    /// Extends the lease after a renewal was granted. Responses may arrive in any order.
    ///
    /// `ttl_ms` is the smaller of the node's `dispatch.ownership_ttl_seconds` and the duration that the fleet
    /// granted.
    pub fn extend(&mut self, start: RenewalStart, ttl_ms: u64) {
        let percent = if mutants::is_active(Mutant::FullTtl) { 0 } else { LEASE_MARGIN_PERCENT };
        let margin = ttl_ms.saturating_mul(percent).div_ceil(100);
        let until = start.0 + ttl_ms.saturating_sub(margin);
        self.valid_until = self.valid_until.max(until);
    }

    /// Ends the lease because the epoch is over. Outstanding renewals cannot extend it, as the next epoch has its own
    /// clock.
    pub fn invalidate(&mut self) {
        self.valid_until = BootTime::ZERO;
    }

    /// Boot time at which the lease ends; [`BootTime::ZERO`] before the first grant.
    pub fn valid_until(&self) -> BootTime {
        self.valid_until
    }

    /// Returns `true` if the lease is valid at `boot_time`.
    pub fn is_valid(&self, boot_time: BootTime) -> bool {
        boot_time < self.valid_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_counted_from_the_start_of_its_renewal() {
        let mut clock = LeaseClock::default();
        assert!(!clock.is_valid(BootTime::ZERO), "nothing was granted");
        let start = clock.start_renewal(BootTime::from_ms(1_000));
        clock.extend(start, 10_000);
        // The renewal was sent at 1 000 ms. The lease lasts 10 000 ms from then, minus the margin of 10 %.
        assert_eq!(clock.valid_until(), BootTime::from_ms(10_000));
        assert!(clock.is_valid(BootTime::from_ms(9_999)) && !clock.is_valid(BootTime::from_ms(10_000)));
        let (earlier, later) =
            (clock.start_renewal(BootTime::from_ms(2_000)), clock.start_renewal(BootTime::from_ms(3_000)));
        clock.extend(later, 10_000);
        clock.extend(earlier, 10_000);
        assert_eq!(clock.valid_until(), BootTime::from_ms(12_000), "the order of responses does not matter");
        clock.invalidate();
        assert!(!clock.is_valid(BootTime::from_ms(3_001)));
    }

    #[test]
    fn the_margin_is_rounded_up() {
        let mut clock = LeaseClock::default();
        clock.extend(clock.start_renewal(BootTime::ZERO), 19);
        // 10 % of 19 ms is rounded up to a margin of 2 ms.
        assert_eq!(clock.valid_until(), BootTime::from_ms(17));
        clock.extend(clock.start_renewal(BootTime::from_ms(5)), 1);
        assert_eq!(clock.valid_until(), BootTime::from_ms(17), "a renewal never shortens the lease");
    }
}

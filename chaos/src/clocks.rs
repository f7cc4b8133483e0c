//! The clocks of a simulated machine.
//!
//! *True time* is the simulation's reference time, which simulated programs cannot read. A machine has a boot-time
//! clock, which runs at its own rate and continues during suspend, and a wall clock, which may be wrong.

use std::sync::atomic::{AtomicU64, Ordering};

use ampora_time::{BootTime, Clock, WallTime};

/// The denominator of clock rates.
const MILLION: u64 = 1_000_000;

/// Largest deviation of clock rates for which leases are designed: 5 %.
pub const DRIFT_BOUND_PPM: u64 = 50_000;

/// Returns how much time passes on a clock with the rate `rate` (in millionths) during `true_us` of true time.
pub fn at_rate(true_us: u64, rate: u64) -> u64 {
    true_us.saturating_mul(rate) / MILLION
}

/// The clocks of one machine.
#[derive(Debug)]
pub struct Clocks {
    boot_us: AtomicU64,
    wall_ms: AtomicU64,
    /// A clock that stops during suspend. Only a mutant (a deliberately injected bug) reads it, in place of `boot_us`.
    monotonic_us: AtomicU64,
}

impl Clocks {
    /// Creates the clocks of a new machine.
    pub fn new(wall_time: WallTime) -> Self {
        Self {
            boot_us: AtomicU64::new(1_000_000),
            wall_ms: AtomicU64::new(wall_time.as_ms()),
            monotonic_us: AtomicU64::new(1_000_000),
        }
    }

    /// Advances the clocks by `us` of the machine's own time. In suspend, `awake` is false.
    pub fn advance(&self, us: u64, awake: bool) {
        self.boot_us.fetch_add(us, Ordering::Relaxed);
        if awake {
            self.monotonic_us.fetch_add(us, Ordering::Relaxed);
        }
    }

    /// Sets the wall clock.
    pub fn set_wall(&self, wall_time: WallTime) {
        self.wall_ms.store(wall_time.as_ms(), Ordering::Relaxed);
    }

    /// Resets the boot time, as after a restart of the machine.
    pub fn reboot(&self) {
        self.boot_us.store(1_000_000, Ordering::Relaxed);
        self.monotonic_us.store(1_000_000, Ordering::Relaxed);
    }
}

impl Clock for Clocks {
    fn boot_time(&self) -> BootTime {
        let us = if ampora_fleet::mutants::is_active(ampora_fleet::mutants::Mutant::MonotonicTime) {
            &self.monotonic_us
        } else {
            &self.boot_us
        };
        BootTime::from_ms(us.load(Ordering::Relaxed) / 1000)
    }

    fn wall_time(&self) -> WallTime {
        WallTime::from_ms(self.wall_ms.load(Ordering::Relaxed))
    }
}

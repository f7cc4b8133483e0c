//! The seeded random number generator of the simulation, and the simulated clocks of a node.

use ampora_time::{BootTime, WallTime};

/// Deterministic pseudorandom numbers (splitmix64).
#[derive(Debug)]
pub(crate) struct Rng(u64);

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x2545_f491_4f6c_dd1d).wrapping_add(1))
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number from `from` up to, but not including, `to`.
    pub(crate) fn within(&mut self, from: u64, to: u64) -> u64 {
        from + self.next() % (to - from)
    }

    /// Returns an index below `len`.
    pub(crate) fn pick(&mut self, len: usize) -> usize {
        usize::try_from(self.next() % len as u64).unwrap_or_default()
    }

    /// Returns `true` with a probability of `ppm` in a million.
    pub(crate) fn chance(&mut self, ppm: u64) -> bool {
        self.within(0, 1_000_000) < ppm
    }
}

/// The clocks of a node. Boot time only has a rate error; the wall clock can also jump.
#[derive(Debug)]
pub(crate) struct Clocks {
    rate_ppm: u64,
    boot_us: u64,
    /// How long the node was suspended. `CLOCK_MONOTONIC` does not include this time.
    suspended_us: u64,
    wall_offset_ms: i64,
}

impl Clocks {
    pub(crate) fn new(rng: &mut Rng, drift_ppm: u64) -> Self {
        // Prefer the slowest and fastest rates, which are the most likely to cause violations.
        let rate_ppm = match rng.within(0, 4) {
            0 | 1 => 1_000_000 - drift_ppm,
            2 => 1_000_000 + drift_ppm,
            _ => 1_000_000,
        };
        Self { rate_ppm, boot_us: rng.within(1, 1_000_000_000), suspended_us: 0, wall_offset_ms: 1_700_000_000_000 }
    }

    /// Advances the clocks.
    pub(crate) fn advance(&mut self, ms: u64, suspended: bool) {
        let passed_us = ms * self.rate_ppm / 1_000;
        self.boot_us += passed_us;
        if suspended {
            self.suspended_us += passed_us;
        }
    }

    pub(crate) fn jump_wall(&mut self, by_ms: i64) {
        self.wall_offset_ms += by_ms;
    }

    pub(crate) fn boot_time(&self) -> BootTime {
        BootTime::from_ms(self.boot_us / 1_000)
    }

    pub(crate) fn monotonic_time(&self) -> BootTime {
        BootTime::from_ms((self.boot_us - self.suspended_us) / 1_000)
    }

    pub(crate) fn wall_time(&self) -> WallTime {
        WallTime::from_ms(self.boot_us / 1_000).offset_by(self.wall_offset_ms)
    }
}

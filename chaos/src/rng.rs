//! Random numbers of a run. Every random decision of the simulation depends on its seed.

use std::time::Duration;

/// The increment of the generator's state (the golden ratio).
pub(crate) const STEP: u64 = 0x9E37_79B9_7F4A_7C15;

/// Returns a pseudorandom number for a state (splitmix64).
pub(crate) fn mixed(state: u64) -> u64 {
    let mut z = state.wrapping_add(STEP);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

/// A random number generator for one purpose. Using one generator does not influence the others.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates a generator from the seed of the run. Each value of `purpose` yields an independent sequence.
    pub fn new(seed: u64, purpose: u64) -> Self {
        Self(mixed(mixed(seed) ^ purpose.wrapping_mul(STEP)))
    }

    /// Returns a random 64-bit number.
    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(STEP);
        mixed(self.0)
    }

    /// Returns a number below `end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.number().checked_rem(end).unwrap_or(0)
    }

    /// Returns a number from `from` (inclusive) to `end` (exclusive).
    pub fn between(&mut self, from: u64, end: u64) -> u64 {
        from + self.below(end.saturating_sub(from))
    }

    /// Returns true with a probability of `per_mille` per thousand.
    pub fn chance(&mut self, per_mille: u64) -> bool {
        self.below(1000) < per_mille
    }

    /// Returns a random element.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        let len = u64::try_from(items.len()).unwrap_or(u64::MAX);
        usize::try_from(self.below(len)).ok().and_then(|at| items.get(at))
    }

    /// Returns a random duration in milliseconds.
    pub fn millis(&mut self, from: u64, end: u64) -> Duration {
        Duration::from_millis(self.between(from, end))
    }
}

//! Exponential backoff with jitter.

use std::time::Duration;

use ampora_base::entropy::Entropy;

/// The delay after the first failure.
const FIRST_DELAY: Duration = Duration::from_millis(500);

/// The maximum delay, which bounds the time to notice a recovery.
const DELAY_MAX: Duration = Duration::from_secs(15);

/// The state of an exponential backoff.
#[derive(Debug)]
pub struct Backoff {
    next: Duration,
    entropy: Entropy,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { next: FIRST_DELAY, entropy: Entropy::system() }
    }
}

impl Backoff {
    /// Resets the delay after a success.
    pub fn reset(&mut self) {
        self.next = FIRST_DELAY;
    }

    /// Returns 50 to 100% of the current delay, and doubles the delay for the next call.
    pub fn next_delay(&mut self) -> Duration {
        let [jitter]: [u8; 1] = self.entropy.bytes();
        let delay = self.next.mul_f64(0.5 + f64::from(jitter) / 512.0);
        self.next = (self.next * 2).min(DELAY_MAX);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_grows_to_the_maximum_and_resets() {
        let mut backoff = Backoff::default();
        let mut bound = FIRST_DELAY;
        for _ in 0..20 {
            let delay = backoff.next_delay();
            assert!(delay >= bound / 2 && delay <= bound, "{delay:?} of {bound:?}");
            bound = (bound * 2).min(DELAY_MAX);
        }
        assert_eq!(bound, DELAY_MAX);
        backoff.reset();
        assert!(backoff.next_delay() <= FIRST_DELAY);
    }
}

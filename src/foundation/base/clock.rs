//! The system clocks. Other modules never read a clock directly: they take the time as an argument or use
//! `ampora_time::Clock`.

use std::time::Duration;

use ampora_time::{BootTime, Clock, WallTime};
use rustix::time::{ClockId, clock_gettime};

/// The clocks of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl SystemClock {
    /// Returns the time since the system booted, in microseconds. Use it only for measurements, not for decisions.
    pub fn micros(self) -> u64 {
        let now = clock_gettime(ClockId::Boottime);
        let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
        let nanos = u64::try_from(now.tv_nsec).unwrap_or(0);
        seconds.saturating_mul(1_000_000).saturating_add(nanos / 1000)
    }

    /// Returns the time elapsed since a reading of [`SystemClock::micros`].
    pub fn elapsed(self, start_micros: u64) -> Duration {
        Duration::from_micros(self.micros().saturating_sub(start_micros))
    }
}

impl Clock for SystemClock {
    fn boot_time(&self) -> BootTime {
        BootTime::from_ms(read_ms(ClockId::Boottime))
    }

    fn wall_time(&self) -> WallTime {
        // Use the standard library because, unlike rustix, it calls libc. Tests can then shift this clock with
        // libfaketime.
        let since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        u64::try_from(since_epoch.as_millis()).map_or(WallTime::MAX, WallTime::from_ms)
    }
}

/// Reads a clock in milliseconds. Negative seconds count as 0.
fn read_ms(id: ClockId) -> u64 {
    let now = clock_gettime(id);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(now.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1000).saturating_add(nanos / 1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_time_does_not_run_backwards() {
        let first = SystemClock.boot_time();
        assert!(SystemClock.boot_time() >= first && first > BootTime::ZERO);
    }
}

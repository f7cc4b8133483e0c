//! Converts between wall times and the calendar days and timestamps that the tables use.
//!
//! All of them are in UTC, regardless of the time zone of the server, the database or the session.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ampora_time::WallTime;
use ampora_time::timestamp::to_utc;

/// Length of a day in milliseconds. Unix time has no leap seconds.
pub const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The last millisecond that is stored: the end of the year 9999.
const TIMESTAMP_MAX: WallTime = WallTime::from_ms(253_402_300_799_999);

/// A day, counted from 1970-01-01.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(pub u64);

impl Day {
    /// Returns the day of a time.
    pub fn of(at: WallTime) -> Self {
        Self(at.as_ms() / DAY_MS)
    }

    /// Returns the first millisecond of the day.
    pub fn start(self) -> WallTime {
        WallTime::from_ms(self.0.saturating_mul(DAY_MS))
    }

    /// Returns the day that is `days` later.
    #[must_use]
    pub fn after(self, days: u64) -> Self {
        Self(self.0.saturating_add(days))
    }

    /// Returns the day that is `days` earlier, but not before 1970.
    #[must_use]
    pub fn before(self, days: u64) -> Self {
        Self(self.0.saturating_sub(days))
    }

    /// Returns the name of the day's partition of `agent_status_history`.
    pub fn partition_name(self) -> String {
        format!("agent_status_history_{}", to_utc(self.start()).strftime("%Y%m%d"))
    }
}

/// Formats the day as `2026-11-26`.
impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        to_utc(self.start()).date().fmt(f)
    }
}

/// Converts a wall time to a query parameter. Times after the year 9999 are clamped, because Postgres
/// timestamps end in the year 294276.
pub(super) fn to_system_time(at: WallTime) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(at.min(TIMESTAMP_MAX).as_ms())
}

/// Converts a timestamp from a row to a wall time. Times before 1970 are clamped to its start.
pub(super) fn to_wall_time(at: SystemTime) -> WallTime {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).map_or(WallTime::MAX, WallTime::from_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_formatted_by_the_calendar() {
        for (ms, day, name) in [
            (0, "1970-01-01", "agent_status_history_19700101"),
            (951_782_400_000, "2000-02-29", "agent_status_history_20000229"),
            (1_764_201_599_999, "2025-11-26", "agent_status_history_20251126"),
            (4_107_542_400_000, "2100-03-01", "agent_status_history_21000301"),
        ] {
            let at = WallTime::from_ms(ms);
            assert_eq!(Day::of(at).to_string(), day);
            assert_eq!(Day::of(at).partition_name(), name);
        }
        assert_eq!(Day(u64::MAX).start(), WallTime::MAX);
    }

    #[test]
    fn times_are_converted_back_unchanged() {
        for at in [0, 1, 1_764_201_599_999, TIMESTAMP_MAX.as_ms()].map(WallTime::from_ms) {
            assert_eq!(to_wall_time(to_system_time(at)), at);
        }
        assert_eq!(to_wall_time(to_system_time(WallTime::MAX)), TIMESTAMP_MAX);
        assert_eq!(to_wall_time(UNIX_EPOCH - Duration::from_secs(1)), WallTime::ZERO);
    }
}

//! Converts between milliseconds since 1970 and the calendar days and timestamps that the tables use.
//!
//! All of them are in UTC, regardless of the time zone of the server, the database or the session.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Length of a day in milliseconds. Unix time has no leap seconds.
pub const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The last millisecond that can be formatted: the end of the year 9999.
const TIMESTAMP_MS_MAX: u64 = 253_402_300_799_999;

/// A day, counted from 1970-01-01.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(pub u64);

impl Day {
    /// Returns the day of a time.
    pub fn of(at_ms: u64) -> Self {
        Self(at_ms / DAY_MS)
    }

    /// Returns the first millisecond of the day.
    pub fn start_ms(self) -> u64 {
        self.0.saturating_mul(DAY_MS)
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

    /// Returns the year, month and day of the Gregorian calendar.
    fn to_gregorian(self) -> (u64, u64, u64) {
        // count from 0000-03-01 in eras of 400 years, so that the leap day is the last day of a year
        let days = self.0.saturating_add(719_468);
        let (era, era_day) = (days / 146_097, days % 146_097);
        let year = (era_day - era_day / 1460 + era_day / 36_524 - era_day / 146_096) / 365;
        let year_day = era_day - (365 * year + year / 4 - year / 100);
        // 0 is March
        let month = (5 * year_day + 2) / 153;
        let day = year_day - (153 * month + 2) / 5 + 1;
        let is_next_year = month >= 10;
        let month = if is_next_year { month - 9 } else { month + 3 };
        (era * 400 + year + u64::from(is_next_year), month, day)
    }

    /// Returns the name of the day's partition of `agent_status_history`.
    pub fn partition_name(self) -> String {
        let (year, month, day) = self.to_gregorian();
        format!("agent_status_history_{year:04}{month:02}{day:02}")
    }
}

/// Formats the day as `2026-11-26`.
impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (year, month, day) = self.to_gregorian();
        write!(f, "{year:04}-{month:02}-{day:02}")
    }
}

/// Formats a time as RFC 3339 in UTC with milliseconds. Times are clamped to the end of the year 9999.
pub fn rfc3339(at_ms: u64) -> String {
    let at_ms = at_ms.min(TIMESTAMP_MS_MAX);
    let (day, ms) = (Day::of(at_ms), at_ms % DAY_MS);
    let (seconds, ms) = (ms / 1000, ms % 1000);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{day}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
}

/// Converts milliseconds since 1970 to a query parameter. Times after the year 9999 are clamped, because Postgres
/// timestamps end in the year 294276.
pub(super) fn to_system_time(at_ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(at_ms.min(TIMESTAMP_MS_MAX))
}

/// Converts a timestamp from a row to milliseconds since 1970. Times before 1970 become 0.
pub(super) fn to_millis(at: SystemTime) -> u64 {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_formatted_by_the_calendar() {
        for (at_ms, day, name) in [
            (0, "1970-01-01", "agent_status_history_19700101"),
            (951_782_400_000, "2000-02-29", "agent_status_history_20000229"),
            (1_764_201_599_999, "2025-11-26", "agent_status_history_20251126"),
            (4_107_542_400_000, "2100-03-01", "agent_status_history_21000301"),
        ] {
            assert_eq!(Day::of(at_ms).to_string(), day);
            assert_eq!(Day::of(at_ms).partition_name(), name);
        }
        assert_eq!(rfc3339(1_764_201_599_999), "2025-11-26T23:59:59.999Z");
        assert_eq!(rfc3339(u64::MAX), "9999-12-31T23:59:59.999Z");
        assert_eq!(Day(u64::MAX).start_ms(), u64::MAX);
    }

    #[test]
    fn times_are_converted_back_unchanged() {
        for at_ms in [0, 1, 1_764_201_599_999, TIMESTAMP_MS_MAX] {
            assert_eq!(to_millis(to_system_time(at_ms)), at_ms);
        }
        assert_eq!(to_millis(to_system_time(u64::MAX)), TIMESTAMP_MS_MAX);
        assert_eq!(to_millis(UNIX_EPOCH - Duration::from_secs(1)), 0);
    }
}

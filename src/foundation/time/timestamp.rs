//! Formats and parses RFC 3339 timestamps. Output is in UTC with milliseconds.

use std::time::Duration;

use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use crate::WallTime;

/// The start of Unix time in UTC. A `jiff::Timestamp` would not do, because it lacks the last day of the year 9999.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Converts milliseconds since 1970 to the date and time in UTC. Times are clamped to the end of the year 9999.
#[must_use]
pub fn to_utc(time: WallTime) -> DateTime {
    EPOCH.saturating_add(Duration::from_millis(time.as_ms()))
}

/// Formats a wall time. Times are clamped to the end of the year 9999, because years have four digits.
#[must_use]
pub fn rfc3339(time: WallTime) -> String {
    format!("{:.3}Z", to_utc(time))
}

/// Parses an RFC 3339 timestamp. Earlier times than 1970 are clamped to its start.
#[must_use]
pub fn parse_rfc3339(text: &str) -> Option<WallTime> {
    // jiff also reads the other forms of ISO 8601, which omit separators, seconds, or the minutes of the offset.
    let has_seconds = text.get(16..17) == Some(":");
    let ends_with_offset = matches!(text.as_bytes(), [.., b'Z' | b'z'] | [.., b'+' | b'-', _, _, b':', _, _]);
    if !has_seconds || !ends_with_offset {
        return None;
    }
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces.date().to_datetime(pieces.time()?);
    let since_epoch = local.duration_since(EPOCH) - pieces.to_numeric_offset()?.duration_since(Offset::UTC);
    u64::try_from(since_epoch.as_millis().max(0)).ok().map(WallTime::from_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_are_kept_and_the_far_future_is_clamped() {
        assert_eq!(rfc3339(WallTime::ZERO), "1970-01-01T00:00:00.000Z");
        assert_eq!(rfc3339(WallTime::from_ms(1_700_000_000_123)), "2023-11-14T22:13:20.123Z");
        assert_eq!(rfc3339(WallTime::MAX), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn times_are_read_with_any_offset() {
        assert_eq!(parse_rfc3339("2023-11-14T22:13:20.123Z"), Some(WallTime::from_ms(1_700_000_000_123)));
        assert_eq!(parse_rfc3339("2023-11-15T00:13:20+02:00"), Some(WallTime::from_ms(1_700_000_000_000)));
        assert_eq!(parse_rfc3339("0566-12-14T09:46:59Z"), Some(WallTime::ZERO));
        assert_eq!(parse_rfc3339("9999-12-31T23:59:59.999Z"), Some(WallTime::from_ms(253_402_300_799_999)));
        let other_forms = ["2023-11-14T22:13Z", "2023-11-14T22:13:20+02", "2023-11-14T22:13:20Z[UTC]"];
        for bad in ["", "2023-11-14", "2023-11-14T22:13:20", "now"].into_iter().chain(other_forms) {
            assert_eq!(parse_rfc3339(bad), None, "{bad}");
        }
    }
}

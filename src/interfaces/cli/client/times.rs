//! Parses times and durations, and formats durations: `24h`, `2026-12-17`, `2026-12-17 10:00`, or RFC 3339.

use ampora_base::clock::SystemClock;
use ampora_time::duration::{UNITS, parse_duration};
pub(super) use ampora_time::duration::{parse_seconds, parse_seconds_or_zero};
use ampora_time::timestamp::{parse_rfc3339, rfc3339};
use ampora_time::{Clock, WallTime};

/// Formats a duration in the largest unit that divides it.
pub(super) fn duration_text(seconds: u64) -> String {
    let unit = UNITS.into_iter().rfind(|(_, length)| seconds >= *length && seconds.is_multiple_of(*length));
    let (letter, length) = unit.unwrap_or(UNITS[0]);
    format!("{}{letter}", seconds / length)
}

/// Converts a time argument to RFC 3339, using the local clock to resolve an age such as `24h` (24 hours ago).
pub(super) fn parse_time(text: &str) -> Result<String, String> {
    time_relative_to(text, SystemClock.wall_time())
}

/// Like [`resolve_time`], with an error that names the nearest valid time.
fn time_relative_to(text: &str, now: WallTime) -> Result<String, String> {
    resolve_time(text, now).ok_or_else(|| {
        let nearest = nearest_time(text).map(|time| format!("; the nearest valid time is {time}")).unwrap_or_default();
        format!(
            "expected an age (15m, 24h, 7d), a time or date in UTC (03:12, 2026-12-17, 2026-12-17T10:00), or RFC \
             3339 (2026-12-17T10:00:00+01:00){nearest}"
        )
    })
}

/// Suggests a valid time for an invalid text, by clamping each of its numbers to the valid range.
fn nearest_time(text: &str) -> Option<String> {
    let numbers: Vec<u32> =
        text.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok()).collect();
    let clock = |hour: u32, minute: u32| format!("{:02}:{:02}", hour.min(23), minute.min(59));
    match numbers[..] {
        [year @ 1970..=9999, month, day, ref time @ ..] | [day, month, year @ 1970..=9999, ref time @ ..] => {
            let time = time.first().map(|&hour| format!("T{}", clock(hour, time.get(1).copied().unwrap_or(0))));
            let mut dates =
                (1..=day.clamp(1, 31)).rev().map(|day| format!("{year}-{:02}-{day:02}", month.clamp(1, 12)));
            Some(dates.find(|date| resolve_time(date, WallTime::ZERO).is_some())? + &time.unwrap_or_default())
        }
        [hour, minute, ..] if text.contains(':') => Some(clock(hour, minute)),
        [count @ 1..=999] => {
            let unit = text.to_lowercase().chars().find(|c| UNITS.iter().any(|(unit, _)| unit == c));
            Some(format!("{count}{}", unit.unwrap_or('h')))
        }
        _ => None,
    }
}

/// Converts an age, a UTC date or time or both, or an RFC 3339 timestamp to RFC 3339. A time without a date is the
/// latest one that is not in the future.
fn resolve_time(text: &str, now: WallTime) -> Option<String> {
    if parse_rfc3339(text).is_some() {
        return Some(text.to_owned());
    }
    // A bare number is ambiguous: it could be seconds or a year.
    if let Some(seconds) = parse_duration(text)
        && text.parse::<u64>().is_err()
    {
        return Some(rfc3339(now - seconds.saturating_mul(1000)));
    }
    if text.len() <= "03:12:00".len() && text.contains(':') {
        let today = parse_rfc3339(&resolve_time(&format!("{}T{text}", rfc3339(now).get(..10)?), now)?)?;
        return Some(rfc3339(if today > now { today - 86_400_000 } else { today }));
    }
    let text = text.replacen(' ', "T", 1);
    // The length shows whether the text ends after the date, the minutes or the seconds.
    let timestamp = match text.len() {
        10 => format!("{text}T00:00:00Z"),
        16 => format!("{text}:00Z"),
        19 => format!("{text}Z"),
        _ => return None,
    };
    parse_rfc3339(&timestamp).map(|_| timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_without_rounding() {
        assert_eq!([0, 90, 1_800, 5_400, 86_400].map(duration_text), ["0s", "90s", "30m", "90m", "1d"]);
    }

    #[test]
    fn durations_have_units_or_are_seconds() {
        for (text, expected) in [
            ("3600", 3_600),
            ("90s", 90),
            ("15m", 900),
            ("24h", 86_400),
            ("7d", 604_800),
            ("2w", 1_209_600),
            ("1h30m", 5_400),
        ] {
            assert_eq!(parse_seconds(text), Ok(expected), "{text}");
        }
        for bad in [
            "",
            "0",
            "0h",
            "h",
            "-1h",
            "1.5h",
            "1 h",
            "1y",
            "24H",
            "1h30",
            "1hé",
            "99999999999999999999s",
            "18446744073709551615w",
        ] {
            assert!(parse_seconds(bad).expect_err(bad).starts_with("expected seconds"), "{bad}");
        }
    }

    #[test]
    fn an_invalid_time_names_the_nearest_valid_one() {
        for (text, nearest) in [
            ("2026-02-30", "2026-02-28"),
            ("2026-13-01T25:00", "2026-12-01T23:00"),
            ("17.12.2026", "2026-12-17"),
            ("3:12", "03:12"),
            ("24", "24h"),
            ("3 days", "3d"),
        ] {
            let error = time_relative_to(text, WallTime::ZERO).unwrap_err();
            assert!(error.ends_with(&format!("the nearest valid time is {nearest}")), "{text}: {error}");
        }
    }

    #[test]
    fn times_are_ages_dates_or_rfc_3339() {
        let now = parse_rfc3339("2026-12-18T10:00:00Z").unwrap();
        for (text, expected) in [
            ("24h", "2026-12-17T10:00:00.000Z"),
            ("03:12", "2026-12-18T03:12:00.000Z"),
            ("23:59:30", "2026-12-17T23:59:30.000Z"),
            ("1d12h", "2026-12-16T22:00:00.000Z"),
            ("2026-12-17", "2026-12-17T00:00:00Z"),
            ("2026-12-17T10:00", "2026-12-17T10:00:00Z"),
            ("2026-12-17 10:00", "2026-12-17T10:00:00Z"),
            ("2026-12-17 10:00:30", "2026-12-17T10:00:30Z"),
            ("2026-12-17T10:00:00+01:00", "2026-12-17T10:00:00+01:00"),
        ] {
            assert_eq!(time_relative_to(text, now).as_deref(), Ok(expected), "{text}");
        }
        for bad in ["", "today", "24", "2026", "2026-13-01", "2026-12-17T25:00", "17.12.2026", "-24h", "2026-12-1é"] {
            assert!(time_relative_to(bad, now).expect_err(bad).starts_with("expected an age"), "{bad}");
        }
    }
}

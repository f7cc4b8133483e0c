//! Parses the durations that people type, and those that servers ask clients to wait.

use std::time::Duration;

/// The duration units, in seconds.
pub const UNITS: [(char, u64); 5] = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400), ('w', 604_800)];

/// Parses a non-zero duration into seconds. Accepts a bare number, or numbers with units such as `90s` and `1h30m`.
///
/// # Errors
/// Fails for any other text.
pub fn parse_seconds(text: &str) -> Result<u64, String> {
    let invalid = || "expected seconds, or a duration such as 90s, 15m, 24h or 7d".to_owned();
    parse_duration(text).filter(|seconds| *seconds > 0).ok_or_else(invalid)
}

/// Like [`parse_seconds`], but accepts 0.
///
/// # Errors
/// Fails for a text that is no duration.
pub fn parse_seconds_or_zero(text: &str) -> Result<u64, String> {
    parse_duration(text).map_or_else(|| parse_seconds(text), Ok)
}

/// Like [`parse_seconds_or_zero`], without a text for the error.
pub fn parse_duration(text: &str) -> Option<u64> {
    if let Ok(seconds) = text.parse::<u64>() {
        return Some(seconds);
    }
    let mut total = 0_u64;
    let mut rest = text;
    while !rest.is_empty() {
        let unit_index = rest.find(|letter: char| !letter.is_ascii_digit())?;
        let count: u64 = rest[..unit_index].parse().ok()?;
        let letter = rest[unit_index..].chars().next()?;
        let (_, unit_seconds) = UNITS.iter().find(|(name, _)| *name == letter)?;
        total = total.checked_add(count.checked_mul(*unit_seconds)?)?;
        rest = &rest[unit_index + 1..];
    }
    (!text.is_empty()).then_some(total)
}

/// Parses the value of the HTTP header `Retry-After` as seconds. Returns `None` if the header is absent, malformed or a
/// date. The caller must limit the result.
pub fn parse_retry_after(header: Option<impl AsRef<[u8]>>) -> Option<Duration> {
    let header = header?;
    let text = std::str::from_utf8(header.as_ref().trim_ascii()).ok()?;
    text.parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_read_only_as_seconds() {
        assert_eq!(parse_retry_after(Some(" 7 ")), Some(Duration::from_secs(7)));
        for header in [None, Some(""), Some("-1"), Some("1m"), Some("Fri, 31 Dec 1999 23:59:59 GMT")] {
            assert_eq!(parse_retry_after(header), None, "{header:?}");
        }
    }
}

//! Formats single values for tables and cards. Every text is escaped, and a missing or empty value becomes a dash.

use std::fmt::Display;

use ampora_text::truncate_chars;
use ampora_time::WallTime;
use ampora_time::timestamp::{parse_rfc3339, rfc3339};
use serde_json::Value;
use uuid::Uuid;

use super::text::escape;

/// The placeholder for a missing value.
const MISSING: &str = "-";
/// Length of an abbreviated hash.
const HASH_CHARS: usize = 12;

/// Formats a value for the terminal, in a table or elsewhere: escapes it, and shows `MISSING` if it is empty.
pub(super) fn cell(value: impl Display) -> String {
    match value.to_string() {
        text if text.is_empty() => MISSING.to_owned(),
        text => escape(&text).into_owned(),
    }
}

/// Formats a name of the API, such as `rolled_back`, with spaces instead of underscores.
pub(super) fn spaced(name: impl Display) -> String {
    cell(name).replace('_', " ")
}

/// Formats a value that may be missing.
pub(super) fn optional(value: Option<impl Display>) -> String {
    value.map_or_else(|| MISSING.to_owned(), cell)
}

/// Formats values as one cell.
pub(super) fn joined(values: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    cell(values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(separator))
}

/// Formats an agent by its name, or by its uid if it has none.
pub(super) fn name_or_uid(name: Option<&str>, uid: Uuid) -> String {
    name.and_then(unless_empty).unwrap_or_else(|| uid.to_string())
}

/// Formats a flag as `yes` or `no`.
pub(super) fn yes_no(flag: bool) -> &'static str {
    if flag { "yes" } else { "no" }
}

/// Abbreviates a hash.
pub(super) fn short_hash(hash: &str) -> String {
    truncate_chars(&cell(hash), HASH_CHARS).to_owned()
}

/// Formats the age of a timestamp. A future time is shown as "now".
pub(super) fn age(timestamp: &str, now: WallTime) -> String {
    let Some(at) = parse_rfc3339(timestamp) else {
        return cell(timestamp);
    };
    let seconds = now.ms_since(at) / 1000;
    match seconds {
        0 => "now".to_owned(),
        1..=119 => format!("{seconds}s ago"),
        120..=7_199 => format!("{}m ago", seconds / 60),
        7_200..=172_799 => format!("{}h ago", seconds / 3600),
        _ => format!("{}d ago", seconds / 86_400),
    }
}

/// Formats a timestamp as its date and time in UTC, to the second.
pub(super) fn clock_time(timestamp: &str) -> String {
    let in_utc = parse_rfc3339(timestamp).and_then(|at| Some(rfc3339(at).get(..19)?.replacen('T', " ", 1)));
    in_utc.unwrap_or_else(|| cell(timestamp))
}

/// Formats a text, or returns `None` if it is empty.
pub(super) fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| cell(text))
}

/// Formats a scalar in a document that has no fixed type. Returns `None` for an empty text and for any other value.
pub(super) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => unless_empty(text),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(yes_no(*flag).to_owned()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_empty_values_become_a_dash() {
        assert_eq!([cell(""), optional(None::<u8>), joined([""; 0], ","), age("", WallTime::ZERO)], ["-"; 4]);
        assert_eq!([cell("\u{1b}"), optional(Some(3)), joined(["a", "b"], ",")], ["\\u{1b}", "3", "a,b"]);
    }

    #[test]
    fn ages_have_one_unit() {
        let at = "1970-01-01T00:00:10.000Z";
        let ages = [0, 119, 120, 7_200, 172_800].map(|seconds| age(at, WallTime::from_ms((10 + seconds) * 1000)));
        assert_eq!(ages, ["now", "119s ago", "2m ago", "2h ago", "2d ago"]);
        assert_eq!(age(at, WallTime::ZERO), "now");
        assert_eq!(age("soon", WallTime::ZERO), "soon");
    }
}

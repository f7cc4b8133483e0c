//! Formats JSON values as tables, ages and cards. A card is a list of aligned name-value lines.
//!
//! Missing and null fields become a dash, so that responses of older and newer nodes can still be shown.

use std::borrow::Cow;

use ampora_base::timestamp::parse_rfc3339;
use comfy_table::{Table, presets};
use serde_json::Value;

/// The placeholder for a missing value.
const MISSING: &str = "-";
/// Length of an abbreviated hash.
const HASH_CHARS: usize = 12;

/// Options for rendering text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RenderOptions {
    /// Whether to show additional columns.
    pub(super) is_wide: bool,
    /// The current wall time in milliseconds, from which ages such as `5m ago` are computed.
    pub(super) now_ms: u64,
}

/// Escapes terminal control characters in untrusted text.
pub(super) fn escape(text: &str) -> Cow<'_, str> {
    if text.contains(is_terminal_control) {
        let escaped =
            text.chars().map(|c| if is_terminal_control(c) { c.escape_default().to_string() } else { c.to_string() });
        Cow::Owned(escaped.collect())
    } else {
        Cow::Borrowed(text)
    }
}

/// Like [`escape`], but keeps line breaks and tabs.
pub(super) fn escape_lines(text: &str) -> String {
    text.replace("\r\n", "\n")
        .split_inclusive(['\n', '\t'])
        .map(|part| match part.char_indices().next_back() {
            Some((at, end @ ('\n' | '\t'))) => format!("{}{end}", escape(&part[..at])),
            Some(_) | None => escape(part).into_owned(),
        })
        .collect()
}

/// Formats JSON with terminal control characters escaped as `\uXXXX`.
pub(super) fn escape_json(value: &Value) -> String {
    let text = format!("{value:#}");
    // Keep line breaks: they only separate the lines of the JSON text, because those in strings are already escaped.
    if !text.contains(|c| is_terminal_control(c) && c != '\n') {
        return text;
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_terminal_control(c) && c != '\n' {
            escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Returns whether `c` is a control character, a bidirectional override or a line separator.
fn is_terminal_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{2028}' | '\u{2029}')
}

/// Returns the escaped text of the scalar at a JSON pointer, or `None` if it is missing, empty or not a scalar.
pub(super) fn text_at(value: &Value, pointer: &str) -> Option<String> {
    match value.pointer(pointer)? {
        Value::String(text) if text.is_empty() => None,
        Value::String(text) => Some(escape(text).into_owned()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some((if *flag { "yes" } else { "no" }).to_owned()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Formats a warning with its location.
pub(super) fn warning(warning: &Value) -> String {
    let location = [("/file", ""), ("/line", "line "), ("/column", "column ")];
    let location =
        location.iter().filter_map(|(pointer, name)| text_at(warning, pointer).map(|value| format!("{name}{value}")));
    let location = location.collect::<Vec<_>>().join(", ");
    let message = cell(warning, "/message");
    if location.is_empty() {
        return format!("warning: {message}");
    }
    format!("warning: {location}: {message}")
}

/// Returns the text at a JSON pointer, or a dash.
pub(super) fn cell(value: &Value, pointer: &str) -> String {
    text_at(value, pointer).unwrap_or_else(|| MISSING.to_owned())
}

/// Returns the number at a JSON pointer, or 0.
pub(super) fn number(value: &Value, pointer: &str) -> u64 {
    value.pointer(pointer).and_then(Value::as_u64).unwrap_or_default()
}

/// Returns the items of the array in `field`, or an empty slice.
pub(super) fn items<'a>(value: &'a Value, field: &str) -> &'a [Value] {
    value.get(field).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns the abbreviated hash at a JSON pointer, or a dash.
pub(super) fn short_hash(value: &Value, pointer: &str) -> String {
    cell(value, pointer).chars().take(HASH_CHARS).collect()
}

/// Formats the object at a JSON pointer as `NAME@V`, or returns a dash if it lacks `name` or `version`.
pub(super) fn version(value: &Value, pointer: &str) -> String {
    value
        .pointer(pointer)
        .and_then(|version| {
            let number = text_at(version, "/version")?;
            Some(format!("{}@{number}", text_at(version, "/name")?))
        })
        .unwrap_or_else(|| MISSING.to_owned())
}

/// Formats the age of a timestamp, or a dash. A future time is shown as "now".
pub(super) fn age(value: &Value, pointer: &str, now_ms: u64) -> String {
    let Some(text) = value.pointer(pointer).and_then(Value::as_str) else {
        return MISSING.to_owned();
    };
    let Some(age_ms) = parse_rfc3339(text).map(|at_ms| now_ms.saturating_sub(at_ms)) else {
        return escape(text).into_owned();
    };
    let seconds = age_ms / 1000;
    match seconds {
        0 => "now".to_owned(),
        1..=119 => format!("{seconds}s ago"),
        120..=7_199 => format!("{}m ago", seconds / 60),
        7_200..=172_799 => format!("{}h ago", seconds / 3600),
        _ => format!("{}d ago", seconds / 86_400),
    }
}

/// Truncates text to `chars_max` characters, ending with an ellipsis.
pub(super) fn truncate(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    let prefix: String = text.chars().take(chars_max.saturating_sub(1)).collect();
    format!("{}…", prefix.trim_end())
}

/// Formats a count with its noun, such as `1 agent` or `2 agents`.
pub(super) fn counted(count: u64, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}

/// Formats a table, or `empty_text` if there are no rows. Lines are not wrapped, so that UIDs can be
/// copied.
pub(super) fn table(head: &[&str], rows: Vec<Vec<String>>, empty_text: &str) -> String {
    if rows.is_empty() {
        return format!("{empty_text}\n");
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(head);
    table.add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let lines = table.to_string();
    let mut text: String = lines.lines().flat_map(|line| [line.trim_end(), "\n"]).collect();
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}

/// Formats aligned name-value pairs. Multi-line values are indented.
pub(super) fn card(lines: &[(&str, String)]) -> String {
    let widest = lines.iter().map(|(name, _)| name.chars().count()).max();
    let width = widest.unwrap_or_default() + 2;
    let mut text = String::new();
    for (name, value) in lines {
        let line_break = format!("\n{:width$}", "");
        let line = format!("{name:width$}{}", value.replace('\n', &line_break));
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape("a\u{1b}[2Jb\n\u{9b}c\u{202e}d"), "a\\u{1b}[2Jb\\n\\u{9b}c\\u{202e}d");
        assert!(matches!(escape("grün"), Cow::Borrowed("grün")));
        assert_eq!(escape_lines("a\n\tb\r\n\u{7}c\rd"), "a\n\tb\n\\u{7}c\\rd");
        assert_eq!(escape_lines(""), "");
    }

    #[test]
    fn json_escapes_control_characters() {
        let value = json!({"a\u{9b}": "\u{1b}[2J\u{85}\u{7f}\u{202e}é\n"});
        let text = escape_json(&value);
        let expected = "{\n  \"a\\u009b\": \"\\u001b[2J\\u0085\\u007f\\u202eé\\n\"\n}";
        assert_eq!(text, expected);
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value);
    }

    #[test]
    fn absent_null_and_empty_values_become_a_dash() {
        let value = json!({"a": null, "b": "", "c": {"d": 3}, "e": true});
        for pointer in ["/a", "/b", "/c", "/x", "/c/x"] {
            assert_eq!(cell(&value, pointer), "-", "{pointer}");
        }
        assert_eq!(cell(&value, "/c/d"), "3");
        assert_eq!(cell(&value, "/e"), "yes");
    }

    #[test]
    fn ages_have_one_unit() {
        let at = json!({"at": "1970-01-01T00:00:10.000Z", "odd": "soon"});
        let age_after = |seconds: u64| age(&at, "/at", (10 + seconds) * 1000);
        assert_eq!(age_after(0), "now");
        assert_eq!(age_after(119), "119s ago");
        assert_eq!(age_after(120), "2m ago");
        assert_eq!(age_after(7_200), "2h ago");
        assert_eq!(age_after(172_800), "2d ago");
        assert_eq!(age(&at, "/at", 0), "now");
        assert_eq!(age(&at, "/odd", 0), "soon");
        assert_eq!(age(&at, "/none", 0), "-");
    }

    #[test]
    fn truncated_text_ends_with_an_ellipsis() {
        assert_eq!(truncate("grün", 4), "grün");
        assert_eq!(truncate("grün und blau", 6), "grün…");
    }

    #[test]
    fn table_is_aligned_without_trailing_blanks() {
        let rows = vec![vec!["1".to_owned(), "-".to_owned()], vec!["long name".to_owned(), "x".to_owned()]];
        assert_eq!(table(&["NAME", "B"], rows, "none"), "NAME       B\n1          -\nlong name  x\n");
        assert_eq!(table(&["NAME"], vec![], "there are none"), "there are none\n");
    }

    #[test]
    fn card_aligns_multi_line_values() {
        let lines = [("a", "1".to_owned()), ("long", "x\ny".to_owned()), ("z", String::new())];
        assert_eq!(card(&lines), "a     1\nlong  x\n      y\nz\n");
    }
}

//! Escapes untrusted text, and lays out tables and cards. A card is a list of aligned name-value lines.

pub(super) use ampora_base::terminal::escape;
use ampora_base::terminal::is_terminal_control;
use ampora_text::{counted, truncate_chars};
use ampora_time::WallTime;
use comfy_table::{Table, presets};
use serde_json::Value;

/// Options for rendering text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RenderOptions {
    /// Whether to show additional columns.
    pub(super) is_wide: bool,
    /// The current time, from which ages such as `5m ago` are computed.
    pub(super) now: WallTime,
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

/// Truncates text to `chars_max` characters, ending with an ellipsis.
pub(super) fn truncate(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    let prefix = truncate_chars(text, chars_max.saturating_sub(1));
    format!("{}…", prefix.trim_end())
}

/// Formats a number of agents with its noun.
pub(super) fn agents_text(count: usize) -> String {
    counted(count, "agent", "agents")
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
        assert!(matches!(escape("grün"), std::borrow::Cow::Borrowed("grün")));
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

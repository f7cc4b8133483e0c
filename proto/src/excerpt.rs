//! Shortens long texts that agents report.
//!
//! The cause of a failure is usually in the last lines, and the failed operation is named in the first line. Both ends
//! are therefore kept, and the omitted part is marked.

use std::borrow::Cow;

use ampora_text::{CUT, truncate_bytes};

/// The minimum length of a shortened line. A shorter line would not be useful.
const LINE_BYTES_MIN: usize = 48;

/// The longest escape sequence that is kept whole, such as a terminal colour code.
const ESCAPE_BYTES_MAX: usize = 24;

/// Shortens a text to at most `bytes_max` bytes.
///
/// Keeps the first line and as many of the last lines as fit. A line that is too long keeps its start and end.
/// Characters and escape sequences are never split.
#[must_use]
pub fn excerpt(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return Cow::Borrowed(text);
    }
    let text = text.trim();
    if text.len() <= bytes_max {
        return Cow::Borrowed(text);
    }
    let Some((first, rest)) = text.split_once('\n') else {
        return Cow::Owned(shorten_line(text, bytes_max));
    };
    let mut short = shorten_line(first.trim_end(), bytes_max / 4);
    let available = bytes_max.saturating_sub(short.len() + CUT.len() + 2);
    let (tail, is_whole) = last_lines(rest, available);
    if !is_whole {
        short.push('\n');
        short.push_str(CUT);
    }
    for line in tail.iter().rev() {
        short.push('\n');
        short.push_str(line);
    }
    Cow::Owned(truncate_bytes(&short, bytes_max).to_owned())
}

/// Returns the last lines that fit into `available` bytes, in reverse order, and whether they are the whole text.
fn last_lines(text: &str, mut available: usize) -> (Vec<Cow<'_, str>>, bool) {
    let mut lines = Vec::new();
    for line in text.rsplit('\n').map(str::trim_end) {
        if line.len() < available {
            available -= line.len() + 1;
            lines.push(Cow::Borrowed(line));
            continue;
        }
        if available > LINE_BYTES_MIN {
            lines.push(Cow::Owned(shorten_line(line, available - 1)));
        }
        return (lines, false);
    }
    (lines, true)
}

/// Shortens one line, keeping both ends.
fn shorten_line(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let available = bytes_max.saturating_sub(CUT.len() + 2);
    let head = &text[..head_end(text, available / 2)];
    let tail = &text[tail_start(text, text.len() - (available - available / 2))..];
    let short = format!("{} {CUT} {}", head.trim_end(), tail.trim_start());
    truncate_bytes(&short, bytes_max).to_owned()
}

/// Returns the last position up to `at` where the first part of a shortened line may end. Prefers a nearby word
/// boundary.
fn head_end(text: &str, at: usize) -> usize {
    let mut at = text.floor_char_boundary(at);
    while let Some(start) = start_of_split_escape(text, at) {
        at = start;
    }
    let earliest = text.floor_char_boundary(at - at / 4);
    text[earliest..at].rfind(char::is_whitespace).map_or(at, |space| earliest + space)
}

/// Returns the first position at or after `at` where the last part of a shortened line may start. Prefers a nearby word
/// boundary.
fn tail_start(text: &str, at: usize) -> usize {
    let mut at = text.ceil_char_boundary(at);
    while let Some(start) = start_of_split_escape(text, at) {
        at = text.ceil_char_boundary(start + escape_len(&text.as_bytes()[start..]));
    }
    let latest = text.floor_char_boundary(at + (text.len() - at) / 4);
    text[at..latest].find(char::is_whitespace).map_or(at, |space| at + space)
}

/// Returns the start of the escape sequence that a cut at `at` would split.
fn start_of_split_escape(text: &str, at: usize) -> Option<usize> {
    let bytes = text.as_bytes();
    (at.saturating_sub(ESCAPE_BYTES_MAX)..at).find(|&start| {
        let preceding_backslashes = bytes[..start].iter().rev().take_while(|byte| **byte == b'\\');
        let is_escape_start = match bytes[start] {
            b'\\' => preceding_backslashes.count() % 2 == 0,
            b'\x1b' => true,
            _ => false,
        };
        is_escape_start && start + escape_len(&bytes[start..]) > at
    })
}

/// The length of the escape sequence at the start of a text, in JSON, Go, Rust or terminal syntax.
fn escape_len(text: &[u8]) -> usize {
    let length = match text {
        [b'\\', b'u', b'{', rest @ ..] => {
            let digits = rest.iter().take_while(|byte| byte.is_ascii_hexdigit());
            3 + digits.count() + 1
        }
        // A surrogate pair: two `\u` escapes that together encode one character.
        [b'\\', b'u', b'd' | b'D', b'8'..=b'9' | b'a' | b'b' | b'A' | b'B', _, _, b'\\', b'u', ..] => 12,
        [b'\\', b'u', ..] => 6,
        [b'\\', b'U', ..] => 10,
        [b'\\', b'x', ..] => 4,
        [b'\\', b'0'..=b'7', ..] => {
            let digits = text[1..].iter().take(3);
            1 + digits.take_while(|byte| matches!(byte, b'0'..=b'7')).count()
        }
        [b'\x1b', b'[', rest @ ..] => {
            let parameters = rest.iter().take_while(|byte| (0x20..0x40).contains(*byte));
            2 + parameters.count() + 1
        }
        _ => 2,
    };
    length.min(ESCAPE_BYTES_MAX).min(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 448;

    fn checked_excerpt(text: &str) -> Cow<'_, str> {
        let short = excerpt(text, MAX);
        assert!(short.len() <= MAX, "{} bytes", short.len());
        short
    }

    #[test]
    fn text_that_fits_is_unchanged() {
        let text = "it\nbroke\n".to_owned() + &"x".repeat(MAX - 9);
        assert!(matches!(checked_excerpt(&text), Cow::Borrowed(same) if same == text));
        assert_eq!(checked_excerpt(&("\n".repeat(MAX) + "why\n")), "why");
    }

    #[test]
    fn reason_in_the_last_lines_of_a_long_log_is_kept() {
        let log = "2026-12-18T17:00:00Z\tinfo\tservice started\n".repeat(25_000);
        let reason = "Error: listen tcp 127.0.0.1:4317: bind: address already in use";
        let end = "collector server run finished with error";
        let text = format!("Agent exited unexpectedly with exit code 1\n{log}{reason}\n{end}\n\n");
        let short = checked_excerpt(&text);
        assert!(short.starts_with("Agent exited unexpectedly with exit code 1\n[... cut ...]\n"));
        assert!(short.ends_with(&format!("\n{reason}\n{end}")), "{short}");
    }

    /// A collector's error about an unknown component lists all components that it supports.
    #[test]
    fn both_ends_of_a_long_last_line_are_kept() {
        let components = "prometheusremotewrite ".repeat(200);
        let reason = "'exporters' unknown type: \"otlpp\"";
        let text = format!("Agent exited\nfailed to get config:\n\n{reason} (valid values: [{components}])");
        let short = checked_excerpt(&text);
        assert!(short.starts_with("Agent exited\n"), "{short}");
        assert!(short.contains(reason) && short.ends_with("prometheusremotewrite ])"), "{short}");
    }

    #[test]
    fn one_long_line_keeps_both_ends() {
        let text = format!("cannot parse {} at line 7", "x".repeat(5_000));
        let short = checked_excerpt(&text);
        assert!(short.starts_with("cannot parse ") && short.ends_with(" at line 7"), "{short}");
        assert!(short.contains(CUT), "{short}");
    }

    #[test]
    fn escapes_and_characters_are_never_split() {
        let pieces = [
            "é",
            "𝄞",
            r"\n",
            r"\\",
            r"\u00e9",
            r"\ud834\udd1e",
            r"\u{1d11e}",
            r"\x1b",
            r"\033",
            r"\U0001d11e",
            "\u{1b}[1;31m",
        ];
        for piece in pieces {
            let text = piece.repeat(2_000);
            for bytes_max in 64..128 {
                let short = excerpt(&text, bytes_max);
                assert!(short.len() <= bytes_max, "{short:?}");
                let (head, tail) = short.split_once(CUT).unwrap_or_else(|| panic!("{short:?}"));
                for side in [head.trim(), tail.trim()] {
                    assert!(!side.is_empty(), "{short:?}");
                    assert_eq!(side.replace(piece, ""), "", "{bytes_max}: {short:?}");
                }
            }
        }
    }

    #[test]
    fn limit_holds_for_texts_of_any_shape() {
        for line_bytes in [0, 1, 7, 50, 111, 300, 2_000] {
            for lines in [1, 2, 3, 50, 2_000] {
                let text = ("é".repeat(line_bytes / 2) + "x\r\n").repeat(lines);
                for bytes_max in [64, MAX, 16_384] {
                    assert!(excerpt(&text, bytes_max).len() <= bytes_max);
                }
            }
        }
    }
}

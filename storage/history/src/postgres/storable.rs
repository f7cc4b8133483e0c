//! Converts JSON to a form that JSONB can store.
//!
//! JSON that JSONB cannot store is stored as a string within a JSON object:
//!
//! ```text
//! {"escaped": "{\"a\":\"\\u0000\"}"}       body->>'escaped' is the JSON as it was, in ASCII
//! ```
//! JSONB supports neither NUL nor unpaired surrogates, writes numbers in full (`1e131071` has 131 072 digits), and
//! limits the nesting depth. [`storable`] detects this before a body is sent. A body that the server rejects
//! nevertheless is escaped afterwards.

use std::borrow::Cow;
use std::fmt::Write as _;

use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use serde::Deserialize;

/// Deepest nesting of objects and arrays. Common JSON parsers accept this depth.
const DEPTH_MAX: usize = 100;

/// Maximum length of a number, and its largest exponent. A number within both limits is below 1e308, so it fits
/// into an `f64`.
const NUMBER_CHARS_MAX: usize = 100;
const EXPONENT_MAX: usize = 200;

/// The key of the escaped form.
const ESCAPED_KEY: &str = "escaped";

/// Returns the body in a form that JSONB can store.
pub fn storable(body: &str) -> Cow<'_, str> {
    if is_jsonb_compatible(body) && !has_key(body, ESCAPED_KEY) {
        Cow::Borrowed(body)
    } else {
        Cow::Owned(escaped(body, None))
    }
}

/// Adds the event's time to the body. This is needed when the row is stored with a different time to fit a partition.
pub(super) fn with_time(body: &str, at: WallTime) -> String {
    let at = rfc3339(at);
    let object = storable(body);
    let Some(unclosed) = object.trim_end().strip_suffix('}') else {
        return escaped(body, Some(&at));
    };
    if matches!(object, Cow::Owned(_)) || has_key(&object, "at") {
        return escaped(body, Some(&at));
    }
    let comma = if unclosed.trim_end().ends_with('{') { "" } else { "," };
    format!("{unclosed}{comma}\"at\":\"{at}\"}}")
}

/// Returns the escaped form of any text. If a time is given, it is added as the field `at`.
pub(super) fn escaped(body: &str, at: Option<&str>) -> String {
    let mut text = String::with_capacity(body.len() + body.len() / 4 + 32);
    text.push('{');
    if let Some(at) = at {
        let _ = write!(text, "\"at\":\"{at}\",");
    }
    let _ = write!(text, "\"{ESCAPED_KEY}\":\"");
    let mut units = [0_u16; 2];
    for c in body.chars() {
        match c {
            '"' => text.push_str("\\\""),
            '\\' => text.push_str("\\\\"),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            '\t' => text.push_str("\\t"),
            ' '..='~' => text.push(c),
            // the database may have another encoding than UTF-8
            _ => {
                for unit in c.encode_utf16(&mut units) {
                    let _ = write!(text, "\\\\u{unit:04x}");
                }
            }
        }
    }
    text.push_str("\"}");
    text
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Escaped {
    escaped: String,
    #[serde(default)]
    at: Option<String>,
}

/// Returns the original of a stored body that was escaped.
///
/// The body stays escaped if JSON parsers could not read the original, or if the event's time was added to it.
pub(super) fn unescaped(stored: String) -> String {
    if !stored.contains(ESCAPED_KEY) {
        return stored;
    }
    let Ok(Escaped { escaped, at }) = serde_json::from_str(&stored) else {
        return stored;
    };
    if serde_json::from_str::<serde_json::Value>(&escaped).is_err() {
        return stored;
    }
    match at {
        None => escaped,
        Some(_) => stored,
    }
}

/// Returns whether a JSON object has this key at its top level.
fn has_key(body: &str, key: &str) -> bool {
    let has_quoted_key = |text: &str| {
        text.match_indices(key).any(|(at, _)| text[..at].ends_with('"') && text[at + key.len()..].starts_with('"'))
    };
    // the cheap search avoids parsing most bodies
    has_quoted_key(body)
        && serde_json::from_str::<serde_json::Value>(body)
            .is_ok_and(|value| value.as_object().is_some_and(|object| object.contains_key(key)))
}

/// Returns whether JSONB can store the text, as far as a scan of its bytes shows. The server checks the syntax.
fn is_jsonb_compatible(json: &str) -> bool {
    let bytes = json.as_bytes();
    let mut at = 0;
    let mut depth = 0_usize;
    while let Some(byte) = bytes.get(at) {
        at = match byte {
            b'"' => match string_end(bytes, at + 1) {
                Some(end) => end,
                None => return false,
            },
            b'{' | b'[' => {
                depth += 1;
                at + 1
            }
            b'}' | b']' => {
                depth = depth.saturating_sub(1);
                at + 1
            }
            b'-' | b'0'..=b'9' => match number_end(bytes, at) {
                Some(end) => end,
                None => return false,
            },
            _ => at + 1,
        };
        if depth > DEPTH_MAX {
            return false;
        }
    }
    true
}

/// Returns the position after the closing quote, or `None` if JSONB cannot store the string.
fn string_end(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match *bytes.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' if bytes.get(at + 1) == Some(&b'u') => {
                at = match parse_unicode_escape(bytes, at)? {
                    0 | 0xDC00..=0xDFFF => return None,
                    0xD800..=0xDBFF => {
                        let low = parse_unicode_escape(bytes, at + 6)?;
                        (0xDC00..=0xDFFF).contains(&low).then_some(at + 12)?
                    }
                    _ => at + 6,
                }
            }
            b'\\' => at += 2,
            0..=0x1F => return None,
            _ => at += 1,
        }
    }
}

/// Returns the value of an escape sequence `\uXXXX`.
fn parse_unicode_escape(bytes: &[u8], at: usize) -> Option<u16> {
    let digits = bytes.get(at..at + 6)?.strip_prefix(b"\\u")?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

/// Returns the position after a number, or `None` if it exceeds [`NUMBER_CHARS_MAX`] or [`EXPONENT_MAX`].
fn number_end(bytes: &[u8], at: usize) -> Option<usize> {
    let is_part = |byte: &u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
    let length = bytes[at..].iter().take_while(|byte| is_part(byte)).count();
    let number = std::str::from_utf8(&bytes[at..at + length]).ok()?;
    let exponent = number.split_once(['e', 'E']).map_or("0", |(_, exponent)| exponent);
    let exponent: usize = exponent.trim_start_matches(['+', '-']).parse().ok()?;
    (length <= NUMBER_CHARS_MAX && exponent <= EXPONENT_MAX).then_some(at + length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested_arrays(levels: usize) -> String {
        format!("{}{}", "[".repeat(levels), "]".repeat(levels))
    }

    #[test]
    fn storable_json_is_unchanged() {
        for body in [
            "{}",
            r#"{"a":"\\u0000","b":[1,-2.5e10,1e200],"c":"\ud83d\ude00 é","d":null}"#,
            r#"{"why":"escaped","x":{"escaped":1}}"#,
            "{\n\t\"a\": true\r\n}",
            &nested_arrays(DEPTH_MAX),
        ] {
            assert_eq!(storable(body), body);
            assert!(matches!(storable(body), Cow::Borrowed(_)), "{body}");
        }
    }

    #[test]
    fn other_json_is_escaped_and_can_be_restored() {
        for body in [
            r#"{"a":"\u0000"}"#,
            r#"{"a":"é\\\u0000\"😀"}"#,
            r#"{"a\u0000":1}"#,
            r#"{"a":1e201}"#,
            r#"{"a":1E-201}"#,
            r#"{"escaped":"x"}"#,
            &format!("{{\"a\":{}}}", "1".repeat(NUMBER_CHARS_MAX + 1)),
            &nested_arrays(DEPTH_MAX + 1),
        ] {
            let stored = storable(body);
            assert!(stored.starts_with(r#"{"escaped":""#) && stored.is_ascii(), "{body}");
            assert!(is_jsonb_compatible(&stored), "{stored}");
            let value: serde_json::Value = serde_json::from_str(&stored).unwrap();
            assert_eq!(value.as_object().unwrap().len(), 1);
            let (original, round_trip): (serde_json::Value, serde_json::Value) = (
                serde_json::from_str(body).unwrap_or_default(),
                serde_json::from_str(&unescaped(stored.into_owned())).unwrap_or_default(),
            );
            assert_eq!(original, round_trip);
        }
    }

    #[test]
    fn json_that_parsers_reject_stays_escaped() {
        for body in [
            r#"{"a":"\ud800"}"#,
            r#"{"a":"\udc00\ud800"}"#,
            r#"{"a":"\ud800\u0041"}"#,
            r#"{"a":"\u00"#,
            "{\"a\":\"open",
            "1e99999999999999999999",
            &nested_arrays(10_000),
        ] {
            let stored = storable(body).into_owned();
            assert!(stored.starts_with(r#"{"escaped":""#), "{body}");
            assert_eq!(unescaped(stored.clone()), stored);
        }
    }

    /// A raw NUL makes the JSON invalid. Escaping and restoring turns it into a valid escape sequence.
    #[test]
    fn an_unescaped_control_character_is_escaped() {
        let stored = storable("{\"a\":\"\0\"}").into_owned();
        assert!(is_jsonb_compatible(&stored) && stored.starts_with(r#"{"escaped":""#), "{stored}");
        assert_eq!(unescaped(stored), r#"{"a":"\u0000"}"#);
    }

    #[test]
    fn the_time_is_added_to_the_body() {
        let at = WallTime::from_ms(1_764_201_599_999);
        let time = r#""at":"2025-11-26T23:59:59.999Z""#;
        assert_eq!(with_time("{}", at), format!("{{{time}}}"));
        assert_eq!(with_time(r#"{"a":1} "#, at), format!(r#"{{"a":1,{time}}}"#));
        for body in [r#"{"at":"then"}"#, r#"{"a":"\u0000"}"#, "[1]", "nothing"] {
            let stored = with_time(body, at);
            assert!(stored.starts_with(&format!(r#"{{{time},"escaped":""#)), "{stored}");
            assert_eq!(unescaped(stored.clone()), stored);
        }
    }
}

//! Decides whether a log record is an error, here and in the OTTL of proposed parts, by the same patterns.
//!
//! Lines from files and pods have no severity unless something parses it. Their text can show that they are errors, but
//! not that they are none.

use std::sync::LazyLock;

use opentelemetry_proto::tonic::logs::v1::{LogRecord, SeverityNumber};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;

use crate::record::{plain, text};

/// Matches the `severity_text` of an error.
const LEVEL_PATTERN: &str = "(?i)^(err|fatal|crit|alert|emerg|panic)";

/// Matches a line that mentions an error, or has the level of one in the notation of klog or Pino.
const LINE_PATTERN: &str =
    r#"(?i)(error|exception|\b(err|fatal|crit|critical|emerg|panic|severe|traceback)|^[EF]\d{4}|"level": ?[56]0)\b"#;

/// The attributes in which a parser may have left the level.
const LEVEL_KEYS: [&str; 3] = ["level", "severity", "log.level"];

static ERROR_LEVEL: LazyLock<Regex> = LazyLock::new(|| as_in_go(LEVEL_PATTERN));
static ERROR_LINE: LazyLock<Regex> = LazyLock::new(|| as_in_go(LINE_PATTERN));

/// Compiles a pattern with the word boundaries of Go, which know only ASCII.
fn as_in_go(pattern: &str) -> Regex {
    RegexBuilder::new(pattern).unicode(false).build().expect("the pattern is valid")
}

/// Whether a record is an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorStatus {
    Error,
    NoError,
    /// It is a log record without a severity, and its text shows no error.
    Unknown,
}

impl ErrorStatus {
    pub(crate) fn known(is_error: bool) -> Self {
        if is_error { Self::Error } else { Self::NoError }
    }

    pub(crate) fn of_log(log: &LogRecord) -> Self {
        if log.severity_number > 0 {
            return Self::known(log.severity_number >= SeverityNumber::Error as i32);
        } else if !log.severity_text.is_empty() {
            return Self::known(ERROR_LEVEL.is_match(log.severity_text.as_bytes()));
        }
        let levels = log.attributes.iter().filter(|attribute| LEVEL_KEYS.contains(&&*attribute.key));
        let values = levels.map(|attribute| attribute.value.as_ref());
        let texts: Vec<_> = [log.body.as_ref()].into_iter().chain(values).map(|value| text(&plain(value))).collect();
        if ERROR_LINE.is_match(texts.join(" ").as_bytes()) { Self::Error } else { Self::Unknown }
    }
}

/// Returns a condition in OTTL that is false for every log record with [`ErrorStatus::Error`].
pub(crate) fn no_error_condition() -> String {
    let levels = LEVEL_KEYS.map(|key| format!("attributes[{}]", Value::from(key))).join(", ");
    let has_error_level = format!("IsMatch(severity_text, {})", Value::from(LEVEL_PATTERN));
    let has_error_line = format!(r#"IsMatch(Concat([body, {levels}], " "), {})"#, Value::from(LINE_PATTERN));
    let has_severity = r#"severity_number > 0 or severity_text != """#;
    format!(
        "severity_number < SEVERITY_NUMBER_ERROR and not {has_error_level} and ({has_severity} or not {has_error_line})"
    )
}

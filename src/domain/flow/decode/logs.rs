//! Turns a request with a collector's own log into lines.

use ampora_text::truncate_bytes;
use ampora_time::WallTime;
use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::{
    DecodeError,
    otlp::{self, InstrumentationScope, KeyValue, LogRecord},
};

/// The most lines that one request yields. This is the size of a collector's batch.
pub const MAX_LINES: usize = 512;
/// The longest text of a line, in bytes, after [`LogLine::shorten`].
pub const MAX_LINE_BYTES: usize = 2048;
/// The attributes that hold the reason for a failure.
const REASONS: [&[u8]; 2] = [b"exception.message", b"error"];
/// The attribute of a scope that names the component which wrote its lines.
const COMPONENT: &[u8] = b"otelcol.component.id";
/// A collector's scopes are much smaller. Larger ones are not read, because each line would read its scope again.
const MAX_SCOPE_BYTES: usize = 1024;

/// The severity of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Debug or trace.
    Debug,
    /// Information, or no severity.
    Info,
    Warn,
    /// An error, fatal or not.
    Error,
}

impl Level {
    /// Returns the name in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }
}

/// One line of a collector's own log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// The time by the collector's clock.
    pub at: WallTime,
    pub level: Level,
    /// The component, the message, and the reason for a failure. Its only control characters are tabs and line feeds.
    /// It is neither redacted nor shortened.
    pub text: String,
}

impl LogLine {
    /// Cuts a long text, and ends it with an ellipsis. Redact the text first, because half a secret is not recognized.
    pub fn shorten(&mut self) {
        if self.text.len() > MAX_LINE_BYTES {
            self.text = format!("{}…", truncate_bytes(&self.text, MAX_LINE_BYTES - '…'.len_utf8()));
        }
        self.text.shrink_to_fit();
    }
}

/// Decodes an `ExportLogsServiceRequest` into its first [`MAX_LINES`] lines, in the order of their times.
///
/// # Errors
/// Fails if the request is too large or malformed.
pub fn decode_logs(body: Bytes) -> Result<Vec<LogLine>, DecodeError> {
    let mut lines = Vec::new();
    otlp::for_each(body, |record: LogRecord, scope| {
        if lines.len() < MAX_LINES {
            lines.push(decode_line(record, scope)?);
        }
        Ok(())
    })?;
    // A request lists the lines component by component.
    lines.sort_by_key(|line| line.at);
    Ok(lines)
}

/// Returns `[ID] ` if a scope belongs to a component, and otherwise nothing.
fn component_prefix(scope: &Bytes) -> Result<String, DecodeError> {
    if scope.len() <= MAX_SCOPE_BYTES {
        for attribute in InstrumentationScope::decode(scope.clone())?.attributes {
            let KeyValue { key, value } = KeyValue::decode(attribute)?;
            if key == COMPONENT
                && let Some(id) = value
            {
                return Ok(format!("[{}] ", String::from_utf8_lossy(&id.string_value)));
            }
        }
    }
    Ok(String::new())
}

fn decode_line(record: LogRecord, scope: &Bytes) -> Result<LogLine, DecodeError> {
    let mut text = component_prefix(scope)?;
    text.push_str(&String::from_utf8_lossy(&record.body.unwrap_or_default().string_value));
    for attribute in record.attributes {
        let KeyValue { key, value } = KeyValue::decode(attribute)?;
        if let Some(reason) = value.filter(|value| REASONS.contains(&&*key) && !value.string_value.is_empty()) {
            text.push_str(": ");
            text.push_str(&String::from_utf8_lossy(&reason.string_value));
        }
    }
    text.retain(|c| !c.is_control() || c == '\n' || c == '\t');
    let level = match record.severity_number {
        1..=8 => Level::Debug,
        13..=16 => Level::Warn,
        17.. => Level::Error,
        _ => Level::Info,
    };
    let nanos = if record.time_unix_nano == 0 { record.observed_time_unix_nano } else { record.time_unix_nano };
    Ok(LogLine { at: WallTime::from_ms(nanos / 1_000_000), level, text })
}

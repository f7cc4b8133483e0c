//! Reads the log of a collector: its readiness, its failed statements, and the reason for an early end.

use ampora_samples::Failure;
use ampora_text::truncate_chars;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};

/// The longest line. The rest of a longer one is read as further lines.
const LINE_BYTES_MAX: u64 = 256 * 1024;

/// The maximum number of distinct failures that are kept.
const FAILURES_MAX: usize = 32;

/// The maximum number of characters of a statement, of an error, and of the reason why the collector did not start.
const TEXT_CHARS_MAX: usize = 1000;

/// The words with which Go reports that it has no more memory.
const MEMORY_ERRORS: [&str; 2] = ["out of memory", "cannot allocate memory"];

#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) is_ready: bool,
    pub(crate) is_out_of_memory: bool,
    pub(crate) failures: Vec<Failure>,
    /// The lines that are not JSON, from before the collector was ready. They cannot quote a record.
    pub(crate) refusal: String,
}

impl Log {
    /// Reads until the collector is ready if `until_ready` is set, and otherwise to the end.
    pub(crate) async fn read(&mut self, pipe: &mut BufReader<impl AsyncRead + Unpin>, until_ready: bool) {
        let mut line = Vec::new();
        while !(until_ready && self.is_ready)
            && (&mut *pipe).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await.is_ok_and(|bytes| bytes > 0)
        {
            self.add(String::from_utf8_lossy(&line).trim());
            line.clear();
        }
    }

    fn add(&mut self, line: &str) {
        let Ok(entry) = serde_json::from_str::<Value>(line) else {
            self.is_out_of_memory |=
                line.starts_with("fatal error") && MEMORY_ERRORS.iter().any(|message| line.contains(message));
            if !self.is_ready {
                self.refusal = truncated(format!("{} {}", self.refusal, line.trim_start_matches("Error: ")).trim());
            }
            return;
        };
        let text = |keys: &[&str]| keys.iter().find_map(|key| entry[key].as_str()).unwrap_or_default();
        let message = text(&["msg"]);
        let component = text(&["otelcol.component.id", "name"]);
        let is_failure = ["warn", "error"].contains(&text(&["level"])) && message.to_lowercase().contains("fail");
        if !self.is_ready {
            self.is_ready = message.starts_with("Everything is ready");
        } else if is_failure && ["processor", "connector"].contains(&text(&["otelcol.component.kind", "kind"])) {
            let statement = truncated(text(&["statement", "condition"]));
            match self
                .failures
                .iter()
                .position(|failure| failure.component == component && failure.statement == statement)
            {
                Some(index) => self.failures[index].count += 1,
                None if self.failures.len() < FAILURES_MAX => {
                    let component = component.to_owned();
                    let error = truncated(&without_go_types(text(&["error"])));
                    self.failures.push(Failure { component, statement, error, count: 1 });
                }
                None => {}
            }
        }
    }
}

/// Removes the clauses of an error that only name a type of the collector's source code.
fn without_go_types(error: &str) -> String {
    Vec::from_iter(
        error
            .split(": ")
            .map(|part| part.split("error getting value in ").next().unwrap_or(part))
            .filter(|part| !part.is_empty()),
    )
    .join(": ")
    .replace(", : ", ": ")
}

fn truncated(text: &str) -> String {
    truncate_chars(text, TEXT_CHARS_MAX).to_owned()
}

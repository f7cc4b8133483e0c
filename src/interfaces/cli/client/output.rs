//! Prints responses in the requested output format.

use std::io::Write;

use ampora_api_types::client::Reply;
pub(crate) use ampora_base::terminal::print_note;
use ampora_time::WallTime;
use serde_json::Value;

use super::csv;
use super::error::ClientError;
use super::text::{RenderOptions, escape, escape_json, escape_lines};
use crate::{CliError, args::Format, print};

/// The functions that turn a command's response into text, for the formats other than JSON, YAML and CSV.
pub(super) struct Renderers<T> {
    /// Renders `-o table` and `-o wide`.
    pub(super) text: fn(&T, &RenderOptions) -> String,
    /// Renders `-o name`.
    pub(super) names: fn(&T) -> Vec<String>,
}

impl<T> Clone for Renderers<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Renderers<T> {}

/// The output format and the capabilities of the terminal.
#[derive(Debug, Clone, Copy)]
pub(super) struct Output {
    pub(super) format: Format,
    /// Whether standard output is a terminal.
    pub(super) is_terminal: bool,
    /// Whether standard error is a terminal, where progress can be shown.
    pub(super) shows_progress: bool,
    /// Whether the user can be asked for confirmation.
    pub(super) can_prompt: bool,
}

impl Output {
    /// Renders a response.
    pub(super) fn render<T>(
        &self,
        reply: &Reply<T>,
        renderers: Renderers<T>,
        now: WallTime,
    ) -> Result<String, ClientError> {
        Ok(match self.format {
            Format::Table | Format::Wide => (renderers.text)(&reply.body, &self.options(now)),
            Format::Json => format!("{}\n", escape_json(&reply.json)),
            Format::Yaml => to_yaml(&reply.json)?,
            Format::Csv => csv::of(&reply.json),
            Format::Name => (renderers.names)(&reply.body).iter().map(|name| format!("{}\n", escape(name))).collect(),
        })
    }

    /// Prints a response.
    pub(super) fn show<T>(&self, reply: &Reply<T>, renderers: Renderers<T>, now: WallTime) -> Result<(), CliError> {
        print(&self.render(reply, renderers, now)?)
    }

    /// Returns whether the format is `table` or `wide`.
    pub(super) fn is_human_readable(&self) -> bool {
        matches!(self.format, Format::Table | Format::Wide)
    }

    /// Returns the options for rendering text.
    pub(super) fn options(&self, now: WallTime) -> RenderOptions {
        RenderOptions { is_wide: self.format == Format::Wide, now }
    }
}

fn to_yaml(json: &Value) -> Result<String, ClientError> {
    let text = serde_saphyr::to_string(json).map_err(|error| ClientError::Yaml(error.to_string()))?;
    // With control characters, fall back to JSON, which is valid YAML and escapes them.
    Ok(if escape_lines(&text) == text { text } else { format!("{}\n", escape_json(json)) })
}

/// Warns that an option or a line of a file has no effect. It is no error, because older scripts may contain it.
pub(crate) fn warn_of_no_effect(what: &str, reason: &str) {
    print_note(&escape(&format!("warning: {what} has no effect, because {reason}")));
}

/// A progress line that is updated in place. It is only shown on a terminal.
pub(super) struct ProgressLine {
    is_shown: bool,
}

impl ProgressLine {
    /// Creates an empty progress line.
    pub(super) fn new(output: &Output) -> Self {
        Self { is_shown: output.shows_progress }
    }

    /// Replaces the text of the line.
    pub(super) fn update(&self, text: &str) {
        // Move to the start of the line and erase it first.
        self.write(&format!("\r\u{1b}[K{text}"));
    }

    fn write(&self, text: &str) {
        if self.is_shown {
            let mut out = std::io::stderr().lock();
            drop(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.write("\r\u{1b}[K");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rendered(format: Format, response: &Value) -> String {
        let renderers = Renderers::<Value> {
            text: |_, options| format!("{}\n", if options.is_wide { "wide" } else { "table" }),
            names: |response| vec![response["a"].to_string(), "b".to_owned()],
        };
        let output = Output { format, is_terminal: false, shows_progress: false, can_prompt: false };
        output.render(&response.clone().into(), renderers, WallTime::ZERO).unwrap()
    }

    #[test]
    fn each_format_uses_its_renderer() {
        let response = json!({"a": 1});
        assert_eq!(rendered(Format::Table, &response), "table\n");
        assert_eq!(rendered(Format::Wide, &response), "wide\n");
        assert_eq!(rendered(Format::Json, &response), "{\n  \"a\": 1\n}\n");
        assert_eq!(rendered(Format::Yaml, &response), "a: 1\n");
        assert_eq!(rendered(Format::Csv, &response), "a\r\n1\r\n");
        assert_eq!(rendered(Format::Name, &response), "1\nb\n");
    }

    #[test]
    fn yaml_reads_back_as_the_same_values() {
        let response = json!({
            "texts": ["", "yes", "null", "~", "1", "1e3", "0x1f", "- a", "a: b", "#", "a\nb\n", "\u{1b}", "é", "'\"",
                "2026-11-24T17:00:00.500Z", "  a ", "{", "[", "*", "&a", "!x", "%", "@", "`", "|", ">"],
            "none": null, "flag": true, "number": 18_446_744_073_709_551_615_u64, "negative": -1,
            "empty": {}, "list": [], "nested": {"a": [{"b": []}]},
        });
        let text = rendered(Format::Yaml, &response);
        let parsed: Value = serde_saphyr::from_str(&text).expect(&text);
        assert_eq!(parsed, response, "{text}");
    }
}

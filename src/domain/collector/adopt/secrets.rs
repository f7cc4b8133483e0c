//! Replaces the secrets in an agent's effective configuration with environment variables.
//!
//! Secrets are first replaced by *marks*, which no other text contains. The placeholder `[REDACTED]` would not do,
//! because processors use it to mask data.

use ampora_redact::{Certainty, REPLACEMENT};

use super::setting::SettingValue;
use super::{Adoption, LIST_LEN_MAX};

/// The marks of likely and of possible secrets. They are Unicode noncharacters. `yaml::substitute_for_parser` uses
/// different ones, so the two cannot collide.
const LIKELY_MARK: &str = "\u{fdee}";
const POSSIBLE_MARK: &str = "\u{fdef}";

/// The texts that a collector reports in place of a secret. The second is that of the Prometheus receiver.
const COLLECTOR_PLACEHOLDERS: [&str; 2] = [REPLACEMENT, "<secret>"];

/// Replaces the secrets that reach `threshold` with marks.
pub(super) fn mark(text: &str, threshold: Certainty) -> String {
    ampora_redact::replace_secrets(text, threshold, |certainty| match certainty {
        Certainty::Likely => LIKELY_MARK,
        Certainty::Possible => POSSIBLE_MARK,
    })
}

/// Replaces the marks in a text with the placeholder.
pub(super) fn unmark(text: &str) -> String {
    text.replace(is_mark, REPLACEMENT)
}

fn is_mark(letter: char) -> bool {
    LIKELY_MARK.starts_with(letter) || POSSIBLE_MARK.starts_with(letter)
}

impl Adoption {
    /// Replaces two things in a collector's configuration with environment variables: the marks, and the placeholders
    /// that the collector itself reports in place of secrets.
    pub(super) fn replace_nested_secrets(&mut self, root: &mut SettingValue) {
        root.visit_texts(&[], &mut |path, text| {
            if COLLECTOR_PLACEHOLDERS.contains(&text.as_str()) && !is_written_to_telemetry(path) {
                LIKELY_MARK.clone_into(text);
            }
            *text = self.replace_marks(text, path);
        });
    }

    /// Replaces each mark with a new environment variable that is named after its setting, while there is room in the
    /// list of secrets.
    pub(super) fn replace_marks(&mut self, text: &str, path: &[&str]) -> String {
        let mut result = String::with_capacity(text.len());
        for letter in text.chars() {
            if !is_mark(letter) || self.secrets.len() == LIST_LEN_MAX {
                result.push(letter);
                continue;
            }
            let base_name = variable_name(path);
            let mut name = base_name.clone();
            let mut number = 1;
            while self.secrets.contains_key(&name) {
                number += 1;
                name = format!("{base_name}_{number}");
            }
            if POSSIBLE_MARK.starts_with(letter) {
                self.warnings.push(format!(
                    "the variable {name} replaces a value that is probably no secret, but that only an administrator \
                     may read and adopt"
                ));
            }
            result.extend(["${env:", &name, "}"]);
            self.secrets.insert(name, path.join("::"));
        }
        result
    }
}

/// Returns whether a setting holds a text that a component writes into telemetry, such as a mask.
fn is_written_to_telemetry(path: &[&str]) -> bool {
    let key = path.last().copied().unwrap_or_default();
    let is_processing = path.iter().any(|key| matches!(*key, "connectors" | "operators" | "processors"));
    let is_header = path.iter().skip(2).any(|key| key.ends_with("headers"));
    !is_header && (key.contains("mask") || key.starts_with("replace") || is_processing && key.ends_with("value"))
}

/// Derives the name of an environment variable from the path of a setting, such as `OTLP_HEADERS_API_KEY` from
/// `exporters::otlp::headers::api-key`.
fn variable_name(path: &[&str]) -> String {
    let path = path.strip_suffix(&["value"]).unwrap_or(path).iter().skip(1);
    let words = path.flat_map(|part| part.split(|c: char| !c.is_ascii_alphanumeric()));
    let mut words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    if !words.first().is_some_and(|word| word.starts_with(char::is_alphabetic)) {
        words.insert(0, "secret");
    }
    words.join("_").to_ascii_uppercase()
}

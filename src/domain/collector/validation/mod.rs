//! Finds the lines of a configuration that a collector refuses. The caller runs the collector's `validate` on each
//! document that a [`Validation`] returns, and gives the validation the output.
//!
//! A collector stops at the first component that it cannot decode. The validation therefore removes the refused
//! settings and asks for another run, until the collector has read the whole document.

pub(crate) mod document;
mod errors;
mod remote;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use ampora_api_types::checks::{Finding, Severity};
use ampora_proto::config::Files;
use ampora_redact::Certainty;

use self::errors::ValidationError;
pub use self::remote::{RemoteValidation, Verdict};
use crate::check::{self, FINDINGS_MAX, SourceFile};
use crate::files::describe_finding;
use crate::tree::{self, SourceRange, YamlNode, YamlValue};
use crate::{bridge, yaml};

/// The maximum number of runs in one validation.
const RUNS_MAX: usize = 32;
/// The minimum length of a secret that is looked for in messages. A shorter text would also match ordinary words.
const SECRET_BYTES_MIN: usize = 4;
/// The part of a supervisor's additions on which the validity of a configuration depends.
const SUPERVISOR_FILE: &str = "\
extensions: {opamp: {server: {ws: {endpoint: 'ws://127.0.0.1:4320/v1/opamp'}}}}
service: {extensions: [opamp]}
";
/// The messages of the operating system for a file that may exist, or be readable, only on the agent's host.
const FILE_ERRORS: [&str; 2] = ["no such file or directory", "permission denied"];

/// The validation of one configuration with one collector.
#[derive(Debug)]
pub struct Validation<'a> {
    files: &'a Files,
    /// The names of the environment variables that the collector is given.
    environment: &'a BTreeSet<String>,
    /// The configuration, without the settings in `removed`.
    root: YamlNode,
    removed: Vec<Vec<String>>,
    runs_left: usize,
    outcome: Outcome,
}

/// The result of a validation.
#[derive(Debug, Default)]
pub struct Outcome {
    /// An error for each refused setting, and a warning for each problem that the agent's host may resolve. The
    /// path is empty if the line is not known.
    pub findings: Vec<Finding>,
    /// Whether some references were replaced by a dummy value, because their real values are not known here.
    pub has_stand_ins: bool,
}

impl<'a> Validation<'a> {
    /// Returns a validation for each collector that the files configure: one under a supervisor, or one for each
    /// resource of the operator's bridge. An item is `None` if its files hold no configuration that a collector can
    /// read.
    #[must_use]
    pub fn all(files: &'a Files, environment: &'a BTreeSet<String>) -> Vec<Option<Self>> {
        let validation = |root: YamlNode| Self {
            files,
            environment,
            outcome: Outcome { findings: Vec::new(), has_stand_ins: document::has_stand_ins(&root, environment) },
            root,
            removed: Vec::new(),
            runs_left: RUNS_MAX,
        };
        let roots = files.iter().enumerate().filter_map(|(index, file)| {
            yaml::read(&file.body).ok()?;
            tree::read(&yaml::decode_text(&file.body).ok()?, index)
        });
        let resources: Vec<_> = roots.filter(bridge::is_resource).collect();
        if !resources.is_empty() {
            let configs = resources.iter().map(|resource| resource.at(&["spec", "config"]));
            return configs
                .map(|config| config.filter(|config| !config.entries().is_empty()).cloned().map(validation))
                .collect();
        }
        let mut sources: Vec<_> = files.iter().map(|file| SourceFile { name: &file.name, body: &file.body }).collect();
        if check::merged(&sources).is_none() {
            return vec![None];
        }
        sources.push(SourceFile { name: "", body: SUPERVISOR_FILE.as_bytes() });
        vec![check::merged(&sources).map(validation)]
    }

    /// Returns the document for the next run, or `None` if the validation is over.
    #[must_use]
    pub fn next_document(&self) -> Option<String> {
        (self.runs_left > 0).then(|| document::write(&self.root, self.environment))
    }

    /// Records that the collector refused the latest document with this error output.
    pub fn refused(&mut self, output: &str) {
        let mut paths = Vec::new();
        for error in errors::read(output, &self.root).into_iter().take(FINDINGS_MAX) {
            if !self.follows_from_removal(&error) {
                let finding = self.describe(&error);
                self.outcome.findings.push(finding);
            }
            paths.push(error.place.path);
        }
        paths.retain(|path| errors::is_about_decoding(output) && remove(&mut self.root, path));
        self.runs_left = if paths.is_empty() { 0 } else { self.runs_left.saturating_sub(1) };
        self.removed.append(&mut paths);
    }

    /// Ends the validation.
    #[must_use]
    pub fn finish(mut self) -> Outcome {
        let findings = &mut self.outcome.findings;
        findings.sort_by_cached_key(|finding| {
            (finding.severity.clone(), finding.file.clone(), finding.line, finding.column, finding.message.clone())
        });
        findings.dedup_by(|a, b| (&a.file, a.line, a.column, &a.message) == (&b.file, b.line, b.column, &b.message));
        findings.truncate(FINDINGS_MAX);
        self.outcome
    }

    /// Returns whether an error may merely result from the earlier removal of a setting or a component.
    fn follows_from_removal(&self, ValidationError { place, .. }: &ValidationError<'_>) -> bool {
        let names_component = |removed: &[String]| matches!(removed, [_, id] if place.node.text() == Some(id));
        self.removed.iter().any(|removed| removed.starts_with(&place.path) || names_component(removed))
    }

    fn describe(&self, ValidationError { place, message, is_about_key }: &ValidationError<'_>) -> Finding {
        let needs_file = FILE_ERRORS.iter().any(|error| message.contains(error));
        let needs_value = !is_about_key
            && (document::has_stand_ins(place.node, self.environment) || self.names_stand_in(&place.path, message));
        let message = self.without_secrets(message);
        let (severity, rule, message) = match (needs_file, needs_value) {
            (true, _) => (Severity::Warning, "host_file", format!("this machine lacks a file of the host: {message}")),
            (_, true) => (Severity::Warning, "host_value", format!("the cause may be a stand-in: {message}")),
            (_, _) => (Severity::Error, "refused", message),
        };
        let (location, path, message) = if place.location.file >= self.files.len() && !place.path.is_empty() {
            let message = format!("{}, which a supervisor adds: {message}", place.path.join("::"));
            (SourceRange::point(0, 1, 1), String::new(), message)
        } else {
            (place.location, place.path.join("::"), message)
        };
        describe_finding(self.files, check::Finding { severity, rule, message, location, path })
    }

    /// Returns whether a message names a setting beside the one at `path` that has a stand-in, as when it compares two.
    fn names_stand_in(&self, path: &[String], message: &str) -> bool {
        let [parent @ .., _] = path else { return false };
        let parent = self.root.at(&Vec::from_iter(parent.iter().map(String::as_str)));
        let words: BTreeSet<_> = message.split(|letter: char| !letter.is_alphanumeric() && letter != '_').collect();
        parent.into_iter().flat_map(YamlNode::entries).any(|(key, value)| {
            key.text().is_some_and(|key| words.contains(key))
                && value.text().is_some_and(|text| document::is_stand_in(text, self.environment))
        })
    }

    /// Redacts the secrets of the files in a message, because a collector may quote any value.
    fn without_secrets(&self, message: &str) -> String {
        let mut message = message.to_owned();
        for text in self.files.iter().filter_map(|file| yaml::decode_text(&file.body).ok()) {
            let secrets =
                ampora_redact::secrets(&text, Certainty::Possible).into_iter().filter_map(|range| text.get(range));
            for secret in
                secrets.map(|secret| secret.trim_matches(['"', '\''])).filter(|secret| secret.len() >= SECRET_BYTES_MIN)
            {
                message = message.replace(secret, ampora_redact::REPLACEMENT);
            }
        }
        message
    }
}

/// Removes the setting at a path of keys. Returns whether it existed.
fn remove(node: &mut YamlNode, path: &[String]) -> bool {
    let YamlValue::Map(entries) = &mut node.value else { return false };
    let [key, rest @ ..] = path else { return false };
    let Some(index) = entries.iter().position(|(name, _)| name.text() == Some(key)) else { return false };
    if rest.is_empty() {
        entries.remove(index);
        return true;
    }
    remove(&mut entries[index].1, rest)
}

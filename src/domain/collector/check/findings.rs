//! Collects the findings of the rules within a bounded amount of memory.

use std::collections::BTreeMap;

use ampora_text::truncate_chars;

use super::{FINDINGS_MAX, Finding, Severity};
use crate::tree::SourceRange;

/// Maximum length of a name in a finding. Many findings can repeat a name.
const NAME_CHARS_MAX: usize = 128;

/// Up to [`FINDINGS_MAX`] findings of each severity, so that warnings never displace an error.
#[derive(Default)]
pub(super) struct Findings(BTreeMap<Severity, Vec<Finding>>);

impl Findings {
    /// Adds a reason for which collectors refuse the configuration.
    pub(super) fn error(&mut self, rule: &'static str, at: SourceRange, path: &[&str], message: impl Into<String>) {
        self.add(Severity::Error, rule, at, path, message.into());
    }

    /// Adds a probable mistake or a risk.
    pub(super) fn warning(&mut self, rule: &'static str, at: SourceRange, path: &[&str], message: impl Into<String>) {
        self.add(Severity::Warning, rule, at, path, message.into());
    }

    /// Adds a fact that is often intended.
    pub(super) fn info(&mut self, rule: &'static str, at: SourceRange, path: &[&str], message: impl Into<String>) {
        self.add(Severity::Info, rule, at, path, message.into());
    }

    fn add(&mut self, severity: Severity, rule: &'static str, location: SourceRange, path: &[&str], message: String) {
        let findings = self.0.entry(severity.clone()).or_default();
        if findings.len() < FINDINGS_MAX {
            let path = path.iter().copied().map(shorten).collect::<Vec<_>>().join("::");
            findings.push(Finding { severity, rule, message, location, path });
        }
    }

    pub(super) fn into_vec(self) -> Vec<Finding> {
        self.0.into_values().flatten().collect()
    }
}

/// Returns as much of a name as a finding may repeat.
pub(super) fn shorten(name: &str) -> &str {
    truncate_chars(name, NAME_CHARS_MAX)
}

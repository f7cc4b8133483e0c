//! Collects the findings of the rules within a bounded amount of memory.

use std::collections::{BTreeMap, BTreeSet};

use ampora_text::truncate_chars;

use super::{FINDINGS_MAX, Finding, Severity};
use crate::tree::SourceRange;

/// Maximum length of a name in a finding. Many findings can repeat a name.
const NAME_CHARS_MAX: usize = 128;

/// Holds up to [`FINDINGS_MAX`] findings of each severity. Past that limit, only the first finding of each rule is
/// added. See [`limit_by`].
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

    /// Adds a note on something that is often intended.
    pub(super) fn info(&mut self, rule: &'static str, at: SourceRange, path: &[&str], message: impl Into<String>) {
        self.add(Severity::Info, rule, at, path, message.into());
    }

    fn add(&mut self, severity: Severity, rule: &'static str, location: SourceRange, path: &[&str], message: String) {
        let findings = self.0.entry(severity.clone()).or_default();
        if findings.len() < FINDINGS_MAX || findings.iter().all(|finding| finding.rule != rule) {
            let path = path.iter().copied().map(shorten).collect::<Vec<_>>().join("::");
            findings.push(Finding { severity, rule, message, location, path });
        }
    }

    pub(super) fn into_vec(self) -> Vec<Finding> {
        self.0.into_values().flatten().collect()
    }
}

/// Shortens a list that is sorted by severity to [`FINDINGS_MAX`] findings. See [`limit_by`].
pub(crate) fn limit(findings: &mut Vec<Finding>) {
    limit_by(findings, |finding| (finding.severity.clone(), finding.rule));
}

/// Keeps the first finding of each kind, and as many of the following ones as fit.
///
/// The kind is the severity and the rule. Callers ignore some rules and raise the severity of others before they decide
/// whether to refuse files, so the findings of one rule must never hide those of another.
pub(crate) fn limit_by<T, K: Ord>(findings: &mut Vec<T>, kind_of: impl Fn(&T) -> K) {
    let mut unseen: BTreeSet<K> = findings.iter().map(&kind_of).collect();
    let mut repeats_left = FINDINGS_MAX.saturating_sub(unseen.len());
    findings.retain(|finding| {
        if unseen.remove(&kind_of(finding)) {
            return true;
        }
        let has_room = repeats_left > 0;
        repeats_left = repeats_left.saturating_sub(1);
        has_room
    });
    findings.truncate(FINDINGS_MAX);
}

/// Truncates a name for use in a finding.
pub(super) fn shorten(name: &str) -> &str {
    truncate_chars(name, NAME_CHARS_MAX)
}

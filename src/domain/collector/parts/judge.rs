//! Reports the remarks of a merge, and the findings about the merged file, at the lines of the original files.

use ampora_api_types::checks::{Finding, Severity};
use ampora_proto::config::Files;

use super::{MergeError, Merged, Origin};
use crate::template::Place;

/// The reason why a line of a part may not do what its author means. Its text quotes nothing from the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub(super) enum RemarkKind {
    /// A key has no value, and the earlier files already have that key.
    #[strum(to_string = "this line has no effect: only `null` or `~` in a part with override removes something")]
    NoValue,
    /// A part removes what is not there.
    #[strum(to_string = "this line has no effect: the earlier files do not have what it removes")]
    NothingToRemove,
    /// A part only repeats the earlier files.
    #[strum(to_string = "this part has no effect: the earlier files already have all that it says")]
    NothingNew,
    /// A list of a part with `override` leaves out earlier items.
    #[strum(
        to_string = "this list keeps the earlier items that it leaves out: write `!override` before it to drop them"
    )]
    JoinedList,
    /// A list of processors has no processor in common with the earlier list, so their order is not stated.
    #[strum(
        to_string = "these processors go last, or before a final batch: name an earlier one to choose their place, or end the line with `# last`"
    )]
    UnstatedOrder,
}

impl RemarkKind {
    /// Returns `true` if a comment in the line at `origin` of a part's files says that it is meant so.
    pub(super) fn is_confirmed(self, origin: &Origin, files: &Files) -> bool {
        let own = files.iter().filter(|file| *file.name == *origin.file);
        let mut lines = own.flat_map(|file| file.body.split(|byte| *byte == b'\n'));
        self == Self::UnstatedOrder
            && lines.nth(origin.line.saturating_sub(1)).is_some_and(|line| line.trim_ascii_end().ends_with(b"# last"))
    }
}

/// A finding about merged files, and the place where its line was written.
#[derive(Clone, Debug)]
pub struct Located {
    /// The configuration or part, and the line in it.
    pub origin: Origin,
    /// The finding. It marks the whole line of `origin`.
    pub finding: Finding,
    /// Whether it comes from the merge and not from the check. Its message then quotes no value.
    pub is_of_merge: bool,
}

impl Located {
    fn new(origin: Origin, severity: Severity, rule: &str, message: String, path: String) -> Self {
        let file = origin.file.to_string();
        let line = origin.line;
        let rule = rule.to_owned();
        let finding =
            Finding { column: 1, end_column: 1, end_line: line + 1, file, line, message, path, rule, severity };
        Self { origin, finding, is_of_merge: true }
    }
}

impl Merged {
    /// Moves the findings about [`Self::files`] to the lines where their settings were written, and adds the remarks of
    /// the merge. Errors come first.
    #[must_use]
    pub fn locate(&self, findings: Vec<Finding>) -> Vec<Located> {
        let remarks = self.remarks.iter().map(|(kind, origin)| {
            let rule = match kind {
                RemarkKind::NoValue | RemarkKind::NothingToRemove | RemarkKind::NothingNew => "no_effect",
                RemarkKind::JoinedList => "joined_list",
                RemarkKind::UnstatedOrder => "unstated_order",
            };
            Located::new(origin.clone(), Severity::Warning, rule, kind.to_string(), String::new())
        });
        let checked = findings.into_iter().map(|Finding { file, line, severity, rule, message, path, .. }| {
            let origin = self.origin(&Place { file, line });
            Located { is_of_merge: false, ..Located::new(origin, severity, &rule, message, path) }
        });
        let mut all: Vec<_> = remarks.chain(checked).collect();
        all.sort_by_key(|remark| remark.finding.severity.clone());
        all
    }
}

impl MergeError {
    /// Describes the error as a finding in the configuration or part `source`: at the line that the error concerns, or
    /// else at line 1.
    #[must_use]
    pub fn to_finding(&self, source: &str) -> Located {
        let (rule, origins) = match self {
            Self::Conflict { earlier, later, .. } => ("parts_conflict", vec![later, earlier]),
            Self::Unreadable(origin) => ("invalid_part", vec![origin]),
            Self::TooMany | Self::TooLarge => ("invalid_part", Vec::new()),
        };
        let own = origins.into_iter().find(|origin| *origin.source == *source).cloned();
        let origin = own.unwrap_or_else(|| Origin { source: source.into(), file: "".into(), line: 1 });
        Located::new(origin, Severity::Error, rule, ampora_redact::text(&self.to_string()).into_owned(), String::new())
    }
}

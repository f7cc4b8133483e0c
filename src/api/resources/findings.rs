//! The API representation of findings: the errors and warnings that a check of a collector configuration reports.

use ampora_collector::check;
use ampora_proto::config::Files;
use ampora_view::redact;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::problem::ProblemDetail;

/// An issue found by a configuration check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct Finding {
    /// The column number, starting at 1.
    column: usize,
    /// The column after the last character.
    end_column: usize,
    end_line: usize,
    /// The name of a file; empty for a file without a name.
    file: String,
    /// The line number, starting at 1.
    line: usize,
    message: String,
    /// The setting, such as `service::pipelines::traces`; empty if the whole file is affected.
    path: String,
    /// The stable name of the rule.
    rule: &'static str,
    /// `error` if collectors reject the configuration, `warning` for a probable mistake or a risk.
    #[schema(pattern = "^(error|warning|info)$")]
    severity: &'static str,
}

impl Finding {
    /// Converts the finding into an error detail that points into the uploaded `files`. Returns `None` unless its
    /// severity is `error`.
    pub(crate) fn as_error(&self, files: &Files) -> Option<ProblemDetail> {
        let index = files.iter().position(|file| file.name == self.file)?;
        (self.severity == check::Severity::Error.name()).then(|| ProblemDetail {
            pointer: Some(format!("/files/{index}/body")),
            line: Some(self.line as u64),
            column: Some(self.column as u64),
            detail: self.message.clone(),
        })
    }

    /// Converts a finding of the checker into its API representation. Looks up the file name in `files`, and redacts
    /// the message.
    pub(crate) fn of(files: &Files, found: check::Finding) -> Finding {
        let location = found.location;
        let file = files.iter().nth(location.file);
        Finding {
            column: location.column,
            end_column: location.end_column,
            end_line: location.end_line,
            file: file.map_or_else(String::new, |file| file.name.clone()),
            line: location.line,
            message: redact::text(&found.message).into_owned(),
            path: found.path,
            rule: found.rule,
            severity: found.severity.name(),
        }
    }
}

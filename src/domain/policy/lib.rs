//! Judges the files of groups by policies, which are written in CEL. All functions are pure, and every evaluation has a
//! budget. `docs/reference/policies.md` has the variables, and `docs/adr/2026-12-29-policies.md` the reasons.

mod blame;
mod budget;
mod evaluator;
mod expression;
mod scope;
#[cfg(test)]
mod tests;
mod values;

use std::sync::{Arc, LazyLock};

use ampora_api_types::checks::{Finding, Severity};
use ampora_api_types::policies::{self as rest, LibraryPolicy, NewPolicy, Violation};
use ampora_collector::yaml::SyntaxError;
use ampora_fleet::records::{Policy, PolicyMode};
use ampora_fleet::state::limits::DETAIL_BYTES_MAX;

pub use self::evaluator::{Files, GroupEvaluation, GroupFacts, PolicyEvaluator};
use self::expression::{Expression, error_at_start};
pub use self::values::{ChangedDestinations, GroupFields, change_value, group_value, group_value_from_fields};

/// The policies that come with Ampora.
pub static LIBRARY: LazyLock<Vec<LibraryPolicy>> =
    LazyLock::new(|| yaml_serde::from_str(include_str!("library.yaml")).expect("a test parses the library"));

/// Checks a request, and returns its policy.
///
/// # Errors
/// Returns the name of the first field that is not valid, and its mistake.
pub fn parse(name: &str, request: NewPolicy) -> Result<Policy, (&'static str, SyntaxError)> {
    let NewPolicy { expression, message, mode, groups, team } = request;
    if message.trim().is_empty() || message.len() > DETAIL_BYTES_MAX {
        return Err(("message", error_at_start(format!("the message must have 1 to {DETAIL_BYTES_MAX} bytes"))));
    }
    Expression::of_policy(&expression, Arc::default()).map_err(|error| ("expression", error))?;
    if let Some(groups) = &groups {
        Expression::of_groups(groups, Arc::default()).map_err(|error| ("groups", error))?;
    }
    let mode = match mode {
        rest::PolicyMode::Deny => PolicyMode::Deny,
        rest::PolicyMode::Warn => PolicyMode::Warn,
        rest::PolicyMode::Audit => PolicyMode::Audit,
    };
    Ok(Policy { name: name.into(), team, expression, message, mode, groups })
}

/// Returns the name of a mode in the API.
#[must_use]
pub fn mode_name(mode: PolicyMode) -> rest::PolicyMode {
    match mode {
        PolicyMode::Deny => rest::PolicyMode::Deny,
        PolicyMode::Warn => rest::PolicyMode::Warn,
        PolicyMode::Audit => rest::PolicyMode::Audit,
    }
}

/// Turns a violation into a finding in `files`.
///
/// If the violation's `source` is empty, it lies in `files`, and the finding marks that whole line. Otherwise the
/// finding marks the first line. Unless `can_deny` is set, the finding is at most a warning.
#[must_use]
pub fn finding(violation: &Violation, files: &ampora_proto::config::Files, can_deny: bool) -> Finding {
    let is_own = violation.source.as_deref() == Some("");
    let file = files.iter().find(|file| !is_own || violation.file.as_deref() == Some(&file.name));
    let line = if is_own { violation.line.unwrap_or(1) } else { 1 };
    let body = file.map(|file| String::from_utf8_lossy(&file.body)).unwrap_or_default();
    let text = body.lines().nth(line.saturating_sub(1)).unwrap_or_default().trim_end();
    let place = match violation.place() {
        Some(place) if !is_own => format!(" on {place}"),
        Some(_) | None => String::new(),
    };
    let severity = match violation.mode {
        rest::PolicyMode::Deny if violation.denies && can_deny => Severity::Error,
        rest::PolicyMode::Deny | rest::PolicyMode::Warn => Severity::Warning,
        rest::PolicyMode::Audit => Severity::Info,
    };
    Finding {
        column: text.chars().take_while(|letter| letter.is_whitespace()).count() + 1,
        end_column: text.chars().count() + 1,
        end_line: line,
        file: file.map(|file| file.name.clone()).unwrap_or_default(),
        line,
        message: format!("the policy {} is broken{place}: {}", violation.name, violation.reason()),
        path: String::new(),
        rule: "policy".to_owned(),
        severity,
    }
}

//! Validates the files of a version before it is stored. Files must not be empty, YAML must be readable by collectors,
//! JSON must be valid, and no file may be copied from redacted output.

use ampora_api_types::checks::Finding;
use ampora_api_types::problem::ProblemDetail;
use ampora_base::tasks::heavy;
use ampora_collector::files::{CheckedFiles, check_files, parses_with_content};
use ampora_fleet::state::Fleet;
use ampora_packaging::CollectorChoice;
use ampora_proto::config::{File, Files};
use ampora_redact::REPLACEMENT;

use crate::versions::{find_version, read_files};
use crate::{Bodies, ChangeError};

/// Validates all files and returns findings about probable mistakes.
///
/// # Errors
/// Fails if a file has a syntax error, or if a file is empty and `allow_empty` is not set.
pub async fn validate_files(files: &Files, allow_empty: bool) -> Result<Vec<Finding>, ChangeError> {
    let files = files.clone();
    let task = heavy(move || validate_blocking(&files, allow_empty));
    task.await.map_err(ChangeError::check_failed)?
}

/// The blocking part of [`validate_files`].
fn validate_blocking(files: &Files, allow_empty: bool) -> Result<Vec<Finding>, ChangeError> {
    let mut empty_files = Vec::new();
    for (index, file) in files.iter().enumerate() {
        if file.name == CollectorChoice::FILE_NAME {
            return Err(ChangeError::invalid(
                "/files",
                format!("the name {} is reserved for the group's collector", file.name),
            ));
        }
        // A forbidden blank file is not parsed, so that it is reported as empty rather than as a syntax error.
        let is_forbidden_blank = is_blank(&file.body) && !allow_empty;
        let syntax_error = |unreadable| ChangeError::Syntax { index, name: file.name.clone(), file: unreadable };
        if is_forbidden_blank || !parses_with_content(file).map_err(syntax_error)? {
            empty_files.push(file);
        }
    }
    if !allow_empty && (files.is_empty() || !empty_files.is_empty()) {
        return Err(empty_error(&empty_files, files.len()));
    }
    if !empty_files.is_empty() {
        return Ok(Vec::new());
    }
    Ok(check_files(files).report.findings)
}

/// Returns whether a body contains only whitespace and an optional byte order mark.
fn is_blank(body: &[u8]) -> bool {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    body.trim_ascii().is_empty()
}

fn empty_error(empty_files: &[&File], file_count: usize) -> ChangeError {
    ChangeError::Empty(match empty_files {
        [file] if file_count > 1 => format!("the file {:?} has no content", file.name),
        _ if file_count == 0 => "there are no files: every collector would run without pipelines".to_owned(),
        _ => "there is no content: every collector would run without pipelines".to_owned(),
    })
}

/// Runs [`check_files`] on a thread for CPU-heavy work.
///
/// # Errors
/// Fails only if that thread fails.
pub async fn run_collector_checks(files: Files) -> Result<CheckedFiles, ChangeError> {
    heavy(move || check_files(&files)).await.map_err(ChangeError::check_failed)
}

/// Rejects a new version of the configuration `name` that would give agents `[REDACTED]` instead of a secret.
///
/// `[REDACTED]` can be a legitimate value, for example in a collector processor that masks data. It is therefore only
/// rejected where a secret clearly belongs, or where the newest version has a secret.
///
/// # Errors
/// Fails with the number of the first line that has `[REDACTED]` in place of a secret.
pub async fn reject_redacted(bodies: &dyn Bodies, fleet: &Fleet, name: &str, files: &Files) -> Result<(), ChangeError> {
    if !files.iter().any(|file| body_text(file).contains(REPLACEMENT)) {
        return Ok(());
    }
    let newest_files = match fleet.configuration(name) {
        Some(existing) => Some(read_files(bodies, find_version(existing, None)?.hash).await?),
        None => None,
    };
    let files = files.clone();
    let found = heavy(move || {
        files.iter().enumerate().find_map(|(index, file)| {
            let line = ampora_redact::placeholder_line(body_text(file)).or_else(|| {
                let original = newest_files.as_ref()?.iter().find(|old| old.name == file.name)?;
                ampora_redact::copied_placeholder_line(body_text(file), &original.body)
            });
            Some((index, line?))
        })
    });
    let Some((index, line)) = found.await.map_err(ChangeError::unreadable)? else {
        return Ok(());
    };
    let detail = format!(
        "line {line} has {REPLACEMENT} in place of a secret: read the version with ?raw=true, or \
         `ampora configs show NAME --raw`, and change that text"
    );
    let error = ProblemDetail {
        pointer: Some(format!("/files/{index}/body")),
        line: Some(line as u64),
        column: None,
        detail: detail.clone(),
    };
    Err(ChangeError::Content { detail, errors: vec![error] })
}

fn body_text(file: &File) -> &str {
    std::str::from_utf8(&file.body).unwrap_or_default()
}

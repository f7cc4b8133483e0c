//! Validates the files of a version before it is stored. Files must not be empty, YAML must be
//! readable by collectors, and JSON must be valid.

use ampora_base::tasks::{Tasks, heavy};
use ampora_collector::check::{CheckReport, SourceFile};
use ampora_collector::yaml::{self, SyntaxError};
use ampora_proto::config::{File, Files};
use ampora_view::redact;
use serde_json::Value;

use crate::http::problem::{Code, Problem, ProblemDetail};
use crate::resources::findings::Finding;

/// The format of a file, derived from its content type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileFormat {
    Yaml,
    Json,
    Other,
}

/// Validates all files and returns findings about probable mistakes.
///
/// # Errors
///
/// Returns `empty_configuration` unless `allow_empty` is set, or `invalid_yaml` or
/// `validation_failed` with a line and column.
pub(crate) async fn validate_files(files: &Files, allow_empty: bool) -> Result<Vec<Finding>, Problem> {
    let files = files.clone();
    let task = Tasks::new().spawn_blocking(move || validate_blocking(&files, allow_empty));
    task.await.map_err(|error| {
        tracing::error!(%error, "the check of a configuration panicked");
        Problem::new(Code::Internal, "the files could not be checked")
    })?
}

/// The blocking part of [`validate_files`].
fn validate_blocking(files: &Files, allow_empty: bool) -> Result<Vec<Finding>, Problem> {
    let mut empty_files = Vec::new();
    for (index, file) in files.iter().enumerate() {
        // A forbidden blank file is not parsed, so that it is reported as empty rather than as a syntax error.
        let is_forbidden_blank = is_blank(&file.body) && !allow_empty;
        if is_forbidden_blank
            || !parses_with_content(file).map_err(|(code, error)| syntax_problem(code, index, file, error))?
        {
            empty_files.push(file);
        }
    }
    if !allow_empty && (files.is_empty() || !empty_files.is_empty()) {
        return Err(empty_problem(&empty_files, files.len()));
    }
    if !empty_files.is_empty() {
        return Ok(Vec::new());
    }
    Ok(check_merged(files).1)
}

/// Returns the first file that is not valid in its format, with the line of the error.
pub(crate) fn first_unreadable(files: &Files) -> Option<(&File, usize)> {
    files.iter().find_map(|file| Some((file, parses_with_content(file).err()?.1.line)))
}

/// Runs [`check_merged`] on a thread for CPU-heavy work.
pub(super) async fn run_collector_checks(files: Files) -> Result<(CheckReport, Vec<Finding>), Problem> {
    let result = heavy(move || check_merged(&files)).await;
    result.map_err(|error| {
        tracing::error!(%error, "the check of a configuration failed");
        Problem::new(Code::Internal, "the files could not be checked")
    })
}

/// Checks the YAML files of a version, merged as a collector would receive them.
pub(super) fn check_merged(files: &Files) -> (CheckReport, Vec<Finding>) {
    let sources = files.iter().map(|file| SourceFile {
        name: &file.name,
        body: match FileFormat::of(&file.content_type) {
            FileFormat::Yaml => &file.body,
            // A supervisor merges every file, whatever its content type.
            _ if yaml::read(&file.body).is_ok() => &file.body,
            FileFormat::Json | FileFormat::Other => &[],
        },
    });
    let sources: Vec<_> = sources.collect();
    let mut report = ampora_collector::check::check(&sources, redact::is_secret);
    let findings = std::mem::take(&mut report.findings);
    let findings = findings.into_iter().map(|finding| Finding::of(files, finding));
    (report, findings.collect())
}

/// Parses a file according to its format, and returns whether it has content.
fn parses_with_content(file: &File) -> Result<bool, (Code, SyntaxError)> {
    match FileFormat::of(&file.content_type) {
        FileFormat::Yaml => {
            let parsed = yaml::read(&file.body);
            let parsed = parsed.map_err(|error| (Code::InvalidYaml, error))?;
            Ok(parsed.has_content)
        }
        FileFormat::Json => {
            let value = serde_json::from_slice::<Value>(&file.body);
            let value = value.map_err(|error| (Code::ValidationFailed, json_error(&error)))?;
            Ok(has_content(&value))
        }
        // A file with only comments or `null` counts as empty in any format.
        FileFormat::Other => Ok(yaml::read(&file.body).map_or(true, |parsed| parsed.has_content)),
    }
}

impl FileFormat {
    /// Returns the format of a content type; `Other` if it is empty or unknown.
    fn of(content_type: &str) -> FileFormat {
        let media = content_type.split(';').next().unwrap_or_default();
        match &*media.trim().to_ascii_lowercase() {
            "text/yaml" | "application/yaml" | "application/x-yaml" | "text/x-yaml" => FileFormat::Yaml,
            "application/json" | "text/json" => FileFormat::Json,
            media if media.ends_with("+yaml") => FileFormat::Yaml,
            media if media.ends_with("+json") => FileFormat::Json,
            _ => FileFormat::Other,
        }
    }
}

/// Returns whether a body contains only whitespace and an optional byte order mark.
fn is_blank(body: &[u8]) -> bool {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    body.trim_ascii().is_empty()
}

fn has_content(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => true,
    }
}

fn json_error(error: &serde_json::Error) -> SyntaxError {
    let (line, column) = (error.line(), error.column());
    // The message from `serde_json` ends with the position, which is reported separately.
    let suffix = format!(" at line {line} column {column}");
    SyntaxError { line, column, message: error.to_string().replacen(&suffix, "", 1) }
}

fn empty_problem(empty_files: &[&File], file_count: usize) -> Problem {
    let message = match empty_files {
        [file] if file_count > 1 => format!("the file {:?} has no content", file.name),
        _ if file_count == 0 => "there are no files: every collector would run without pipelines".to_owned(),
        _ => "there is no content: every collector would run without pipelines".to_owned(),
    };
    let detail = format!("{message}; set \"allow_empty\": true to confirm");
    Problem::new(Code::EmptyConfiguration, detail)
}

/// Returns the file name as a message prefix, or an empty string for an unnamed file.
fn file_prefix(file: &File) -> String {
    if file.name.is_empty() {
        return String::new();
    }
    format!("{}: ", file.name)
}

fn syntax_problem(code: Code, index: usize, file: &File, error: SyntaxError) -> Problem {
    Problem::new(code, format_args!("{}{error}", file_prefix(file))).with(ProblemDetail {
        pointer: Some(format!("/files/{index}/body")),
        line: Some(error.line as u64),
        column: Some(error.column as u64),
        detail: error.message,
    })
}

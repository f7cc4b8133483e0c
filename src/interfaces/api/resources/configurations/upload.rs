//! Parses uploads, which are either raw YAML or JSON with a list of files.

use std::sync::Arc;

use ampora_api_types::checks::{CheckScope, ConfigurationDraft};
use ampora_api_types::configurations::{NewVersion, UploadQuery};
use ampora_changes::versions::{Upload, collect_files, decode_files};
use ampora_proto::config::{File, Files};

use crate::http::extract::WriteRequest;
use crate::http::problem::{Code, Problem};

/// Accepted media types of raw YAML. All are stored and offered to agents as `text/yaml`.
const YAML_MEDIA_TYPES: [&str; 4] = ["text/yaml", "application/yaml", "application/x-yaml", "text/x-yaml"];

/// Parses the content of a new version, and the team that the request names. Query parameters take precedence over the
/// body.
///
/// # Errors
///
/// Returns 415 for another content type, and another 4xx status for invalid content.
pub(super) fn parse_upload(write: &WriteRequest, query: UploadQuery) -> Result<(Upload, Option<Arc<str>>), Problem> {
    let (files, comment, allow_empty, team) = if write.media_type() == "application/json" {
        let form: NewVersion = write.json()?;
        (decode_files(form.files)?, form.comment, form.allow_empty, form.team)
    } else {
        (yaml_files(write)?, String::new(), false, None)
    };
    let upload = Upload::new(files, query.comment.unwrap_or(comment), query.allow_empty.unwrap_or(allow_empty))?;
    Ok((upload, query.team.or(team)))
}

/// Like [`parse_upload`], for files that are only checked.
pub(super) fn parse_draft(write: &WriteRequest, scope: CheckScope) -> Result<(Files, CheckScope), Problem> {
    if write.media_type() != "application/json" {
        return Ok((yaml_files(write)?, scope));
    }
    let form: ConfigurationDraft = write.json()?;
    let scope = CheckScope {
        configuration: scope.configuration.or(form.configuration),
        group: scope.group.or(form.group),
        selector: scope.selector.or(form.selector),
        ..scope
    };
    Ok((decode_files(form.files)?, scope))
}

/// Takes the body as one unnamed YAML file.
fn yaml_files(write: &WriteRequest) -> Result<Files, Problem> {
    if !YAML_MEDIA_TYPES.contains(&&*write.media_type()) {
        let detail = "send the bytes as text/yaml, or files as application/json";
        return Err(Problem::new(Code::UnsupportedMediaType, detail));
    }
    let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: write.body.clone() };
    Ok(collect_files(vec![file])?)
}

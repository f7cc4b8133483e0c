//! Parses uploads, which are either raw YAML or JSON with a list of files.

use ampora_proto::config::{BODY_BYTES_MAX, File, Files, FilesError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use crate::http::extract::WriteRequest;
use crate::http::problem::{Code, Problem};

/// Maximum length of a comment in bytes.
const COMMENT_BYTES_MAX: usize = 512;

/// Accepted media types of raw YAML. All are stored and offered to agents as `text/yaml`.
const YAML_MEDIA_TYPES: [&str; 4] = ["text/yaml", "application/yaml", "application/x-yaml", "text/x-yaml"];

/// A parsed upload.
#[derive(Debug)]
pub(crate) struct Upload {
    pub(crate) files: Files,
    pub(crate) comment: String,
    pub(crate) allow_empty: bool,
}

/// A request to create a version.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewVersion {
    files: Vec<NewFile>,
    /// A description of the change, of at most 512 bytes.
    #[serde(default)]
    #[schema(max_length = 512)]
    comment: String,
    /// Allows files without content.
    #[serde(default)]
    allow_empty: bool,
}

/// A file to upload. Exactly one of `body` and `body_base64` must be set.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewFile {
    /// The key in the OpAMP config map. It must be unique within the version.
    #[serde(default)]
    name: String,
    /// The content type. The default depends on the extension: `application/json` for `.json`;
    /// `text/yaml` for `.yaml`, `.yml` or none; otherwise `text/plain`, or
    /// `application/octet-stream` with `body_base64`.
    content_type: Option<String>,
    /// The content as text.
    body: Option<String>,
    /// The content in base64.
    #[schema(format = Byte)]
    body_base64: Option<String>,
}

impl Upload {
    /// Parses a YAML or JSON upload.
    ///
    /// # Errors
    ///
    /// Returns 415 for another content type, and another 4xx status for invalid content.
    pub(super) fn parse(
        write: &WriteRequest,
        comment: Option<String>,
        allow_empty: Option<bool>,
    ) -> Result<Upload, Problem> {
        let media = write.media_type();
        let upload = if YAML_MEDIA_TYPES.contains(&&*media) {
            let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: write.body.clone() };
            Upload {
                files: validate_file_set(vec![file])?,
                comment: comment.unwrap_or_default(),
                allow_empty: allow_empty.unwrap_or(false),
            }
        } else if media == "application/json" {
            let form: NewVersion = write.json()?;
            Upload {
                files: decode_files(form.files)?,
                comment: comment.unwrap_or(form.comment),
                allow_empty: allow_empty.unwrap_or(form.allow_empty),
            }
        } else {
            return Err(Problem::new(
                Code::UnsupportedMediaType,
                "send the bytes as text/yaml, or files as application/json",
            ));
        };
        upload.validate_comment()
    }

    /// Converts a version that is embedded in another JSON request.
    pub(crate) fn of(form: NewVersion) -> Result<Upload, Problem> {
        let upload = Upload { files: decode_files(form.files)?, comment: form.comment, allow_empty: form.allow_empty };
        upload.validate_comment()
    }

    fn validate_comment(self) -> Result<Upload, Problem> {
        if self.comment.len() > COMMENT_BYTES_MAX {
            return Err(Problem::at(
                Code::ValidationFailed,
                "/comment",
                format_args!("a comment must not exceed {COMMENT_BYTES_MAX} bytes"),
            ));
        }
        Ok(self)
    }
}

/// A parsed request to check files without storing them.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) files: Files,
    pub(super) scope: CheckScope,
}

/// The agents to check for missing components.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct CheckScope {
    /// Reports the components that members of this group lack.
    #[param(example = "prod")]
    pub(super) group: Option<String>,
    /// Reports the components that are missing on agents that match this selector.
    #[param(format = "ampora-selector", example = "env=prod")]
    pub(super) selector: Option<String>,
}

/// Files to check, in the same format as a new version.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConfigurationDraft {
    files: Vec<NewFile>,
    /// Ignored.
    #[serde(default, rename = "comment")]
    #[schema(max_length = 512)]
    _comment: String,
    /// Ignored.
    #[serde(default, rename = "allow_empty")]
    _allow_empty: bool,
    /// An alternative to the `group` query parameter.
    group: Option<String>,
    /// An alternative to the `selector` query parameter.
    #[schema(format = "ampora-selector")]
    selector: Option<String>,
}

impl Draft {
    /// Parses a YAML or JSON request. Query parameters take precedence over the body.
    ///
    /// # Errors
    ///
    /// Returns 415 for another content type, and another 4xx status for invalid content.
    pub(super) fn parse(write: &WriteRequest, scope: CheckScope) -> Result<Draft, Problem> {
        if write.media_type() != "application/json" {
            let files = Upload::parse(write, None, None)?.files;
            return Ok(Draft { files, scope });
        }
        let form: ConfigurationDraft = write.json()?;
        Ok(Draft {
            files: decode_files(form.files)?,
            scope: CheckScope { group: scope.group.or(form.group), selector: scope.selector.or(form.selector) },
        })
    }
}

fn decode_files(files: Vec<NewFile>) -> Result<Files, Problem> {
    let files = files.into_iter().enumerate();
    let files: Result<Vec<File>, Problem> = files.map(|(index, file)| file.decode(index)).collect();
    validate_file_set(files?)
}

impl NewFile {
    fn decode(self, index: usize) -> Result<File, Problem> {
        let pointer = |field: &str| format!("/files/{index}/{field}");
        let is_text = self.body.is_some();
        let body = match (self.body, self.body_base64) {
            (Some(text), None) => Bytes::from(text),
            (None, Some(encoded)) => {
                let decoded = STANDARD
                    .decode(encoded.as_bytes())
                    .map_err(|error| Problem::at(Code::ValidationFailed, pointer("body_base64"), error))?;
                Bytes::from(decoded)
            }
            (None, None) | (Some(_), Some(_)) => {
                return Err(Problem::at(
                    Code::ValidationFailed,
                    pointer("body"),
                    "a file must have either body or body_base64",
                ));
            }
        };
        let type_from_name = || ampora_collector::content_type(&self.name, is_text).to_owned();
        Ok(File { content_type: self.content_type.unwrap_or_else(type_from_name), name: self.name, body })
    }
}

fn validate_file_set(files: Vec<File>) -> Result<Files, Problem> {
    Files::new(files).map_err(|error| match error {
        FilesError::TooLarge => Problem::new(
            Code::PayloadTooLarge,
            format_args!("the files of a version must not exceed {BODY_BYTES_MAX} bytes in total"),
        ),
        FilesError::TooMany
        | FilesError::Duplicate(_)
        | FilesError::NameTooLong
        | FilesError::ContentTypeTooLong
        | FilesError::NotCanonical => Problem::at(Code::ValidationFailed, "/files", error),
    })
}

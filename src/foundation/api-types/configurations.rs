//! `/configurations`: named lists of immutable versions.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::changes::{ChangeQuery, Effect};
use crate::checks::Finding;
use crate::data_gate::ExpectedDrop;
use crate::paging::PageQuery;

endpoints! {
    /// List configurations by name
    LIST_CONFIGURATIONS = GET "/api/v1/configurations" query(ConfigurationListQuery) -> ConfigurationList;
    /// Get a configuration and its versions
    SHOW_CONFIGURATION = GET "/api/v1/configurations/{name}" query(PageQuery) -> Configuration;
    /// Create or update a configuration
    PUT_CONFIGURATION = PUT "/api/v1/configurations/{name}" query(UploadQuery) body(NewVersion) -> CreatedVersion;
    /// Delete a configuration with its versions
    DELETE_CONFIGURATION = DELETE "/api/v1/configurations/{name}";
    /// Create a version
    CREATE_VERSION = POST "/api/v1/configurations/{name}/versions"
        query(UploadQuery) body(NewVersion) -> CreatedVersion;
    /// Get a version and its files
    SHOW_VERSION = GET "/api/v1/configurations/{name}/versions/{version}" query(VersionQuery) -> VersionWithFiles;
    /// Move every group that uses a configuration to its newest version
    ROLL_OUT_CONFIGURATION = POST "/api/v1/configurations/{name}/rollout"
        query(ChangeQuery) body(NewestRollout) -> MovedGroups;
    /// Compare two versions
    DIFF_VERSIONS = GET "/api/v1/configurations/{name}/diff" query(DiffQuery) -> VersionDiff;
}

/// The query of `GET /configurations`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct ConfigurationListQuery {
    /// A case-insensitive substring of the name.
    #[param(example = "edge")]
    pub text: Option<String>,
    /// A case-insensitive text in the redacted files of the newest version, or of a version that a group uses.
    #[param(example = "otlp.example.com")]
    pub contains: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// Query parameters for reading a version.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct VersionQuery {
    /// Disables redaction. Requires the operator role, and creates an audit record first.
    pub raw: Option<bool>,
    /// The hash that a group or an agent reports for this version after the group's variables were substituted.
    ///
    /// If the group still stores those variable values, the response contains the substituted files and this `hash`.
    #[param(pattern = "^[0-9a-fA-F]{64}$")]
    pub hash: Option<String>,
}

/// Query parameters for uploading a version as raw YAML.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct UploadQuery {
    /// Allows files without content.
    pub allow_empty: Option<bool>,
    /// A description of the change, of at most 512 bytes.
    #[param(max_length = 512)]
    pub comment: Option<String>,
    /// The team of a new configuration. Defaults to the caller's, and cannot be changed.
    #[param(value_type = Option<String>)]
    pub team: Option<Arc<str>>,
}

/// The versions to compare.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct DiffQuery {
    /// The number of a version, or `newest`.
    #[param(value_type = String, required, pattern = "^([1-9][0-9]{0,8}|newest)$", example = "1")]
    pub from: Option<String>,
    /// The number of a version, or `newest`.
    #[param(value_type = String, required, pattern = "^([1-9][0-9]{0,8}|newest)$", example = "newest")]
    pub to: Option<String>,
    /// Disables redaction. Requires the operator role, and creates an audit record first.
    pub raw: Option<bool>,
}

/// A request to create a version.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewVersion {
    pub files: Vec<NewFile>,
    /// A description of the change, of at most 512 bytes.
    #[serde(default)]
    #[schema(max_length = 512)]
    pub comment: String,
    /// Allows files without content.
    #[serde(default)]
    pub allow_empty: bool,
    /// The team of a new configuration. Defaults to the caller's, and cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<Arc<str>>,
}

/// A file to upload. Exactly one of `body` and `body_base64` must be set.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewFile {
    /// The key in the OpAMP config map. It must be unique within the version.
    #[serde(default)]
    pub name: String,
    /// The content type. The default depends on the extension: `application/json` for `.json`;
    /// `text/yaml` for `.yaml`, `.yml` or none; otherwise `text/plain`, or
    /// `application/octet-stream` with `body_base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// The content as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// The content in base64.
    #[schema(format = Byte)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body_base64: Option<String>,
}

page!(ConfigurationList of ConfigurationSummary: "A page of configurations, sorted by name.");

/// A configuration in a list.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ConfigurationSummary {
    /// The failures of its versions that still block them in a group. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<crate::revisions::VersionFailure>,
    /// The comment on the newest version.
    pub comment: Arc<str>,
    /// The hash of the newest version.
    pub hash: Option<String>,
    /// The first line with the text of `contains` in each version, newest first. Omitted without that parameter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub matches: Vec<MatchingLine>,
    pub name: Arc<str>,
    /// The number of the newest version.
    pub newest: u32,
    pub updated_at: Option<String>,
    /// The name of the token that created the newest version.
    pub updated_by: Option<Arc<str>>,
    /// The groups that the configuration is assigned to, sorted by name.
    pub used_by: Vec<ConfigurationUser>,
    pub versions_count: usize,
    /// The team that owns it. Omitted if there is none, so that all teams can read and use it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
}

/// A line that contains a searched text.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MatchingLine {
    pub version: u32,
    pub file: String,
    /// The number of the line in the redacted file, counted from 1.
    pub line: usize,
    /// The first 200 characters of the line, without its indentation.
    pub text: String,
}

/// A group that uses a configuration.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ConfigurationUser {
    /// The number of members in the group.
    pub agents: usize,
    pub group: Arc<str>,
    /// Whether the group uses the configuration as a part. Omitted if it does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub part: bool,
    /// The version that is assigned.
    pub version: u32,
}

/// A request to move every group that uses a configuration, also as a part, to its newest version.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewestRollout {
    /// Moves the groups even if connected agents lack components, instead of failing with 409 `components_missing`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_missing: bool,
    /// The data that the change is meant to drop, so that the data gate does not count it as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_drop: Option<ExpectedDrop>,
}

/// The groups that were moved to the newest version of a configuration.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MovedGroups {
    pub dry_run: bool,
    pub effect: Effect,
    /// The groups that used an older version.
    pub groups: Vec<Arc<str>>,
    /// The name of the configuration.
    pub name: Arc<str>,
    /// The number of its newest version.
    pub version: u32,
}

/// A configuration with a page of its versions, newest first.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Configuration {
    /// The failures of its versions that still block them in a group. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<crate::revisions::VersionFailure>,
    pub applied_index: u64,
    pub r#continue: Option<String>,
    /// The hash of the newest version.
    pub hash: Option<String>,
    pub name: Arc<str>,
    /// The number of the newest version.
    pub newest: u32,
    /// The source that owns the configuration. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub source: Option<crate::sources::SourceOwnership>,
    pub updated_at: Option<String>,
    /// The name of the token that created the newest version.
    pub updated_by: Option<Arc<str>>,
    pub versions: Vec<Version>,
    pub versions_count: usize,
    /// The team that owns it. Omitted if there is none, so that all teams can read and use it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
}

/// A version without its file contents.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Version {
    pub comment: Arc<str>,
    pub created_at: String,
    /// The name of the creator's token.
    pub created_by: Arc<str>,
    pub files: Vec<FileMeta>,
    /// The configuration hash, which agents receive and report unless the files use variables. Equal files have equal
    /// hashes only within one cluster.
    pub hash: String,
    pub name: Arc<str>,
    pub version: u32,
}

/// The version that an upload created, or the newest version if it already had the same content.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedVersion {
    #[serde(flatten)]
    pub version: Version,
    /// The latest earlier version with the same content, if any.
    pub same_bytes_as: Option<u32>,
    /// Probable mistakes. They do not prevent the version from being stored.
    pub findings: Vec<Finding>,
    /// The number of groups that use another version, as their configuration or as a part.
    pub groups_behind: usize,
}

/// A file without its content.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct FileMeta {
    pub content_type: Arc<str>,
    pub name: Arc<str>,
    /// The size in bytes; null for viewers, because it reveals the length of secrets.
    pub size: Option<u32>,
}

/// A version with its files.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VersionWithFiles {
    /// The failures of this version that still block it in a group. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<crate::revisions::VersionFailure>,
    pub comment: Arc<str>,
    pub created_at: String,
    /// The name of the creator's token.
    pub created_by: Arc<str>,
    pub files: Vec<FileWithBody>,
    /// The configuration hash, which agents receive and report.
    pub hash: String,
    pub name: Arc<str>,
    /// Whether secrets are redacted; false if `raw` was set.
    pub redacted: bool,
    pub version: u32,
}

/// A file with its content. Raw content that is not UTF-8 is encoded in base64.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct FileWithBody {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub body: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub body_base64: Option<String>,
    pub content_type: String,
    pub name: String,
    /// The size of the returned content in bytes.
    pub size: usize,
}

/// The differences between two versions of a configuration.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VersionDiff {
    /// All files of either version.
    pub files: Vec<FileDiff>,
    pub from: u32,
    pub name: String,
    /// Whether secrets are redacted; false if `raw` was set.
    pub redacted: bool,
    pub to: u32,
}

/// The differences in one file.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct FileDiff {
    pub change: FileChange,
    /// A unified diff; empty if the file is unchanged.
    pub diff: Option<String>,
    pub from_content_type: Option<String>,
    pub name: String,
    pub omitted: Option<DiffOmission>,
    /// Whether only secrets differ. New secrets are marked in the diff.
    pub only_secrets: bool,
    pub to_content_type: Option<String>,
}

named_enum! {
    /// How a file differs between two versions.
    FileChange {
        Added = "added",
        Removed = "removed",
        Same = "same",
        Changed = "changed",
    }
}

named_enum! {
    /// The reason why the diff of a file is omitted.
    DiffOmission {
        TooLarge = "too_large",
        NotText = "not_text",
    }
}

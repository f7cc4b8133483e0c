//! The API representation of configurations and versions.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_proto::config;
use ampora_raft::records::{Configuration, FileMeta, Version};
use ampora_view::redact;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use utoipa::ToSchema;

use crate::resources::findings::Finding;

/// A page of configurations, sorted by name.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ConfigurationList {
    pub(super) applied_index: u64,
    pub(super) r#continue: Option<String>,
    pub(super) items: Vec<ConfigurationSummary>,
}

/// A configuration in a list.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ConfigurationSummary {
    /// The comment on the newest version.
    comment: Arc<str>,
    /// The hash of the newest version.
    hash: Option<String>,
    name: Arc<str>,
    /// The number of the newest version.
    newest: u32,
    updated_at: Option<String>,
    /// The name of the token that created the newest version.
    updated_by: Option<Arc<str>>,
    /// The groups that the configuration is assigned to, sorted by name.
    used_by: Vec<ConfigurationUser>,
    versions_count: usize,
}

/// A group that uses a configuration.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ConfigurationUser {
    /// The number of members in the group.
    pub(super) agents: usize,
    pub(super) group: Arc<str>,
    /// The version that is assigned.
    pub(super) version: u32,
}

/// A configuration without its versions.
#[derive(Debug)]
pub(crate) struct ConfigurationHead {
    comment: Arc<str>,
    /// The hash of the newest version.
    hash: Option<String>,
    name: Arc<str>,
    /// The number of the newest version.
    newest: u32,
    updated_at: Option<String>,
    /// The name of the token that created the newest version.
    updated_by: Option<Arc<str>>,
    versions_count: usize,
}

/// A configuration with a page of its versions, newest first.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Configuration)]
pub(crate) struct ConfigurationBody {
    applied_index: u64,
    r#continue: Option<String>,
    /// The hash of the newest version.
    hash: Option<String>,
    name: Arc<str>,
    /// The number of the newest version.
    newest: u32,
    updated_at: Option<String>,
    /// The name of the token that created the newest version.
    updated_by: Option<Arc<str>>,
    versions: Vec<VersionBody>,
    versions_count: usize,
}

/// A version without its file contents.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Version)]
pub(crate) struct VersionBody {
    comment: Arc<str>,
    created_at: String,
    /// The name of the creator's token.
    created_by: Arc<str>,
    files: Vec<FileSummary>,
    /// The configuration hash, which agents receive and report unless the files use variables.
    pub(super) hash: String,
    name: Arc<str>,
    version: u32,
}

/// The version that an upload created, or the newest version if it already had the same content.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct CreatedVersion {
    #[serde(flatten)]
    version: VersionBody,
    /// The latest earlier version with the same content, if any.
    same_bytes_as: Option<u32>,
    /// Probable mistakes. They do not prevent the version from being stored.
    findings: Vec<Finding>,
}

/// A file without its content.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = File)]
pub(crate) struct FileSummary {
    content_type: Arc<str>,
    name: Arc<str>,
    /// The size in bytes.
    size: u32,
}

/// A version with its files.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct VersionWithFiles {
    comment: Arc<str>,
    created_at: String,
    /// The name of the creator's token.
    created_by: Arc<str>,
    files: Vec<FileWithBody>,
    /// The configuration hash, which agents receive and report.
    hash: String,
    name: Arc<str>,
    /// Whether secrets are redacted; false if `raw` was set.
    redacted: bool,
    version: u32,
}

/// A file with its content. Raw content that is not UTF-8 is encoded in base64.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct FileWithBody {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    body: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    body_base64: Option<String>,
    content_type: String,
    name: String,
    /// The size in bytes.
    size: usize,
}

impl ConfigurationSummary {
    pub(crate) fn of(configuration: &Configuration, used_by: Vec<ConfigurationUser>) -> ConfigurationSummary {
        let head = ConfigurationHead::of(configuration);
        ConfigurationSummary {
            comment: head.comment,
            hash: head.hash,
            name: head.name,
            newest: head.newest,
            updated_at: head.updated_at,
            updated_by: head.updated_by,
            used_by,
            versions_count: head.versions_count,
        }
    }
}

impl ConfigurationHead {
    pub(super) fn of(configuration: &Configuration) -> ConfigurationHead {
        let newest = configuration
            .versions
            .iter()
            .find(|version| version.number == configuration.newest)
            .or(configuration.versions.last());
        ConfigurationHead {
            comment: newest.map_or_else(|| "".into(), |version| redact::shared(&version.comment)),
            hash: newest.map(|version| version.hash.to_string()),
            name: configuration.name.clone(),
            newest: configuration.newest,
            updated_at: newest.map(|version| rfc3339(version.created_ms)),
            updated_by: newest.map(|version| version.created_by.clone()),
            versions_count: configuration.versions.len(),
        }
    }

    /// Adds a page of versions.
    pub(super) fn with_versions(
        self,
        versions: Vec<VersionBody>,
        r#continue: Option<String>,
        applied_index: u64,
    ) -> ConfigurationBody {
        ConfigurationBody {
            applied_index,
            r#continue,
            hash: self.hash,
            name: self.name,
            newest: self.newest,
            updated_at: self.updated_at,
            updated_by: self.updated_by,
            versions,
            versions_count: self.versions_count,
        }
    }
}

impl VersionBody {
    pub(super) fn of(name: &Arc<str>, version: &Version) -> VersionBody {
        VersionBody {
            comment: redact::shared(&version.comment),
            created_at: rfc3339(version.created_ms),
            created_by: version.created_by.clone(),
            files: version.files.iter().map(FileSummary::of).collect(),
            hash: version.hash.to_string(),
            name: name.clone(),
            version: version.number,
        }
    }

    /// Adds the file contents.
    pub(super) fn with_files(self, files: &config::Files, is_raw: bool) -> VersionWithFiles {
        VersionWithFiles {
            comment: self.comment,
            created_at: self.created_at,
            created_by: self.created_by,
            files: files.iter().map(|file| FileWithBody::of(file, is_raw)).collect(),
            hash: self.hash,
            name: self.name,
            redacted: !is_raw,
            version: self.version,
        }
    }
}

impl CreatedVersion {
    pub(super) fn of(configuration: &Configuration, version: &Version, findings: Vec<Finding>) -> CreatedVersion {
        let mut newest_first = configuration.versions.iter().rev();
        let earlier = newest_first.find(|other| other.number < version.number && other.hash == version.hash);
        CreatedVersion {
            version: VersionBody::of(&configuration.name, version),
            same_bytes_as: earlier.map(|earlier| earlier.number),
            findings,
        }
    }
}

impl FileSummary {
    fn of(file: &FileMeta) -> FileSummary {
        FileSummary { content_type: file.content_type.clone(), name: file.name.clone(), size: file.size }
    }
}

impl FileWithBody {
    fn of(file: &config::File, is_raw: bool) -> FileWithBody {
        let (body, body_base64) = match (is_raw, std::str::from_utf8(&file.body)) {
            (false, _) => (Some(redact::body(&file.body)), None),
            (true, Ok(text)) => (Some(text.to_owned()), None),
            (true, Err(_)) => (None, Some(STANDARD.encode(&file.body))),
        };
        FileWithBody {
            body,
            body_base64,
            content_type: file.content_type.clone(),
            name: file.name.clone(),
            size: file.body.len(),
        }
    }
}

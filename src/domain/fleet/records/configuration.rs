//! Configurations: named lists of immutable versions. The content of a version, its *body*, is stored only on disk.

use std::sync::Arc;

use ampora_ids::ConfigHash;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{RevisionSpecRef, Synopsis};

/// A named configuration with its versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The name, which matches `[a-z0-9][a-z0-9._-]{0,62}`.
    pub name: Arc<str>,
    /// The team whose groups alone can use it; `None` if all groups can. It never changes.
    pub team: Option<Arc<str>>,
    /// The versions in ascending order. Numbers are never reused.
    pub versions: Vec<Arc<Version>>,
    /// The number of the newest version, even if that version was removed.
    pub newest: u32,
}

impl Configuration {
    /// Returns `true` if the other cluster with this name has created the configuration and all its versions.
    pub fn is_imported_from(&self, cluster: &str) -> bool {
        let author_suffix = format!("@{cluster}");
        self.name.strip_prefix(cluster).is_some_and(|rest| rest.starts_with('.'))
            && self.versions.iter().all(|version| version.created_by.ends_with(&author_suffix))
    }

    /// Returns one of the versions as a revision spec without a team, variables and flow.
    pub fn reference_to(&self, version: &Version) -> RevisionSpecRef {
        let Version { number, hash, synopsis, .. } = *version;
        let id = super::revision_spec_id(hash, hash, false);
        let configuration = Arc::clone(&self.name);
        RevisionSpecRef {
            id,
            team: None,
            configuration,
            version: number,
            template: hash,
            hash,
            flow: false,
            synopsis,
            recipe: None,
        }
    }
}

/// An immutable version of a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The number, from 1.
    pub number: u32,
    /// The canonical hash of all files.
    pub hash: ConfigHash,
    /// The files, sorted by name. Their content is in the body of `hash`.
    pub files: Vec<FileMeta>,
    /// A summary of their content.
    pub synopsis: Synopsis,
    /// The operator's comment, at most 512 bytes.
    pub comment: Arc<str>,
    /// Wall time of the creation, for display.
    pub created_at: WallTime,
    /// The actor that created the version.
    pub created_by: Arc<str>,
}

/// A file of a version, without its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileMeta {
    /// The key in OpAMP's configuration map; may be empty.
    pub name: Arc<str>,
    /// The content type; may be empty.
    pub content_type: Arc<str>,
    /// The size in bytes.
    pub size: u32,
}

/// Metadata of a stored body. Bodies are uploaded in parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BodyMeta {
    /// The number of parts.
    pub parts: u16,
    /// The parts that are stored: bit n is set for part n.
    pub present: u64,
    /// The size of the stored parts.
    pub size: u32,
    /// The number of versions that use the body; 0 until a version is created from it.
    pub references: u32,
    /// Wall time of the first part. Used to remove unused uploads.
    pub staged_at: WallTime,
    /// Raft log index of the first part. If there are too many unused uploads, the oldest are removed first.
    pub staged_index: u64,
}

//! `CreateVersion`: creates an immutable version of a configuration from its uploaded content (the body).
//!
//! If the newest version has the same content, that version is returned and none is created. Content that equals an
//! older version creates a new version, so that operators can roll back by deploying an earlier file.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::fleet::audit::Json;
use crate::fleet::context::{Context, check_length};
use crate::fleet::limits::{
    CONFIGURATIONS_MAX, DETAIL_BYTES_MAX, FILE_NAMES_BYTES_MAX, FILES_MAX, KEY_BYTES_MAX, VERSION_LIST_BYTES_MAX,
    VERSIONS_MAX,
};
use crate::fleet::sizes::{HASH, NUMBER, text_bytes};
use crate::fleet::{Fleet, limit_reached};
use crate::ids::ConfigHash;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{BodyMeta, Configuration, FileMeta, Version};

/// Creates a version of a configuration whose body is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateVersion {
    /// The configuration. It is created if it does not exist.
    pub configuration: Arc<str>,
    /// The hash of all files.
    pub hash: ConfigHash,
    /// The files, sorted by name.
    pub files: Vec<FileMeta>,
    /// The operator's comment, at most 512 bytes.
    pub comment: Arc<str>,
}

impl Command for CreateVersion {
    fn proposer(&self) -> ProposerKind {
        ProposerKind::Operator
    }

    fn level(&self) -> u16 {
        1
    }

    fn size(&self) -> usize {
        let files = self.files.iter();
        let files = files.map(|file| text_bytes(&file.name) + text_bytes(&file.content_type) + NUMBER);
        text_bytes(&self.configuration) + HASH + NUMBER + files.sum::<usize>() + text_bytes(&self.comment)
    }

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Outcome, Rejection> {
        fleet.create_version(cx, self)
    }
}

impl Fleet {
    pub(in crate::fleet) fn create_version(
        &mut self,
        cx: &mut Context<'_>,
        proposal: &CreateVersion,
    ) -> Result<Outcome, Rejection> {
        check_limits(proposal)?;
        let stored = self.configurations.get(&proposal.configuration).cloned();
        if let Some(stored) = &stored
            && let Some(version) = newest_version(stored).filter(|v| v.hash == proposal.hash)
        {
            return Ok(Outcome::Version { version: Arc::clone(version), created: false });
        }
        let body = match self.bodies.get(&proposal.hash) {
            Some(body) if body.is_complete() => (**body).clone(),
            Some(_) | None => return Err(Rejection::BodyIncomplete(proposal.hash)),
        };
        let mut configuration = match stored {
            Some(stored) => Arc::unwrap_or_clone(stored),
            None if self.configurations.len() >= CONFIGURATIONS_MAX => {
                return Err(limit_reached("configurations", CONFIGURATIONS_MAX));
            }
            None => Configuration { name: Arc::clone(&proposal.configuration), versions: Vec::new(), newest: 0 },
        };
        let number = next_number(&configuration)?;
        let version = Arc::new(Version {
            number,
            hash: proposal.hash,
            files: proposal.files.clone(),
            comment: Arc::clone(&proposal.comment),
            created_ms: cx.wall_ms,
            created_by: Arc::clone(cx.actor),
        });
        let list_bytes = configuration.versions.iter().map(|old| version_bytes(old)).sum::<usize>();
        if list_bytes + version_bytes(&version) > VERSION_LIST_BYTES_MAX {
            return Err(limit_reached("bytes of a version list", VERSION_LIST_BYTES_MAX));
        }
        cx.audit("version.create", &format_args!("{}@{number}", configuration.name), Json::Null, Json::from(&*version));
        configuration.versions.push(Arc::clone(&version));
        configuration.newest = number;
        let references = body.references.saturating_add(1);
        self.put_body(cx, proposal.hash, BodyMeta { references, ..body });
        self.put_configuration(cx, configuration);
        Ok(Outcome::Version { version, created: true })
    }
}

fn newest_version(configuration: &Configuration) -> Option<&Arc<Version>> {
    let mut versions = configuration.versions.iter().rev();
    versions.find(|version| version.number == configuration.newest)
}

fn check_limits(proposal: &CreateVersion) -> Result<(), Rejection> {
    check_length(&proposal.configuration, KEY_BYTES_MAX, "name")?;
    check_length(&proposal.comment, DETAIL_BYTES_MAX, "comment")?;
    if proposal.files.len() > FILES_MAX {
        return Err(Rejection::TooLarge("number of files".into()));
    }
    if files_bytes(&proposal.files) > FILE_NAMES_BYTES_MAX {
        return Err(Rejection::TooLarge("names of files".into()));
    }
    Ok(())
}

fn next_number(configuration: &Configuration) -> Result<u32, Rejection> {
    let limit_error = || limit_reached("versions", VERSIONS_MAX);
    if configuration.versions.len() >= VERSIONS_MAX {
        return Err(limit_error());
    }
    configuration.newest.checked_add(1).ok_or_else(limit_error)
}

/// An upper bound for the size of an encoded list of files. Each file needs at most 27 bytes besides its two texts.
fn files_bytes(files: &[FileMeta]) -> usize {
    files.iter().map(|file| file.name.len() + file.content_type.len() + 27).sum()
}

/// An upper bound for the size of an encoded version: four numbers, a hash, two texts and the files.
fn version_bytes(version: &Version) -> usize {
    90 + version.comment.len() + version.created_by.len() + files_bytes(&version.files)
}

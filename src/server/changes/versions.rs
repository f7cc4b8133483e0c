//! Finds and reads stored versions, and turns uploaded files into a new one.
//!
//! A version can be larger than one entry of the Raft log. Its encoded files are therefore first *staged*: written to
//! the log in several parts. A final proposal then creates the version from those parts. Staging is idempotent and has
//! no visible effect, so only the final proposal carries the idempotency key.

use std::sync::Arc;

use ampora_api_types::configurations::{NewFile, NewVersion};
use ampora_base::tasks::heavy;
use ampora_fleet::proposal::{Proposal, StageBody};
use ampora_fleet::records::{Configuration, FileMeta, Synopsis, Version};
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_proto::config::{self, File, Files, FilesError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use crate::{Bodies, ChangeError};

/// Maximum length of a comment in bytes.
const COMMENT_BYTES_MAX: usize = 512;

/// Size of a staged part: the 256 KiB entry limit minus a margin for metadata.
const PART_BYTES: usize = 240 * 1024;

/// Looks up a configuration.
///
/// # Errors
/// Fails if it does not exist.
pub fn find_configuration<'a>(fleet: &'a Fleet, name: &str) -> Result<&'a Arc<Configuration>, ChangeError> {
    fleet.configuration(name).ok_or_else(|| ChangeError::NoConfiguration(name.to_owned()))
}

/// Looks up a version by its number, or the newest one.
///
/// # Errors
/// Fails if it does not exist.
pub fn find_version(configuration: &Configuration, number: Option<u32>) -> Result<&Arc<Version>, ChangeError> {
    let number = number.unwrap_or(configuration.newest);
    let found = configuration.versions.iter().find(|version| version.number == number);
    found.ok_or_else(|| ChangeError::NoVersion { configuration: Arc::clone(&configuration.name), version: number })
}

/// Reads the unredacted files of a version.
///
/// # Errors
/// Fails if the store cannot be read or lacks a part.
pub async fn read_files(bodies: &dyn Bodies, hash: ConfigHash) -> Result<Files, ChangeError> {
    let stored = bodies.version(hash).await.map_err(ChangeError::unreadable)?;
    stored.and_then(|bytes| config::decode_files(Bytes::from(bytes)).ok()).ok_or_else(|| {
        tracing::error!(config.hash = %hash, "the body of a version is incomplete");
        ChangeError::Internal("the stored body of this version is incomplete")
    })
}

/// The content of a new version.
#[derive(Debug)]
pub struct Upload {
    /// The files, whose content is not yet checked.
    pub files: Files,
    /// The description of the change.
    pub comment: String,
    /// Whether files may be empty.
    pub allow_empty: bool,
}

impl Upload {
    /// Creates an upload.
    ///
    /// # Errors
    /// Fails if the comment is too long.
    pub fn new(files: Files, comment: String, allow_empty: bool) -> Result<Upload, ChangeError> {
        if comment.len() > COMMENT_BYTES_MAX {
            return Err(ChangeError::invalid(
                "/comment",
                format!("a comment must not exceed {COMMENT_BYTES_MAX} bytes"),
            ));
        }
        Ok(Upload { files, comment, allow_empty })
    }

    /// Converts a request.
    ///
    /// # Errors
    /// Fails like [`decode_files`] and [`Upload::new`].
    pub fn of(request: NewVersion) -> Result<Upload, ChangeError> {
        Upload::new(decode_files(request.files)?, request.comment, request.allow_empty)
    }
}

/// Decodes the files of a request.
///
/// # Errors
/// Fails if a file does not have exactly one valid body, or like [`collect_files`].
pub fn decode_files(files: Vec<NewFile>) -> Result<Files, ChangeError> {
    let files = files.into_iter().enumerate().map(|(index, file)| decode_file(file, index));
    collect_files(files.collect::<Result<_, _>>()?)
}

fn decode_file(file: NewFile, index: usize) -> Result<File, ChangeError> {
    let pointer = |field: &str| format!("/files/{index}/{field}");
    let is_text = file.body.is_some();
    let body = match (file.body, file.body_base64) {
        (Some(text), None) => Bytes::from(text),
        (None, Some(encoded)) => {
            let decoded = STANDARD
                .decode(encoded.as_bytes())
                .map_err(|error| ChangeError::invalid(pointer("body_base64"), error))?;
            Bytes::from(decoded)
        }
        (None, None) | (Some(_), Some(_)) => {
            return Err(ChangeError::invalid(pointer("body"), "a file must have either body or body_base64"));
        }
    };
    let type_from_name = || ampora_collector::content_type(&file.name, is_text).to_owned();
    Ok(File { content_type: file.content_type.unwrap_or_else(type_from_name), name: file.name, body })
}

/// Collects files into the set of a version.
///
/// # Errors
/// Fails if the files exceed a limit, or if two have the same name.
pub fn collect_files(files: Vec<File>) -> Result<Files, ChangeError> {
    Files::new(files).map_err(|error| match error {
        FilesError::TooLarge => ChangeError::FilesTooLarge,
        FilesError::TooMany
        | FilesError::Duplicate(_)
        | FilesError::NameTooLong
        | FilesError::ContentTypeTooLong
        | FilesError::NotCanonical => ChangeError::invalid("/files", error),
    })
}

/// Returns the hash that names these files in the cluster.
pub fn hash_files(fleet: &Fleet, files: &Files) -> ConfigHash {
    fleet.meta().hash_key.config_hash(config::hash(files))
}

/// Returns whether a version that the caller sees refers to the body with this hash, which then needs no staging.
///
/// Files that only another team has are staged again. Otherwise the log would show the caller that its files equal
/// those of that team.
pub fn is_stored(fleet: &Fleet, hash: ConfigHash) -> bool {
    let is_visible = || {
        fleet.configurations(None).flat_map(|configuration| &configuration.versions).any(|version| version.hash == hash)
    };
    fleet.body(&hash).is_some_and(|body| body.references > 0) && (fleet.scope().is_none() || is_visible())
}

/// Returns the proposals that stage the files.
///
/// # Errors
/// Fails if there would be too many parts.
pub fn staging_proposals(hash: ConfigHash, files: &Files) -> Result<Vec<Proposal>, ChangeError> {
    let encoded = config::encode_files(files);
    let count = encoded.len().div_ceil(PART_BYTES);
    let parts = u16::try_from(count).map_err(|_| ChangeError::FilesTooLarge)?;
    let proposals = (0..parts).map(|part| {
        let start = usize::from(part) * PART_BYTES;
        Proposal::StageBody(StageBody {
            hash,
            part,
            parts,
            bytes: encoded.slice(start..encoded.len().min(start + PART_BYTES)),
        })
    });
    Ok(proposals.collect())
}

/// Returns what the record of a version says about its files.
pub fn file_metadata(files: &Files) -> Vec<FileMeta> {
    files
        .iter()
        .map(|file| FileMeta {
            name: Arc::from(file.name.as_str()),
            content_type: Arc::from(file.content_type.as_str()),
            size: u32::try_from(file.body.len()).unwrap_or(u32::MAX),
        })
        .collect()
}

/// Summarizes the content of the files on a thread for CPU-heavy work.
///
/// # Errors
/// Fails only if that thread fails.
pub async fn synopsis(files: &Files) -> Result<Synopsis, ChangeError> {
    let files = files.clone();
    heavy(move || ampora_collector::synopsis::of_version(&files)).await.map_err(ChangeError::check_failed)
}

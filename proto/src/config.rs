//! The files of a configuration version: limits, canonical encoding and hash.

use bytes::{BufMut, Bytes};
use sha2::{Digest, Sha256};

/// The name of the *unnamed file*, which is the only file of most configurations.
pub const UNNAMED_FILE: &str = "";

/// Limit for the bodies of all files together.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;
/// Limit for the number of files in one version.
pub const FILES_MAX: usize = 256;
/// Limit for one file name.
pub const NAME_BYTES_MAX: usize = 1024;
/// Limit for one content type. Real content types are shorter than a hundred bytes.
pub const CONTENT_TYPE_BYTES_MAX: usize = 256;
/// Upper bound for the canonical encoding: all bodies, and for each file its name, its content type and three 4-byte
/// lengths.
pub const ENCODED_BYTES_MAX: usize =
    BODY_BYTES_MAX + HEADER_BYTES + FILES_MAX * (NAME_BYTES_MAX + CONTENT_TYPE_BYTES_MAX + 12);

/// First bytes of the canonical encoding. The last one is the format version.
const MAGIC: [u8; 4] = *b"amf\x01";
/// Length of the header, which consists of the magic bytes and the file count.
const HEADER_BYTES: usize = MAGIC.len() + 4;

/// One file. The server does not interpret its body (C-137).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    /// Unique within a version; may be empty (C-132).
    pub name: String,
    /// A MIME type; may be empty (C-133).
    pub content_type: String,
    /// The content, exactly as uploaded.
    pub body: Bytes,
}

/// A set of files, sorted by name, with unique names and within the limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files(Vec<File>);

/// Why a set of files is invalid, or why stored bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilesError {
    /// There are more than [`FILES_MAX`] files.
    #[error("more than {FILES_MAX} files")]
    TooMany,
    /// Two files have this name.
    #[error("two files are named {0:?}")]
    Duplicate(String),
    /// A name is longer than [`NAME_BYTES_MAX`].
    #[error("a file name is longer than {NAME_BYTES_MAX} bytes")]
    NameTooLong,
    /// A content type is longer than [`CONTENT_TYPE_BYTES_MAX`].
    #[error("a content type is longer than {CONTENT_TYPE_BYTES_MAX} bytes")]
    ContentTypeTooLong,
    /// The bodies together exceed [`BODY_BYTES_MAX`].
    #[error("the files hold more than {BODY_BYTES_MAX} bytes")]
    TooLarge,
    /// The bytes are not a canonical encoding.
    #[error("the bytes are not the canonical form of files")]
    NotCanonical,
}

impl Files {
    /// Sorts the files by name and checks the limits.
    ///
    /// # Errors
    /// If a limit is exceeded or two files have the same name.
    pub fn new(mut files: Vec<File>) -> Result<Self, FilesError> {
        if files.len() > FILES_MAX {
            return Err(FilesError::TooMany);
        }
        let mut body_bytes = 0_usize;
        for file in &files {
            if file.name.len() > NAME_BYTES_MAX {
                return Err(FilesError::NameTooLong);
            }
            if file.content_type.len() > CONTENT_TYPE_BYTES_MAX {
                return Err(FilesError::ContentTypeTooLong);
            }
            body_bytes = body_bytes.saturating_add(file.body.len());
        }
        if body_bytes > BODY_BYTES_MAX {
            return Err(FilesError::TooLarge);
        }
        files.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        match files.windows(2).find(|pair| pair[0].name == pair[1].name) {
            Some(pair) => Err(FilesError::Duplicate(pair[0].name.clone())),
            None => Ok(Self(files)),
        }
    }

    /// Iterates over the files in order of their names.
    pub fn iter(&self) -> std::slice::Iter<'_, File> {
        self.0.iter()
    }

    /// The number of files.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns `true` if there are no files. A collector that is offered an empty set stops running (C-135).
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The size of all bodies together.
    pub fn body_bytes(&self) -> usize {
        self.0.iter().map(|file| file.body.len()).sum()
    }
}

impl<'a> IntoIterator for &'a Files {
    type Item = &'a File;
    type IntoIter = std::slice::Iter<'a, File>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Encodes files in the canonical form.
///
/// The form consists of the magic bytes, the number of files, and for each file its name, content type and body. A
/// length precedes each of the three. All numbers are 32-bit big-endian.
pub fn encode_files(files: &Files) -> Bytes {
    let metadata_bytes: usize = files.iter().map(|file| file.name.len() + file.content_type.len() + 12).sum();
    let mut out = Vec::with_capacity(HEADER_BYTES + metadata_bytes + files.body_bytes());
    out.extend_from_slice(&MAGIC);
    out.put_u32(length_u32(files.len()));
    for file in files {
        for part in [file.name.as_bytes(), file.content_type.as_bytes(), &file.body] {
            out.put_u32(length_u32(part.len()));
            out.extend_from_slice(part);
        }
    }
    Bytes::from(out)
}

/// Decodes the canonical form. The bodies share the memory of `bytes`.
///
/// # Errors
/// If the bytes differ from what [`encode_files`] writes, or the files exceed a limit.
pub fn decode_files(mut bytes: Bytes) -> Result<Files, FilesError> {
    if take(&mut bytes, MAGIC.len())? != MAGIC.as_slice() {
        return Err(FilesError::NotCanonical);
    }
    let count = take_u32(&mut bytes)?;
    if count > FILES_MAX {
        return Err(FilesError::TooMany);
    }
    let mut files = Vec::with_capacity(count);
    for _ in 0..count {
        files.push(File {
            name: take_text(&mut bytes)?,
            content_type: take_text(&mut bytes)?,
            body: take_length_prefixed(&mut bytes)?,
        });
    }
    let is_sorted = files.is_sorted_by(|a, b| a.name < b.name);
    if !is_sorted || !bytes.is_empty() {
        return Err(FilesError::NotCanonical);
    }
    Files::new(files)
}

/// The unkeyed hash of the files. A cluster combines it with its secret key to get the `config_hash` that it offers and
/// shows.
///
/// It is SHA-256 over the name, content type, role (always empty) and body of each file, in order of names. The
/// 64-bit big-endian length of each part precedes it (C-120).
pub fn hash(files: &Files) -> [u8; 32] {
    let mut sha = Sha256::new();
    for file in files {
        for part in [file.name.as_bytes(), file.content_type.as_bytes(), b"", &file.body] {
            sha.update(u64::from(length_u32(part.len())).to_be_bytes());
            sha.update(part);
        }
    }
    sha.finalize().into()
}

/// Converts a length to `u32`. Lengths within [`Files`] are far below 2³², so the conversion never saturates.
fn length_u32(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

fn take(bytes: &mut Bytes, length: usize) -> Result<Bytes, FilesError> {
    if length > bytes.len() {
        return Err(FilesError::NotCanonical);
    }
    Ok(bytes.split_to(length))
}

/// Removes a big-endian `u32` from the start of `bytes`, and returns it as a length or count.
fn take_u32(bytes: &mut Bytes) -> Result<usize, FilesError> {
    let number = take(bytes, 4)?.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte));
    usize::try_from(number).map_err(|_| FilesError::NotCanonical)
}

fn take_length_prefixed(bytes: &mut Bytes) -> Result<Bytes, FilesError> {
    let length = take_u32(bytes)?;
    take(bytes, length)
}

fn take_text(bytes: &mut Bytes) -> Result<String, FilesError> {
    String::from_utf8(take_length_prefixed(bytes)?.to_vec()).map_err(|_| FilesError::NotCanonical)
}

#[cfg(test)]
mod tests;

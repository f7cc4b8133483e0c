//! Reads backups and verifies them.
//!
//! Every chunk is checked before it is decoded. The end chunk holds a hash of the whole backup, so reading to the end
//! without an error proves that the backup is intact.

use std::collections::BTreeMap;
use std::io::{self, Read};

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Feature;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::Interner;
use ampora_ids::KeyId;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

use super::version_0_4::{self, Converter};
use super::{
    BackupError, CHUNK_PREFIX_BYTES, ENVELOPE_BYTES_MAX, EndChunk, FORMAT, Header, MAGIC, RowCounts, StoredRow,
    Summary, Tag,
};
use crate::codec::{EnvelopeKind, decode};

/// Reads a backup chunk by chunk.
#[derive(Debug)]
pub struct Reader<R> {
    input: Input<R>,
    header: Header,
    /// Set for a backup of version 0.4.0.
    converter: Option<Converter>,
    /// The numbers of rows in the file, by the first byte of their keys.
    stored_counts: BTreeMap<u8, u64>,
    /// The numbers of rows that were returned.
    counts: RowCounts,
    chunks: u64,
    interner: Interner,
    secrets_key: Option<KeyId>,
    /// The hash of the backup, set once the end chunk has been verified.
    verified_sha256: Option<[u8; 32]>,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// Fails if the input is not a backup, has another format, is damaged or cannot be read.
    pub fn open(input: R) -> Result<Self, BackupError> {
        let mut input = Input { inner: input, offset: 0, sha: Sha256::new() };
        let magic = input.read_up_to(MAGIC.len())?;
        if magic != MAGIC {
            return Err(if MAGIC.starts_with(&magic) && !magic.is_empty() {
                input.truncated()
            } else {
                BackupError::NotABackup
            });
        }
        let format = input.read_bytes(4)?;
        input.sha.update(&magic);
        input.sha.update(&format);
        let format = format.try_into().map_or(u32::MAX, u32::from_be_bytes);
        if format < version_0_4::FORMAT {
            return Err(BackupError::RetiredFormat);
        }
        if format > FORMAT {
            return Err(BackupError::NewerFormat { found: format });
        }
        let RawChunk { tag, offset, envelope } = input.read_chunk()?;
        if tag != Tag::Head {
            return Err(damaged(offset, "it does not start with a header"));
        }
        let is_old = format == version_0_4::FORMAT;
        let decode_header = if is_old { version_0_4::decode } else { decode };
        let mut header: Header = decode_header(EnvelopeKind::BackupHead, &envelope).map_err(damaged_at(offset))?;
        let converter = if is_old { Some(Converter::new(&mut header)?) } else { None };
        if header.feature_level > Feature::newest_level() {
            return Err(BackupError::NewerFeatureLevel { found: header.feature_level, version: header.version });
        }
        Ok(Self {
            input,
            header,
            converter,
            stored_counts: BTreeMap::new(),
            counts: RowCounts::default(),
            chunks: 0,
            interner: Interner::default(),
            secrets_key: None,
            verified_sha256: None,
        })
    }

    /// Returns the header.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the number of bytes that were read so far.
    pub fn offset(&self) -> u64 {
        self.input.offset
    }

    /// Returns the rows of the next chunk, or `None` at the end, after everything was verified.
    ///
    /// # Errors
    /// Fails if the backup is damaged or incomplete, has data after its end, or cannot be read or converted.
    pub fn next_rows(&mut self) -> Result<Option<Vec<(RowKey, Row)>>, BackupError> {
        if self.verified_sha256.is_some() {
            return Ok(None);
        }
        let RawChunk { tag, offset, envelope } = self.input.read_chunk()?;
        match tag {
            Tag::Head => Err(damaged(offset, "it has a second header")),
            Tag::Rows => {
                let stored: Vec<StoredRow> = self.decode(EnvelopeKind::BackupRows, &envelope, offset)?;
                self.chunks += 1;
                self.decode_rows(&stored).map(Some).map_err(damaged_at(offset))
            }
            Tag::End => {
                let end: EndChunk = self.decode(EnvelopeKind::BackupEnd, &envelope, offset)?;
                self.check_end(&end, offset)?;
                if let Some(converter) = &self.converter {
                    converter.finish()?;
                }
                self.verified_sha256 = Some(end.sha256);
                Ok(None)
            }
        }
    }

    /// Fills in the fields of a row that an older format did not store. `fleet` holds the other rows of the same
    /// backup.
    pub(crate) fn complete(&self, row: &mut Row, fleet: &Fleet) {
        if self.converter.is_some() {
            version_0_4::complete(row, fleet);
        }
    }

    fn decode<T: DeserializeOwned>(&self, kind: EnvelopeKind, envelope: &[u8], offset: u64) -> Result<T, BackupError> {
        let decoded =
            if self.converter.is_some() { version_0_4::decode(kind, envelope) } else { decode(kind, envelope) };
        decoded.map_err(damaged_at(offset))
    }

    fn decode_rows(&mut self, stored_rows: &[StoredRow]) -> io::Result<Vec<(RowKey, Row)>> {
        let mut rows = Vec::with_capacity(stored_rows.len());
        for stored in stored_rows {
            if let Some(converter) = &mut self.converter {
                converter.convert(stored, &mut rows)?;
            } else if let Some(key) = RowKey::from_bytes(&stored.key) {
                rows.push((key, decode(EnvelopeKind::Row, &stored.row)?));
            } else {
                let version = &self.header.version;
                return Err(io::Error::other(format!("a row of an unknown kind, written by ampora {version}")));
            }
            *self.stored_counts.entry(stored.key.first().copied().unwrap_or_default()).or_default() += 1;
        }
        for (key, row) in &mut rows {
            self.interner.intern_row(row);
            self.counts.add(key);
            if let Row::Keyring(keyring) = row {
                self.secrets_key = keyring.key;
            }
        }
        Ok(rows)
    }

    fn check_end(&mut self, end: &EndChunk, offset: u64) -> Result<(), BackupError> {
        let sha256: [u8; 32] = self.input.sha.clone().finalize().into();
        if end.sha256 != sha256 {
            return Err(damaged(offset, "its SHA-256 does not match the data before it"));
        }
        if end.chunks != self.chunks || end.rows != Vec::from_iter(self.stored_counts.clone()) {
            return Err(damaged(offset, "its row counts do not match its rows"));
        }
        if !self.input.read_up_to(1)?.is_empty() {
            return Err(damaged(self.input.offset - 1, "there is data after its end"));
        }
        Ok(())
    }

    /// Reads to the end without keeping the rows, and returns a summary.
    ///
    /// # Errors
    /// Fails in the same cases as [`Reader::next_rows`].
    pub fn summary(mut self) -> Result<Summary, BackupError> {
        while self.next_rows()?.is_some() {}
        Ok(Summary {
            chunks: self.chunks,
            rows: self.counts.by_name(),
            bytes: self.input.offset,
            sha256: self.verified_sha256.unwrap_or_default(),
            secrets_key: self.secrets_key,
        })
    }
}

#[derive(Debug)]
struct Input<R> {
    inner: R,
    offset: u64,
    /// Hash of everything except the end chunk.
    sha: Sha256,
}

/// A chunk whose envelope has not been decoded.
struct RawChunk {
    tag: Tag,
    /// The position of the chunk in the backup.
    offset: u64,
    envelope: Vec<u8>,
}

impl<R: Read> Input<R> {
    /// Reads up to `length` bytes, fewer at the end of the input.
    fn read_up_to(&mut self, length: usize) -> Result<Vec<u8>, BackupError> {
        let mut buffer = Vec::new();
        let limit = u64::try_from(length).unwrap_or(u64::MAX);
        let read = self.inner.by_ref().take(limit).read_to_end(&mut buffer);
        self.offset += buffer.len() as u64;
        match read {
            Ok(_) => Ok(buffer),
            Err(source) => Err(BackupError::Read { offset: self.offset, source }),
        }
    }

    fn read_bytes(&mut self, length: usize) -> Result<Vec<u8>, BackupError> {
        let buffer = self.read_up_to(length)?;
        if buffer.len() == length { Ok(buffer) } else { Err(self.truncated()) }
    }

    fn truncated(&self) -> BackupError {
        BackupError::Truncated { offset: self.offset }
    }

    fn read_chunk(&mut self) -> Result<RawChunk, BackupError> {
        let offset = self.offset;
        let prefix = self.read_bytes(CHUNK_PREFIX_BYTES)?;
        let (tag, length) = match prefix.split_first() {
            Some((tag, length)) => (*tag, length),
            None => return Err(self.truncated()),
        };
        let tags = [Tag::Head, Tag::Rows, Tag::End];
        let Some(tag) = tags.into_iter().find(|known| known.byte() == tag) else {
            return Err(damaged(offset, "it is not the start of a chunk"));
        };
        let length = length.try_into().map_or(u32::MAX, u32::from_be_bytes);
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if length > ENVELOPE_BYTES_MAX {
            return Err(damaged(offset, "a chunk is longer than allowed"));
        }
        let envelope = self.read_bytes(length)?;
        if tag != Tag::End {
            self.sha.update(&prefix);
            self.sha.update(&envelope);
        }
        Ok(RawChunk { tag, offset, envelope })
    }
}

fn damaged(offset: u64, what: &str) -> BackupError {
    BackupError::Damaged { offset, what: what.to_owned() }
}

fn damaged_at(offset: u64) -> impl Fn(io::Error) -> BackupError {
    move |error| damaged(offset, &error.to_string())
}

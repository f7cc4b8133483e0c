//! Encodes rows as the chunks of a backup. The caller stores the chunks.

use std::io;

use ampora_fleet::rows::{Row, RowKey};
use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::{CHUNK_BYTES, CHUNK_PREFIX_BYTES, EndChunk, FORMAT, Header, MAGIC, RowCounts, StoredRow, Tag};
use crate::codec::{EnvelopeKind, encode};

/// Encodes a backup.
#[derive(Debug)]
pub struct Writer {
    sha: Sha256,
    pending: Vec<StoredRow>,
    pending_bytes: usize,
    counts: RowCounts,
    chunks: u64,
}

impl Writer {
    /// Creates a writer and returns it with the first bytes of the backup.
    ///
    /// # Errors
    /// Fails if the header is larger than the limit for stored values.
    pub fn begin(header: &Header) -> io::Result<(Self, Vec<u8>)> {
        let mut writer =
            Self { sha: Sha256::new(), pending: Vec::new(), pending_bytes: 0, counts: RowCounts::default(), chunks: 0 };
        let mut prefix = MAGIC.to_vec();
        prefix.extend_from_slice(&FORMAT.to_be_bytes());
        prefix.extend(encode_chunk(Tag::Head, &encode(EnvelopeKind::BackupHead, header)?)?);
        writer.sha.update(&prefix);
        Ok((writer, prefix))
    }

    /// Adds a row. Returns a chunk when one is full.
    ///
    /// # Errors
    /// Fails if the row is larger than the limit for stored values.
    pub fn row(&mut self, key: &RowKey, row: &Row) -> io::Result<Option<Vec<u8>>> {
        let row = Bytes::from(encode(EnvelopeKind::Row, row)?);
        let key_bytes = Bytes::from(key.to_bytes());
        self.counts.add(key);
        let bytes = key_bytes.len() + row.len();
        let is_full = !self.pending.is_empty() && self.pending_bytes + bytes > CHUNK_BYTES;
        let chunk = if is_full { Some(self.finish_chunk()?) } else { None };
        self.pending.push(StoredRow { key: key_bytes, row });
        self.pending_bytes += bytes;
        Ok(chunk)
    }

    fn finish_chunk(&mut self) -> io::Result<Vec<u8>> {
        let rows = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        self.chunks += 1;
        let chunk = encode_chunk(Tag::Rows, &encode(EnvelopeKind::BackupRows, &rows)?)?;
        self.sha.update(&chunk);
        Ok(chunk)
    }

    /// Returns the last bytes of the backup.
    ///
    /// # Errors
    /// Fails if a row is larger than the limit for stored values.
    pub fn end(mut self) -> io::Result<Vec<u8>> {
        let mut last = if self.pending.is_empty() { Vec::new() } else { self.finish_chunk()? };
        let end =
            EndChunk { chunks: self.chunks, rows: self.counts.by_key_prefix(), sha256: self.sha.finalize().into() };
        last.extend(encode_chunk(Tag::End, &encode(EnvelopeKind::BackupEnd, &end)?)?);
        Ok(last)
    }
}

/// Returns the chunk that holds `envelope`.
fn encode_chunk(tag: Tag, envelope: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(envelope.len()).map_err(io::Error::other)?;
    let mut chunk = Vec::with_capacity(CHUNK_PREFIX_BYTES + envelope.len());
    chunk.push(tag.byte());
    chunk.extend_from_slice(&length.to_be_bytes());
    chunk.extend_from_slice(envelope);
    Ok(chunk)
}

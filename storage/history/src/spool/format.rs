//! The format of a segment file. It is persistent, and golden tests protect it.
//!
//! ```text
//! name      ordinal-first seq-stream-node.seg, in hexadecimal; older streams have smaller ordinals
//! content   records, and once the segment is sealed: event rows, document rows, summary
//!
//! record        length, then 0 hash text         a document; it precedes the first event that came with it
//!                         or 1 key text          an event
//!                         or 2 key hash text     an event that refers to a document
//! key           agent kind time seq fence
//! event row     key offset length                sorted by key
//! document row  hash offset length               sorted by hash
//! summary       length of the records, events, documents, last seq, oldest time, newest time
//! ```
//! Numbers are big-endian. Each record, row and summary ends with its own checksum, so damage stays local.

use std::io;

use ampora_ids::{BodyHash, Fence, InstanceUid, NodeId};
use ampora_time::WallTime;

use super::directory::SpoolFile;
use super::open::Stream;
use crate::event::{DOCUMENT_BYTES_MAX, Document, Event, EventKind, StreamId};

pub(super) const EVENT_ROW_BYTES: usize = 53;
pub(super) const DOCUMENT_ROW_BYTES: usize = 44;
const SUMMARY_BYTES: usize = 40;

/// Size of the largest record, with some room to spare.
const RECORD_BYTES_MAX: u32 = 2 * 1024 * 1024;
const _: () = assert!(DOCUMENT_BYTES_MAX < RECORD_BYTES_MAX as usize);

/// Identifies a segment. Names are sorted from the oldest segment to the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentName {
    /// The number of the stream within this spool.
    pub(super) ordinal: u64,
    /// The number of the first event that was appended to the segment.
    pub(super) first_seq: u64,
    pub(super) stream: Stream,
}

impl SegmentName {
    pub(super) fn file_name(&self) -> String {
        let ordinal = self.ordinal;
        let seq = self.first_seq;
        let stream = self.stream;
        let id = stream.id;
        let node = stream.node.0;
        format!("{ordinal:08x}-{seq:012x}-{id}-{node:x}.seg")
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_suffix(".seg")?.split('-');
        let mut next = || u128::from_str_radix(parts.next()?, 16).ok();
        let name = Self {
            ordinal: next()?.try_into().ok()?,
            first_seq: next()?.try_into().ok()?,
            stream: Stream { id: StreamId(next()?), node: NodeId(next()?.try_into().ok()?) },
        };
        (name.file_name() == text).then_some(name)
    }
}

/// The place of a record in its file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) offset: u32,
    pub(super) bytes: u32,
}

/// The index entry of an event. Entries sort in the same order as the event rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) agent: InstanceUid,
    pub(super) kind: EventKind,
    pub(super) at: WallTime,
    pub(super) seq: u64,
    pub(super) fence: Fence,
    pub(super) span: Span,
}

impl Entry {
    pub(super) fn new(seq: u64, event: &Event, span: Span) -> Self {
        Self { agent: event.agent, kind: event.kind, at: event.at, seq, fence: event.fence, span }
    }

    fn put_key(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.agent.as_bytes());
        out.push(self.kind as u8);
        for number in [self.at.as_ms(), self.seq, self.fence.0] {
            out.extend_from_slice(&number.to_be_bytes());
        }
    }

    pub(super) fn put_row(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.put_key(out);
        end_row(out, start, self.span);
    }

    /// Returns `None` if the row is damaged.
    pub(super) fn from_row(row: &[u8]) -> Option<Self> {
        let mut fields = Fields::verify(row)?;
        let mut entry = fields.key()?;
        entry.span = fields.span()?;
        Some(entry)
    }
}

pub(super) fn put_document_row(out: &mut Vec<u8>, hash: BodyHash, span: Span) {
    let start = out.len();
    out.extend_from_slice(&hash.0);
    end_row(out, start, span);
}

/// Returns `None` if the row is damaged.
pub(super) fn document_row(row: &[u8]) -> Option<(BodyHash, Span)> {
    let mut fields = Fields::verify(row)?;
    Some((BodyHash(fields.take()?), fields.span()?))
}

fn end_row(out: &mut Vec<u8>, start: usize, span: Span) {
    out.extend_from_slice(&span.offset.to_be_bytes());
    out.extend_from_slice(&span.bytes.to_be_bytes());
    put_checksum(out, start);
}

/// The content of a record.
#[derive(Debug)]
pub(super) enum Record {
    Document(Document),
    Event(u64, Event),
}

/// Appends the record of an event to `out`, whose first byte will be at the offset `base`.
pub(super) fn put_event(out: &mut Vec<u8>, base: u32, seq: u64, event: &Event) -> io::Result<Span> {
    let start = out.len();
    out.extend_from_slice(&[0, 0, 0, 0, 1 + u8::from(event.document.is_some())]);
    Entry::new(seq, event, Span::default()).put_key(out);
    end_record(out, base, start, event.document, &event.body)
}

/// Like [`put_event`], for a document.
pub(super) fn put_document(out: &mut Vec<u8>, base: u32, document: &Document) -> io::Result<Span> {
    let start = out.len();
    out.extend_from_slice(&[0; 5]);
    end_record(out, base, start, Some(document.hash), &document.body)
}

fn end_record(out: &mut Vec<u8>, base: u32, start: usize, hash: Option<BodyHash>, text: &str) -> io::Result<Span> {
    if let Some(hash) = hash {
        out.extend_from_slice(&hash.0);
    }
    out.extend_from_slice(text.as_bytes());
    let end = u32::try_from(base as usize + out.len() + 4).map_err(io::Error::other)?;
    let bytes = u32::try_from(out.len() + 4 - start).map_err(io::Error::other)?;
    out[start..start + 4].copy_from_slice(&bytes.to_be_bytes());
    put_checksum(out, start);
    let offset = end - bytes;
    Ok(Span { offset, bytes })
}

impl Record {
    /// Returns `None` if the record is damaged.
    pub(super) fn read(file: &dyn SpoolFile, span: Span) -> io::Result<Option<Self>> {
        let bytes = read(file, span.offset.into(), span.bytes as usize)?;
        Ok(bytes.and_then(|bytes| Self::decode(&bytes)))
    }

    /// Returns the record at `offset`, or `None` if no intact record starts there.
    pub(super) fn read_at(file: &dyn SpoolFile, offset: u32) -> io::Result<Option<(Self, Span)>> {
        let length = read(file, offset.into(), 4)?.and_then(|bytes| Fields(&bytes).u32());
        let Some(bytes) = length.filter(|bytes| *bytes <= RECORD_BYTES_MAX) else {
            return Ok(None);
        };
        let span = Span { offset, bytes };
        Ok(Self::read(file, span)?.map(|record| (record, span)))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = Fields::verify(bytes)?;
        let [_, _, _, _, tag] = fields.take()?;
        if tag == 0 {
            let hash = BodyHash(fields.take()?);
            let body = str::from_utf8(fields.0).ok()?.into();
            return Some(Self::Document(Document { hash, body }));
        }
        let key = fields.key()?;
        let document = match tag {
            1 => None,
            2 => Some(BodyHash(fields.take()?)),
            _ => return None,
        };
        let event = Event {
            at: key.at,
            agent: key.agent,
            fence: key.fence,
            kind: key.kind,
            body: str::from_utf8(fields.0).ok()?.into(),
            document,
        };
        Some(Self::Event(key.seq, event))
    }
}

/// Searches bytes in which the borders of the records are unknown for the last intact event.
pub(super) fn last_event_in(bytes: &[u8]) -> Option<Entry> {
    (0..bytes.len()).rev().find_map(|start| {
        // The tag rules out most places without a checksum.
        let has_event_tag = matches!(bytes.get(start + 4), Some(1 | 2));
        let length = Fields(&bytes[start..]).u32().filter(|length| has_event_tag && *length <= RECORD_BYTES_MAX)?;
        match Record::decode(bytes[start..].get(..length as usize)?)? {
            Record::Event(seq, event) => Some(Entry::new(seq, &event, Span::default())),
            Record::Document(_) => None,
        }
    })
}

/// Describes all records of a segment, including those of hidden (logically deleted) events.
#[derive(Clone, Copy, Debug)]
pub(super) struct Summary {
    pub(super) record_bytes: u32,
    pub(super) events: u32,
    pub(super) documents: u32,
    pub(super) last_seq: u64,
    pub(super) oldest_at: WallTime,
    pub(super) newest_at: WallTime,
}

impl Default for Summary {
    fn default() -> Self {
        Self {
            record_bytes: 0,
            events: 0,
            documents: 0,
            last_seq: 0,
            oldest_at: WallTime::MAX,
            newest_at: WallTime::ZERO,
        }
    }
}

impl Summary {
    pub(super) fn add(&mut self, entry: &Entry) {
        self.record_bytes = self.record_bytes.max(entry.span.offset + entry.span.bytes);
        self.events += 1;
        self.last_seq = self.last_seq.max(entry.seq);
        self.oldest_at = self.oldest_at.min(entry.at);
        self.newest_at = self.newest_at.max(entry.at);
    }

    pub(super) fn document_rows_offset(&self) -> u64 {
        u64::from(self.record_bytes) + u64::from(self.events) * EVENT_ROW_BYTES as u64
    }

    /// Returns the size of the file once it is sealed.
    pub(super) fn file_bytes(&self) -> u64 {
        let rest = self.documents as usize * DOCUMENT_ROW_BYTES + SUMMARY_BYTES;
        self.document_rows_offset() + rest as u64
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for number in [self.record_bytes, self.events, self.documents] {
            out.extend_from_slice(&number.to_be_bytes());
        }
        for number in [self.last_seq, self.oldest_at.as_ms(), self.newest_at.as_ms()] {
            out.extend_from_slice(&number.to_be_bytes());
        }
        put_checksum(&mut out, 0);
        out
    }

    /// Returns `None` unless the file ends with an intact summary.
    pub(super) fn read(file: &dyn SpoolFile) -> io::Result<Option<Self>> {
        let size = file.size()?;
        let offset = size.saturating_sub(SUMMARY_BYTES as u64);
        let summary = read(file, offset, SUMMARY_BYTES)?.and_then(|bytes| {
            let mut fields = Fields::verify(&bytes)?;
            Some(Self {
                record_bytes: fields.u32()?,
                events: fields.u32()?,
                documents: fields.u32()?,
                last_seq: fields.u64()?,
                oldest_at: fields.wall_time()?,
                newest_at: fields.wall_time()?,
            })
        });
        Ok(summary.filter(|summary| summary.file_bytes() == size))
    }
}

/// Reads a part of a file. Returns `None` if the file is too short.
///
/// An error of the disk is not damage, because the next read may succeed.
pub(super) fn read(file: &dyn SpoolFile, offset: u64, bytes: usize) -> io::Result<Option<Vec<u8>>> {
    let mut buffer = vec![0; bytes];
    match file.read(offset, &mut buffer) {
        Ok(()) => Ok(Some(buffer)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

/// Appends the checksum of the bytes from `start` on.
fn put_checksum(out: &mut Vec<u8>, start: usize) {
    let checksum = crc32c::crc32c(&out[start..]);
    out.extend_from_slice(&checksum.to_be_bytes());
}

/// Reads fields from the front of some bytes. Each method returns `None` if too few bytes are left.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    /// Returns the bytes before the checksum, if it matches.
    pub(super) fn verify(bytes: &'a [u8]) -> Option<Self> {
        let (content, checksum) = bytes.split_last_chunk()?;
        (crc32c::crc32c(content).to_be_bytes() == *checksum).then_some(Self(content))
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_be_bytes)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_be_bytes)
    }

    fn wall_time(&mut self) -> Option<WallTime> {
        self.u64().map(WallTime::from_ms)
    }

    fn span(&mut self) -> Option<Span> {
        let offset = self.u32()?;
        let bytes = self.u32()?;
        Some(Span { offset, bytes })
    }

    fn key(&mut self) -> Option<Entry> {
        Some(Entry {
            agent: InstanceUid::from_u128(u128::from_be_bytes(self.take()?)),
            kind: *EventKind::ALL.get(usize::from(u8::from_be_bytes(self.take()?)))?,
            at: self.wall_time()?,
            seq: self.u64()?,
            fence: Fence(self.u64()?),
            span: Span::default(),
        })
    }
}

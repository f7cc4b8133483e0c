//! Reads events in the order of their stream.

use std::collections::BTreeSet;
use std::io;

use ampora_ids::BodyHash;

use super::format::SegmentName;
use super::open::Spool;
use super::segment::{Reader, log_unreadable};
use crate::event::{Document, SpooledEvent, StreamId};

/// A range of a stream, with the documents that it refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The events, sorted by number.
    pub events: Vec<SpooledEvent>,
    /// The documents that the events refer to, without duplicates. Documents that are not stored are left out.
    pub documents: Vec<Document>,
}

/// A page that is being read.
struct PageReader {
    page: Page,
    events_max: usize,
    bytes_left: usize,
    /// The hashes of the documents in the page, or `None` if documents are not wanted.
    hashes: Option<BTreeSet<BodyHash>>,
    is_full: bool,
}

impl PageReader {
    /// Adds the events of a segment after the number `after` and up to `upto`. Returns whether any are damaged.
    fn add(&mut self, reader: &Reader, after: u64, upto: u64) -> io::Result<bool> {
        let (entries, mut damaged) = reader.select(&mut |_, entry| entry.seq > after && entry.seq <= upto)?;
        for entry in entries {
            let Some(event) = reader.event(&entry)? else {
                damaged += 1;
                continue;
            };
            let document = match (&self.hashes, event.document) {
                (Some(hashes), Some(hash)) if !hashes.contains(&hash) => reader.document(hash)?,
                _ => None,
            };
            let bytes = entry.span.bytes as usize + document.as_ref().map_or(0, |document| document.body.len());
            if bytes > self.bytes_left && !self.page.events.is_empty() {
                self.is_full = true;
                break;
            }
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
            if let (Some(hashes), Some(document)) = (&mut self.hashes, document) {
                hashes.insert(document.hash);
                self.page.documents.push(document);
            }
            let seq = entry.seq;
            self.page.events.push(SpooledEvent { seq, event });
            if self.page.events.len() >= self.events_max {
                self.is_full = true;
                break;
            }
        }
        Ok(damaged > 0)
    }
}

impl Spool {
    /// Returns flushed events of a stream after the number `after`: up to `events_max` events and `bytes_max` bytes,
    /// but at least one. The result is empty for an unknown stream.
    ///
    /// Damaged events are skipped and removed. [`Spool::shrink_to`] reports their number.
    ///
    /// # Errors
    /// Fails if the disk fails. Unreadable events are not skipped, because the exporter would never return to them.
    pub fn read(
        &self,
        stream: StreamId,
        after: u64,
        events_max: usize,
        bytes_max: usize,
    ) -> io::Result<Vec<SpooledEvent>> {
        Ok(self.page(stream, after, events_max, bytes_max, false)?.events)
    }

    /// Like [`Spool::read`], but also returns the documents. Their size counts towards `bytes_max`.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn read_with_documents(
        &self,
        stream: StreamId,
        after: u64,
        events_max: usize,
        bytes_max: usize,
    ) -> io::Result<Page> {
        self.page(stream, after, events_max, bytes_max, true)
    }

    fn page(
        &self,
        stream: StreamId,
        after: u64,
        events_max: usize,
        bytes_max: usize,
        with_documents: bool,
    ) -> io::Result<Page> {
        let mut page = PageReader {
            page: Page::default(),
            events_max,
            bytes_left: bytes_max,
            hashes: with_documents.then(BTreeSet::new),
            is_full: events_max == 0,
        };
        let upto = self.last_readable_seq(stream);
        for name in self.names(&|segment| segment.name.stream.id == stream && segment.summary.last_seq > after) {
            if page.is_full {
                break;
            }
            let with_name = |error: io::Error| {
                let file = name.file_name();
                io::Error::new(error.kind(), format!("cannot read the history file {file}: {error}"))
            };
            if let Some(reader) = self.reader(name).map_err(with_name)?
                && page.add(&reader, after, upto).map_err(with_name)?
            {
                self.repair(name);
            }
        }
        Ok(page.page)
    }

    /// Rewrites a segment without its damaged events, which counts them.
    pub(super) fn repair(&self, name: SegmentName) {
        let mut writer = self.writer.lock();
        if let Err(error) = self.rewrite(&mut writer, name, &|_, _| true).and_then(|_| self.sync_directory(&mut writer))
        {
            tracing::warn!(file = name.file_name(), %error, "cannot repair a damaged history file");
        }
    }

    /// Returns a document. It may still be found for a while after its last event was removed.
    ///
    /// # Errors
    /// Fails if a segment cannot be opened. A segment that cannot be read is skipped.
    pub fn document(&self, hash: BodyHash) -> io::Result<Option<Document>> {
        for name in self.names(&|segment| segment.summary.documents > 0).into_iter().rev() {
            match self.reader(name)?.map(|reader| reader.document(hash)) {
                Some(Ok(Some(document))) => return Ok(Some(document)),
                Some(Err(error)) => log_unreadable(name, &error),
                Some(Ok(None)) | None => {}
            }
        }
        Ok(None)
    }
}

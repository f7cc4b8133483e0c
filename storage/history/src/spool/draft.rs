//! Writes a segment. Until it is sealed, a segment is a *draft* and has its index in memory.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ampora_ids::BodyHash;
use parking_lot::RwLock;

use super::directory::{Directory, SpoolFile};
use super::format::{self, Entry, Record, Span, Summary};
use crate::event::{Document, Event};

/// Number of rows that are written at a time.
const ROWS_PER_WRITE: usize = 2048;

/// An event with its number and, if it is available, its document.
pub(super) struct Numbered<'a> {
    pub(super) seq: u64,
    pub(super) event: &'a Event,
    pub(super) document: Option<&'a Document>,
}

/// A segment that is not sealed. One thread at a time may change it, while any number of threads read it.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) file: Arc<dyn SpoolFile>,
    pub(super) index: RwLock<Index>,
    /// Whether the file may have bytes after the last record.
    has_tail: AtomicBool,
}

/// The index of a draft.
#[derive(Debug, Default)]
pub(super) struct Index {
    /// The events, in any order.
    pub(super) entries: Vec<Entry>,
    pub(super) documents: BTreeMap<BodyHash, Span>,
    summary: Summary,
}

impl Draft {
    fn new(file: Arc<dyn SpoolFile>, has_tail: bool) -> Self {
        Self { file, index: RwLock::default(), has_tail: AtomicBool::new(has_tail) }
    }

    /// Creates an empty draft. It replaces any file with that name.
    pub(super) fn create(directory: &dyn Directory, name: &str) -> io::Result<Self> {
        directory.remove(name)?;
        Ok(Self::new(directory.open(name, true)?, false))
    }

    /// Indexes the records of a file, up to the first one that is incomplete or damaged.
    pub(super) fn recover(file: Arc<dyn SpoolFile>) -> io::Result<Self> {
        let mut draft = Self::new(file, true);
        let index = draft.index.get_mut();
        let mut offset = 0;
        while let Some((record, span)) = Record::read_at(&*draft.file, offset)? {
            match record {
                Record::Document(document) => drop(index.documents.insert(document.hash, span)),
                Record::Event(seq, event) => index.entries.push(Entry::new(seq, &event, span)),
            }
            offset += span.bytes;
        }
        draft.discard_after(u64::MAX);
        Ok(draft)
    }

    /// Returns the last intact event that follows the records which [`Draft::recover`] has accepted.
    pub(super) fn last_event_after_damage(&self) -> io::Result<Option<Entry>> {
        let end = u64::from(self.summary().record_bytes);
        let tail_bytes = usize::try_from(self.file.size()?.saturating_sub(end)).map_err(io::Error::other)?;
        if tail_bytes == 0 {
            return Ok(None);
        }
        Ok(format::read(&*self.file, end, tail_bytes)?.and_then(|tail| format::last_event_in(&tail)))
    }

    pub(super) fn summary(&self) -> Summary {
        self.index.read().summary
    }

    /// Appends events in one write, with those of their documents that the draft does not have yet.
    pub(super) fn append(&self, events: &[Numbered<'_>]) -> io::Result<()> {
        self.cut_tail()?;
        let base = self.summary().record_bytes;
        let mut out = Vec::new();
        let mut entries = Vec::new();
        let mut documents = BTreeMap::new();
        for &Numbered { seq, event, document } in events {
            if let Some(document) = document
                && !documents.contains_key(&document.hash)
                && !self.index.read().documents.contains_key(&document.hash)
            {
                let span = format::put_document(&mut out, base, document)?;
                documents.insert(document.hash, span);
            }
            let span = format::put_event(&mut out, base, seq, event)?;
            entries.push(Entry::new(seq, event, span));
        }
        self.file.write(base.into(), &out)?;
        let mut index = self.index.write();
        for (hash, span) in documents {
            index.documents.insert(hash, span);
            index.summary.documents += 1;
        }
        entries.iter().for_each(|entry| index.summary.add(entry));
        index.entries.extend(entries);
        Ok(())
    }

    /// Forgets the events after `seq`, and all other bytes that follow the last remaining event.
    pub(super) fn discard_after(&self, seq: u64) {
        let mut index = self.index.write();
        let mut summary = Summary::default();
        index.entries.retain(|entry| entry.seq <= seq);
        index.entries.iter().for_each(|entry| summary.add(entry));
        index.documents.retain(|_, span| {
            let is_kept = span.offset < summary.record_bytes;
            summary.documents += u32::from(is_kept);
            is_kept
        });
        index.summary = summary;
        self.has_tail.store(true, Ordering::Relaxed);
    }

    /// Durably removes the bytes after the last record, so that a crash cannot mix them with later writes.
    pub(super) fn cut_tail(&self) -> io::Result<()> {
        if self.has_tail.load(Ordering::Relaxed) {
            self.file.truncate(self.summary().record_bytes.into())?;
            self.file.sync()?;
            self.has_tail.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Appends the index and the summary, and waits until the file is on the disk. After an error, the draft can
    /// still be used.
    pub(super) fn seal(&self) -> io::Result<()> {
        self.cut_tail()?;
        self.has_tail.store(true, Ordering::Relaxed);
        self.index.write().entries.sort_unstable();
        let index = self.index.read();
        let mut out = Vec::new();
        let mut offset = u64::from(index.summary.record_bytes);
        for entries in index.entries.chunks(ROWS_PER_WRITE) {
            entries.iter().for_each(|entry| entry.put_row(&mut out));
            self.file.write(offset, &out)?;
            offset += out.len() as u64;
            out.clear();
        }
        for (hash, span) in &index.documents {
            format::put_document_row(&mut out, *hash, *span);
        }
        self.file.write(offset, &out)?;
        // A file with a summary is never scanned again, so the summary must reach the disk last.
        self.file.sync()?;
        let summary = index.summary.encode();
        self.file.write(offset + out.len() as u64, &summary)?;
        self.file.sync()
    }
}

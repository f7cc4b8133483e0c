//! The in-memory state of a segment, and the reader of its file.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use ampora_ids::{BodyHash, InstanceUid};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::directory::SpoolFile;
use super::draft::Draft;
use super::format::{self, DOCUMENT_ROW_BYTES, EVENT_ROW_BYTES, Entry, Fields, Record, SegmentName, Summary};
use crate::event::{Document, Event, EventKind};

/// Number of rows that are read at a time. They fit into 4 KiB.
pub(super) const ROWS_PER_READ: u32 = 64;

/// The cutoffs below which events of a segment are logically deleted, but still in its file. This type is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DeletionCutoff {
    /// The events up to this number are deleted because they were exported.
    pub(super) upto_seq: u64,
    /// The events before this time are expired.
    pub(super) before: WallTime,
}

/// A segment. Its events are *live* unless they are hidden.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) name: SegmentName,
    pub(super) summary: Summary,
    pub(super) hidden: DeletionCutoff,
    pub(super) live_events: u32,
    /// The time of the oldest live event.
    pub(super) live_oldest_at: WallTime,
    /// `None` once the segment is sealed.
    pub(super) draft: Option<Arc<Draft>>,
    /// Whether the summary has been read. Until then, the segment counts as empty but may have any event.
    pub(super) is_loaded: bool,
}

impl Segment {
    pub(super) fn new(name: SegmentName, summary: Summary, draft: Option<Arc<Draft>>) -> Self {
        Self {
            name,
            summary,
            hidden: DeletionCutoff::default(),
            live_events: summary.events,
            live_oldest_at: summary.oldest_at,
            draft,
            is_loaded: true,
        }
    }

    /// Returns a segment whose file has not been read yet. None of its events has a number above `last_seq_max`.
    pub(super) fn unloaded(name: SegmentName, hidden: DeletionCutoff, last_seq_max: u64) -> Self {
        let summary = Summary { last_seq: last_seq_max, ..Summary::default() };
        Self { hidden, is_loaded: false, ..Self::new(name, summary, None) }
    }

    pub(super) fn is_live(&self, entry: &Entry) -> bool {
        entry.seq > self.hidden.upto_seq && entry.at >= self.hidden.before
    }
}

/// Logs a read error that the caller does not return.
pub(super) fn log_unreadable(name: SegmentName, error: &io::Error) {
    let file = name.file_name();
    tracing::warn!(file, %error, "cannot read a history file");
}

/// An open segment. It can still be read after the segment is rewritten or deleted.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) segment: Segment,
    /// `None` if the file is missing. All rows then count as damaged.
    pub(super) file: Option<Arc<dyn SpoolFile>>,
}

impl Reader {
    fn read(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let read = match &self.file {
            Some(file) => format::read(&**file, offset, bytes)?,
            None => None,
        };
        // zeros do not have a valid checksum
        Ok(read.unwrap_or_else(|| vec![0; bytes]))
    }

    /// Returns up to [`ROWS_PER_READ`] event rows of a sealed segment, starting at `row`. Damaged rows are `None`.
    pub(super) fn rows(&self, row: u32) -> io::Result<Vec<Option<Entry>>> {
        let summary = &self.segment.summary;
        let count = summary.events.saturating_sub(row).min(ROWS_PER_READ);
        let offset = u64::from(summary.record_bytes) + u64::from(row) * EVENT_ROW_BYTES as u64;
        let bytes = self.read(offset, count as usize * EVENT_ROW_BYTES)?;
        Ok(bytes.chunks(EVENT_ROW_BYTES).map(Entry::from_row).collect())
    }

    /// Calls `visit` with each live event and its row. Returns the number of damaged rows.
    pub(super) fn for_each(&self, visit: &mut dyn FnMut(u32, &Entry)) -> io::Result<u64> {
        let mut visit_live = |row, entry: &Entry| {
            if self.segment.is_live(entry) {
                visit(row, entry);
            }
        };
        let mut damaged = 0;
        if let Some(draft) = &self.segment.draft {
            for (row, entry) in (0..).zip(&draft.index.read().entries) {
                visit_live(row, entry);
            }
            return Ok(0);
        }
        for first in (0..self.segment.summary.events).step_by(ROWS_PER_READ as usize) {
            for (row, entry) in (first..).zip(self.rows(first)?) {
                match entry {
                    Some(entry) => visit_live(row, &entry),
                    None => damaged += 1,
                }
            }
        }
        Ok(damaged)
    }

    /// Returns the live events that `select` accepts, sorted by number, and the number of damaged rows.
    pub(super) fn select(&self, select: &mut dyn FnMut(u32, &Entry) -> bool) -> io::Result<(Vec<Entry>, u64)> {
        let mut entries = Vec::new();
        let damaged = self.for_each(&mut |row, entry| {
            entries.extend(select(row, entry).then_some(*entry));
        })?;
        entries.sort_unstable_by_key(|entry| entry.seq);
        Ok((entries, damaged))
    }

    /// Returns the live events of an agent, sorted by kind and time. With `kind`, returns only those of that kind.
    pub(super) fn find(&self, agent: InstanceUid, kind: Option<EventKind>) -> io::Result<Vec<Entry>> {
        let wanted = (agent, kind);
        let mut found = Vec::new();
        let key = |entry: &Entry| (entry.agent, kind.map(|_| entry.kind));
        if self.segment.draft.is_some() {
            self.for_each(&mut |_, entry| found.extend((key(entry) == wanted).then_some(*entry)))?;
            found.sort_unstable();
            return Ok(found);
        }
        let summary = &self.segment.summary;
        let mut prefix = agent.as_bytes().to_vec();
        prefix.extend(kind.map(|kind| kind as u8));
        let offset = summary.record_bytes.into();
        let rows = self.search(offset, EVENT_ROW_BYTES, summary.events, &prefix)?;
        for first in rows.step_by(ROWS_PER_READ as usize) {
            for entry in self.rows(first)?.into_iter().flatten() {
                if key(&entry) > wanted {
                    return Ok(found);
                }
                if key(&entry) == wanted && self.segment.is_live(&entry) {
                    found.push(entry);
                }
            }
        }
        Ok(found)
    }

    /// Returns the rows of a table from the first one that may be `key` or greater. A damaged row may be anything.
    fn search(&self, offset: u64, row_bytes: usize, rows: u32, key: &[u8]) -> io::Result<Range<u32>> {
        let mut low = 0;
        let mut high = rows;
        while low < high {
            let middle = low.midpoint(high);
            let row = self.read(offset + u64::from(middle) * row_bytes as u64, row_bytes)?;
            if Fields::verify(&row).is_some_and(|fields| fields.0 < key) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low..rows)
    }

    fn record(&self, span: format::Span) -> io::Result<Option<Record>> {
        let Some(file) = &self.file else {
            return Ok(None);
        };
        let record = Record::read(&**file, span)?;
        if record.is_none() {
            let file = self.segment.name.file_name();
            tracing::warn!(file, span.offset, "a record of the history spool is damaged");
        }
        Ok(record)
    }

    /// Returns an event, or `None` if it is damaged.
    pub(super) fn event(&self, entry: &Entry) -> io::Result<Option<Event>> {
        Ok(match self.record(entry.span)? {
            Some(Record::Event(seq, event)) if seq == entry.seq => Some(event),
            Some(_) | None => None,
        })
    }

    /// Returns a document, or `None` if it is damaged or the segment does not have it.
    pub(super) fn document(&self, hash: BodyHash) -> io::Result<Option<Document>> {
        let span = match &self.segment.draft {
            Some(draft) => draft.index.read().documents.get(&hash).copied(),
            None => self.document_span(hash)?,
        };
        Ok(match span.map(|span| self.record(span)).transpose()? {
            Some(Some(Record::Document(document))) if document.hash == hash => Some(document),
            Some(_) | None => None,
        })
    }

    fn document_span(&self, hash: BodyHash) -> io::Result<Option<format::Span>> {
        let summary = &self.segment.summary;
        let table = summary.document_rows_offset();
        for row in self.search(table, DOCUMENT_ROW_BYTES, summary.documents, &hash.0)? {
            let offset = table + u64::from(row) * DOCUMENT_ROW_BYTES as u64;
            match format::document_row(&self.read(offset, DOCUMENT_ROW_BYTES)?) {
                Some((found, span)) if found >= hash => return Ok((found == hash).then_some(span)),
                Some(_) | None => {}
            }
        }
        Ok(None)
    }
}

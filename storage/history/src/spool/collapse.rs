//! Finds the events that are *superseded* by a later event of the same agent and kind.
//!
//! The index of each sealed segment is sorted by agent and kind, so merging them brings these events together. The
//! search needs one bit for each event and 4 KiB for each segment, and keeps no file open between its steps.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;

use super::format::{Entry, SegmentName};
use super::open::Spool;

/// A search in progress. It is invalid once one of its segments is rewritten by anyone else.
#[derive(Debug)]
pub(super) struct Search {
    /// The segments, oldest first.
    pub(super) sources: Vec<SegmentCursor>,
    /// The number of sources whose first event has been read.
    started_count: usize,
    /// The next event of each source.
    heads: BinaryHeap<Reverse<Found>>,
    /// The latest event so far of the agent and kind that are being compared.
    latest: Option<Found>,
}

/// An event, with its place in the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Found {
    entry: Entry,
    /// An index into `Search::sources`.
    source: usize,
    row: u32,
}

/// A segment that is being searched.
#[derive(Debug)]
pub(super) struct SegmentCursor {
    pub(super) name: SegmentName,
    /// The first row that has not been read.
    next_row: u32,
    /// The live events that were read ahead, with their rows, last one first.
    buffer: Vec<(u32, Entry)>,
    /// One bit for each row up to the last superseded event.
    superseded: Vec<u64>,
}

impl SegmentCursor {
    pub(super) fn has_superseded(&self) -> bool {
        !self.superseded.is_empty()
    }

    pub(super) fn is_superseded(&self, row: u32) -> bool {
        let word = self.superseded.get(row as usize / 64);
        word.is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    fn supersede(&mut self, row: u32) {
        let at = row as usize / 64;
        self.superseded.resize(self.superseded.len().max(at + 1), 0);
        self.superseded[at] |= 1 << (row % 64);
    }

    fn next(&mut self, spool: &Spool) -> io::Result<Option<(u32, Entry)>> {
        while self.buffer.is_empty()
            && let Some(reader) = spool.reader(self.name)?
            && self.next_row < reader.segment.summary.events
        {
            for entry in reader.rows(self.next_row)? {
                let live = entry.filter(|entry| reader.segment.is_live(entry));
                self.buffer.extend(live.map(|entry| (self.next_row, entry)));
                self.next_row += 1;
            }
            self.buffer.reverse();
        }
        Ok(self.buffer.pop())
    }
}

impl Search {
    /// Starts a search of the sealed segments.
    pub(super) fn new(spool: &Spool) -> Self {
        let source = |name| SegmentCursor { name, next_row: 0, buffer: Vec::new(), superseded: Vec::new() };
        let names = spool.names(&|segment| segment.draft.is_none());
        Self {
            sources: names.into_iter().map(source).collect(),
            started_count: 0,
            heads: BinaryHeap::new(),
            latest: None,
        }
    }

    /// Compares up to `step_events` events. Returns whether the search is complete.
    pub(super) fn step(&mut self, spool: &Spool) -> io::Result<bool> {
        for _ in 0..spool.limits.step_events.max(1) {
            let source = if self.started_count < self.sources.len() {
                self.started_count += 1;
                self.started_count - 1
            } else if let Some(Reverse(found)) = self.heads.pop() {
                self.compare(found);
                found.source
            } else {
                return Ok(true);
            };
            if let Some((row, entry)) = self.sources[source].next(spool)? {
                self.heads.push(Reverse(Found { entry, source, row }));
            }
        }
        Ok(false)
    }

    fn compare(&mut self, found: Found) {
        let key = |found: &Found| (found.entry.agent, found.entry.kind);
        let rank = |found: &Found| (found.entry.fence, found.entry.at, found.source, found.entry.seq);
        let Some(mut older) = self.latest.replace(found).filter(|older| key(older) == key(&found)) else {
            return;
        };
        if rank(&older) > rank(&found) {
            self.latest = Some(older);
            older = found;
        }
        self.sources[older.source].supersede(older.row);
    }
}

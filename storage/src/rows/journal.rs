//! The *journal*, in which the rows of the fleet are stored. Rows that are only on disk have keys of their own instead.
//!
//! The changed rows of each segment are appended as *pages* under the next *position*, so the store is only written at
//! its end. For each key, the row at the highest position is the valid one. Once the journal has doubled, a
//! *checkpoint* adds all rows to the newest position, which makes the earlier positions obsolete. A checkpoint only
//! repeats the state as of that position, so it can be written in steps while later segments arrive, and a crash can
//! interrupt it anywhere.
//!
//! ```text
//! key of a page   [generation prefix][0xFF][position u64][number u32]
//! page            for each row: [length u32][key][length u32][row], big-endian; an empty row is a removal
//! ```

use std::io;

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_raft::AppliedState;
use serde::{Deserialize, Serialize};

use super::generations::remove_some;
use super::keys::position_key;
use crate::codec::{EnvelopeKind, decode, encode};
use crate::kv::{Kv, Op};
use crate::parts;

const HEADER_KEY: &[u8] = b"m:applied";

/// The size at which a page is full. With the largest row, it still fits into a value of the store.
const PAGE_BYTES: usize = if cfg!(test) { 1024 } else { 128 * 1024 };

/// The size that a page counts for in addition to its rows, because many small pages are slow to load too.
pub(super) const PAGE_OVERHEAD_BYTES: usize = 4096;

/// The size below which a journal is not worth a checkpoint.
const SMALL_JOURNAL_BYTES: usize = 256 * 1024;

/// The size of one step of a checkpoint. Appends to the log wait for a step.
const STEP_BYTES: usize = 4 * PAGE_BYTES;

/// The stored header, which says what part of the store is valid.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct RowsHeader {
    /// The generation of rows. Each snapshot starts a new one.
    pub(super) generation: u32,
    /// The last log entry that the rows reflect.
    pub(super) applied: AppliedState,
    /// The position of the last complete checkpoint.
    pub(super) first: u64,
    /// The position of the last segment.
    pub(super) last: u64,
}

impl RowsHeader {
    pub(super) fn read(kv: &dyn Kv) -> io::Result<Self> {
        parts::get(kv, HEADER_KEY)?.map_or_else(|| Ok(Self::default()), |bytes| decode(EnvelopeKind::Applied, &bytes))
    }

    /// Writes the header in one atomic batch with `ops`.
    pub(super) fn write(&self, kv: &dyn Kv, mut ops: Vec<Op>) -> io::Result<()> {
        parts::put(kv, &mut ops, HEADER_KEY, &encode(EnvelopeKind::Applied, self)?)?;
        kv.batch(ops)
    }
}

/// Fills the pages of one position.
#[derive(Debug, Default)]
pub(super) struct Pages {
    position_key: Vec<u8>,
    count: u32,
    open: Vec<u8>,
    /// The size of the closed pages.
    pub(super) bytes: usize,
}

impl Pages {
    /// Starts the last position of `header`.
    pub(super) fn new(header: &RowsHeader) -> Self {
        Self { position_key: position_key(header.generation, header.last), ..Self::default() }
    }

    /// Adds a row or its removal. A full page is appended to `ops`.
    pub(super) fn add(&mut self, ops: &mut Vec<Op>, key: &RowKey, row: Option<&Row>) -> io::Result<()> {
        let row = row.map(|row| encode(EnvelopeKind::Row, row)).transpose()?;
        for field in [key.to_bytes(), row.unwrap_or_default()] {
            self.open.extend(u32::try_from(field.len()).map_err(io::Error::other)?.to_be_bytes());
            self.open.extend(field);
        }
        if self.open.len() >= PAGE_BYTES { self.close(ops) } else { Ok(()) }
    }

    /// Appends the open page to `ops`, even if it is empty. A position without a page is therefore damaged.
    pub(super) fn close(&mut self, ops: &mut Vec<Op>) -> io::Result<()> {
        parts::put_new(ops, &[&self.position_key[..], &self.count.to_be_bytes()].concat(), &self.open)?;
        self.count += 1;
        self.bytes += self.open.len() + PAGE_OVERHEAD_BYTES;
        self.open.clear();
        Ok(())
    }
}

/// Removes an encoded key and its row from the front of a page.
pub(super) fn take_row<'a>(page: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let mut take_field = || {
        let length = u32::from_be_bytes(page.split_off(..4)?.try_into().ok()?);
        page.split_off(..length as usize)
    };
    Some((take_field()?, take_field()?))
}

/// The sizes that decide when a checkpoint is due, in bytes before compression.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct JournalSize {
    /// All valid pages.
    pub(super) total: usize,
    /// The rows of the fleet, when they were last loaded or written completely.
    pub(super) live: usize,
}

/// The writer's in-memory state of the journal.
#[derive(Debug)]
pub(super) struct Journal {
    pub(super) header: RowsHeader,
    pub(super) size: JournalSize,
    checkpoint: Option<Checkpoint>,
    /// Whether pages before the first position may be left.
    has_obsolete_pages: bool,
}

/// A checkpoint that is being written.
#[derive(Debug)]
struct Checkpoint {
    position: u64,
    pages: Pages,
    unwritten: std::vec::IntoIter<(RowKey, Row)>,
    /// The size of the journal when the checkpoint began.
    replaced_bytes: usize,
}

impl Journal {
    pub(super) fn new(header: RowsHeader, size: JournalSize) -> Self {
        Self { header, size, checkpoint: None, has_obsolete_pages: true }
    }

    pub(super) fn is_checkpoint_due(&self) -> bool {
        self.checkpoint.is_none() && self.size.total > SMALL_JOURNAL_BYTES.max(2 * self.size.live)
    }

    /// Appends the rows of a segment atomically. Begins a checkpoint if it is given the fleet as of `applied`.
    pub(super) fn append<'a>(
        &mut self,
        kv: &dyn Kv,
        applied: &AppliedState,
        rows: impl Iterator<Item = (&'a RowKey, &'a Option<Row>)>,
        fleet: Option<&Fleet>,
    ) -> io::Result<()> {
        self.header = RowsHeader { applied: applied.clone(), last: self.header.last + 1, ..self.header };
        let mut pages = Pages::new(&self.header);
        let mut ops = Vec::new();
        for (key, row) in rows {
            pages.add(&mut ops, key, row.as_ref())?;
        }
        pages.close(&mut ops)?;
        self.header.write(kv, ops)?;
        self.size.total += pages.bytes;
        if let Some(fleet) = fleet {
            let position = self.header.last;
            let unwritten = Vec::from_iter(fleet.rows()).into_iter();
            self.checkpoint = Some(Checkpoint { position, pages, unwritten, replaced_bytes: self.size.total });
        }
        Ok(())
    }

    /// Takes one step of removing obsolete pages, or of a checkpoint. Returns `false` if there was nothing to do.
    ///
    /// A checkpoint needs space before it frees any, so it waits unless `has_space`.
    pub(super) fn compact(&mut self, kv: &dyn Kv, has_space: impl Fn() -> bool) -> io::Result<bool> {
        if self.has_obsolete_pages {
            let [from, to] = [0, self.header.first].map(|position| position_key(self.header.generation, position));
            self.has_obsolete_pages = remove_some(kv, &from, &to)?;
            return Ok(true);
        }
        let Some(Checkpoint { position, pages, unwritten, replaced_bytes }) = &mut self.checkpoint else {
            return Ok(false);
        };
        if !has_space() {
            return Ok(false);
        }
        let mut ops = Vec::new();
        let end_of_step = pages.bytes + STEP_BYTES;
        for (key, row) in unwritten {
            pages.add(&mut ops, &key, Some(&row))?;
            if pages.bytes >= end_of_step {
                return kv.batch(ops).map(|()| true);
            }
        }
        pages.close(&mut ops)?;
        self.header.first = *position;
        self.header.write(kv, ops)?;
        self.size =
            JournalSize { total: self.size.total.saturating_sub(*replaced_bytes) + pages.bytes, live: pages.bytes };
        self.checkpoint = None;
        self.has_obsolete_pages = true;
        Ok(true)
    }
}

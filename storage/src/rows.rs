//! Writes the fleet (the replicated state) to disk as rows. This happens in the background, after the log is written.
//!
//! Changes are collected in segments that end at a log entry. Each segment is appended to the journal in one atomic
//! batch, together with the index of that entry. Repeated changes of a row are merged, and rows that are not written
//! yet are read from memory.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_raft::{AppliedState, EntryChanges, LoadedState, RowStore};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::{Condvar, Mutex, RwLock};
use tokio::sync::watch;

use self::generations::remove_other_generations;
use self::journal::{Journal, JournalSize, Pages, RowsHeader};
use self::keys::row_key;
use crate::codec::{EnvelopeKind, decode, encode};
use crate::disk::Disk;
use crate::flush::Flusher;
use crate::kv::{BATCH_OPS, FatalErrorHandler, Kv};
use crate::parts;

/// Maximum number of rows in a segment, and therefore the most rows that one log entry may change.
const SEGMENT_ROWS_MAX: usize = 512;

/// Maximum bytes in a segment, as counted when changes are staged.
const SEGMENT_BYTES_MAX: usize = 1024 * 1024;

/// Bytes that may wait in memory. Above this limit, proposals are refused.
const PENDING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Estimated size of a changed row before it is encoded: that of a large agent record.
const ROW_BYTES: usize = 2048;

/// How long rows wait for more changes. The log already holds them, and a restart replays it.
const LINGER: Duration = Duration::from_millis(400);

/// Key prefix of rows. The generation follows.
const ROWS_PREFIX: u8 = b'r';

/// The stored rows of one node.
#[derive(Debug)]
pub struct Rows {
    shared: Arc<Shared>,
}

struct Shared {
    kv: Arc<dyn Kv>,
    flusher: Flusher,
    disk: Option<Disk>,
    on_fatal_error: FatalErrorHandler,
    pending: Mutex<PendingRows>,
    wake: Condvar,
    /// Locked while a segment or a snapshot is written.
    journal: Mutex<Journal>,
    /// The generation in the header, for reads that should not wait for the journal. Locked while a snapshot is written.
    generation: RwLock<u32>,
    /// The index of the last log entry whose rows are flushed.
    durable: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct PendingRows {
    segments: VecDeque<Segment>,
    bytes: usize,
    /// Unwritten changes to disk-only rows, from all segments. The newest change of a row wins.
    puts: BTreeMap<RowKey, Option<Row>>,
    /// A caller waits for durability: write without delay, then flush.
    urgent: bool,
    /// Whether new segments carry a copy of the whole fleet, from which the journal writes a checkpoint.
    is_checkpoint_due: bool,
    stopped: bool,
    failed: Option<String>,
}

#[derive(Debug)]
struct Segment {
    state: AppliedState,
    feature_level: u16,
    /// The changed rows of the fleet. Keeping the whole fleet instead would keep old copies of its maps in memory.
    dirty: BTreeMap<RowKey, Option<Row>>,
    /// The whole fleet, only while a checkpoint is due.
    fleet: Option<Fleet>,
    /// The changed disk-only rows, which the fleet does not keep in memory.
    puts: BTreeMap<RowKey, Option<Row>>,
    bytes: usize,
    /// Upper bound on the number of store operations that are needed to write the rows in `dirty`.
    ops: usize,
}

impl Rows {
    /// Opens the rows in `kv` and starts the thread that writes them.
    ///
    /// # Errors
    /// Fails if the header cannot be read or the thread cannot be started.
    pub fn start(
        kv: Arc<dyn Kv>,
        flusher: Flusher,
        disk: Option<Disk>,
        on_fatal_error: FatalErrorHandler,
    ) -> io::Result<Arc<Self>> {
        let rows = Self::manual(kv, flusher, disk, on_fatal_error)?;
        let writer = rows.shared.clone();
        std::thread::Builder::new().name("rows".to_owned()).spawn(move || writer.run_writer())?;
        Ok(rows)
    }

    /// Replaces all rows atomically with `rows`.
    ///
    /// # Errors
    /// Fails if the store cannot be written or if `rows` yields an error. The previous rows stay valid then.
    pub fn replace_all(
        &self,
        state: &AppliedState,
        rows: impl Iterator<Item = io::Result<(RowKey, Row)>>,
    ) -> io::Result<()> {
        let shared = &*self.shared;
        let mut journal = shared.journal.lock();
        let mut generation = shared.generation.write();
        {
            let mut pending = shared.pending.lock();
            pending.segments.clear();
            pending.puts.clear();
            pending.bytes = 0;
        }
        let next = generation.wrapping_add(1);
        remove_other_generations(&*shared.kv, *generation)?;
        let header = RowsHeader { generation: next, applied: state.clone(), first: 1, last: 1 };
        let mut pages = Pages::new(&header);
        let mut ops = Vec::new();
        for row in rows {
            let (key, row) = row?;
            if key.kind().is_disk_only {
                parts::put_new(&mut ops, &row_key(next, &key), &encode(EnvelopeKind::Row, &row)?)?;
            } else {
                pages.add(&mut ops, &key, Some(&row))?;
            }
            if ops.len() > SEGMENT_ROWS_MAX {
                shared.kv.batch(std::mem::take(&mut ops))?;
            }
        }
        pages.close(&mut ops)?;
        shared.kv.batch(ops)?;
        shared.flusher.wait()?;
        header.write(&*shared.kv, Vec::new())?;
        shared.flusher.wait()?;
        *generation = next;
        *journal = Journal::new(header, JournalSize { total: pages.bytes, live: pages.bytes });
        advance(&shared.durable, state.index());
        remove_other_generations(&*shared.kv, next)
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rows").field("durable", &*self.durable.borrow()).finish_non_exhaustive()
    }
}

impl Drop for Rows {
    fn drop(&mut self) {
        self.shared.pending.lock().stopped = true;
        self.shared.wake.notify_all();
    }
}

/// Returns how much memory a disk-only row occupies while it waits to be written.
fn disk_only_bytes(row: &Row) -> usize {
    if let Row::BodyPart(bytes) = row { bytes.len() } else { ROW_BYTES }
}

impl PendingRows {
    fn is_idle(&self) -> bool {
        self.segments.is_empty() && !self.urgent && !self.stopped
    }
}

/// The room that the changes of an entry take in a segment.
struct Growth {
    rows: usize,
    bytes: usize,
    ops: usize,
}

impl Growth {
    /// A row that `segment` has already takes no further room.
    fn of(change: &EntryChanges, segment: Option<&Segment>) -> Self {
        let bytes = change.puts.iter().filter_map(|(_, row)| row.as_ref()).map(disk_only_bytes).sum();
        let mut growth = Self { rows: change.puts.len(), bytes, ops: 0 };
        for key in change.dirty.iter().filter(|key| segment.is_none_or(|segment| !segment.dirty.contains_key(key))) {
            growth.rows += 1;
            growth.bytes += ROW_BYTES;
            growth.ops += key.kind().parts_max;
        }
        growth
    }
}

impl Segment {
    fn has_space_for(&self, growth: &Growth) -> bool {
        self.dirty.len() + self.puts.len() + growth.rows <= SEGMENT_ROWS_MAX
            && self.bytes + growth.bytes <= SEGMENT_BYTES_MAX
            && self.ops + growth.ops < BATCH_OPS
    }
}

impl Shared {
    fn raise_format(&self, level: u16) -> io::Result<()> {
        let disk = self.disk.as_ref();
        disk.map_or(Ok(()), |disk| disk.raise_format(level))
    }

    fn run_writer(&self) {
        loop {
            let urgent = {
                let mut pending = self.pending.lock();
                while pending.segments.is_empty() && !pending.urgent {
                    if pending.stopped {
                        return;
                    }
                    self.wake.wait(&mut pending);
                }
                if !pending.urgent && pending.segments.len() < 2 && !pending.stopped {
                    self.wake.wait_for(&mut pending, LINGER);
                }
                std::mem::take(&mut pending.urgent)
            };
            if !self.write_and_notify(urgent) {
                return;
            }
        }
    }

    /// Writes all waiting segments. Returns false after a failure, which is also reported to all waiting callers.
    fn write_and_notify(&self, flush: bool) -> bool {
        let Err(error) = self.write_pending(flush) else {
            return true;
        };
        self.pending.lock().failed = Some(error.to_string());
        self.durable.send_modify(|_| {});
        // otherwise rows would pile up in memory without being written
        (self.on_fatal_error)(&error);
        false
    }

    fn write_pending(&self, flush: bool) -> io::Result<()> {
        // The last space of a disk is reserved for the log.
        let has_space = || self.refusal().is_none();
        let mut written_index = None;
        // segments that arrive during this call are written by the next one
        let segment_count = self.pending.lock().segments.len();
        for _ in 0..segment_count {
            let mut journal = self.journal.lock();
            let Some(segment) = self.pending.lock().segments.pop_front() else {
                break;
            };
            self.write(&segment, &mut journal)?;
            journal.compact(&*self.kv, has_space)?;
            let mut pending = self.pending.lock();
            pending.is_checkpoint_due = journal.is_checkpoint_due();
            pending.bytes = pending.bytes.saturating_sub(segment.bytes);
            evict_written(&mut pending, &segment);
            written_index = Some(segment.state.index());
        }
        if flush {
            self.flusher.wait()?;
            advance(&self.durable, written_index.unwrap_or(0));
        } else if let Some(index) = written_index {
            // the next log append flushes these rows, and the durable index advances then
            let durable = self.durable.clone();
            self.flusher.then(move |result| {
                if result.is_ok() {
                    advance(&durable, index);
                }
            })?;
        }
        while self.pending.lock().is_idle() && self.journal.lock().compact(&*self.kv, has_space)? {}
        Ok(())
    }

    /// Writes one segment as an atomic batch. Disk-only rows go into earlier batches, which is safe because nothing
    /// reads them from the store until the batch that refers to them is written.
    fn write(&self, segment: &Segment, journal: &mut Journal) -> io::Result<()> {
        self.raise_format(segment.feature_level)?;
        let mut ops = Vec::new();
        for (key, row) in &segment.puts {
            let kv_key = row_key(journal.header.generation, key);
            match row {
                Some(row) => parts::put(&*self.kv, &mut ops, &kv_key, &encode(EnvelopeKind::Row, row)?)?,
                None => parts::remove(&*self.kv, &mut ops, &kv_key)?,
            }
            if ops.len() > BATCH_OPS / 2 {
                self.kv.batch(std::mem::take(&mut ops))?;
            }
        }
        if !ops.is_empty() {
            self.kv.batch(ops)?;
        }
        let fleet = if journal.is_checkpoint_due() { segment.fleet.as_ref() } else { None };
        journal.append(&*self.kv, &segment.state, segment.dirty.iter(), fleet)
    }

    fn refusal(&self) -> Option<String> {
        self.disk.as_ref().and_then(Disk::refusal)
    }
}

/// Advances the durable index. Waiting callers are notified even if the index stays the same.
fn advance(durable: &watch::Sender<u64>, index: u64) {
    durable.send_modify(|current| *current = index.max(*current));
}

/// Removes written rows from memory unless a later segment changes them. They are read from the store from now on.
fn evict_written(pending: &mut PendingRows, segment: &Segment) {
    for key in segment.puts.keys() {
        let is_changed_later = pending.segments.iter().any(|later| later.puts.contains_key(key));
        if !is_changed_later {
            pending.puts.remove(key);
        }
    }
}

impl RowStore for Rows {
    fn load(&self) -> io::Result<LoadedState> {
        let mut journal = self.shared.journal.lock();
        let (rows, size) = load::read_rows(&*self.shared.kv, &journal.header)?;
        journal.size = size;
        Ok(LoadedState { rows, state: journal.header.applied.clone() })
    }

    fn stage(&self, change: EntryChanges) {
        let mut pending = self.shared.pending.lock();
        let in_last = pending
            .segments
            .back()
            .and_then(|last| Some(Growth::of(&change, Some(last))).filter(|growth| last.has_space_for(growth)));
        let fits_into_last = in_last.is_some();
        let Growth { bytes, ops, .. } = in_last.unwrap_or_else(|| Growth::of(&change, None));
        pending.bytes += bytes;
        pending.puts.extend(change.puts.iter().cloned());
        let fleet = &change.fleet;
        let keys = change.dirty.iter();
        let dirty = keys.map(|key| (key.clone(), fleet.row(key)));
        let whole_fleet = pending.is_checkpoint_due.then(|| fleet.clone());
        match pending.segments.back_mut() {
            Some(last) if fits_into_last => {
                last.state = change.state;
                last.feature_level = fleet.meta().feature_level;
                last.dirty.extend(dirty);
                last.fleet = whole_fleet;
                last.puts.extend(change.puts);
                last.bytes += bytes;
                last.ops += ops;
            }
            Some(_) | None => {
                pending.segments.push_back(Segment {
                    state: change.state,
                    feature_level: fleet.meta().feature_level,
                    dirty: dirty.collect(),
                    fleet: whole_fleet,
                    puts: change.puts.into_iter().collect(),
                    bytes,
                    ops,
                });
                // wake the writer only for a new segment: waking it for every change would end `LINGER` early
                self.shared.wake.notify_one();
            }
        }
    }

    fn backlog_percent(&self) -> usize {
        self.shared.pending.lock().bytes / (PENDING_BYTES_MAX / 100)
    }

    fn is_overloaded(&self) -> bool {
        self.shared.pending.lock().bytes > PENDING_BYTES_MAX
    }

    fn refusal(&self) -> Option<String> {
        self.shared.refusal()
    }

    fn durable_index(&self) -> u64 {
        *self.shared.durable.borrow()
    }

    fn wait_durable(&self, index: u64) -> BoxFuture<'static, io::Result<()>> {
        let shared = self.shared.clone();
        async move {
            let mut durable = shared.durable.subscribe();
            loop {
                if *durable.borrow_and_update() >= index {
                    return Ok(());
                }
                if let Some(failed) = &shared.pending.lock().failed {
                    return Err(io::Error::other(failed.clone()));
                }
                shared.pending.lock().urgent = true;
                shared.wake.notify_one();
                durable.changed().await.map_err(io::Error::other)?;
            }
        }
        .boxed()
    }

    fn read(&self, key: &RowKey) -> io::Result<Option<Row>> {
        if let Some(put) = self.shared.pending.lock().puts.get(key) {
            return Ok(put.clone());
        }
        let generation = self.shared.generation.read();
        let bytes = parts::get(&*self.shared.kv, &row_key(*generation, key))?;
        bytes.map(|bytes| decode(EnvelopeKind::Row, &bytes)).transpose()
    }

    fn install(&self, state: &AppliedState, rows: &[(RowKey, Row)]) -> io::Result<()> {
        if let Some((_, Row::Meta(meta))) = rows.iter().find(|(key, _)| *key == RowKey::Meta) {
            self.shared.raise_format(meta.feature_level)?;
        }
        self.replace_all(state, rows.iter().cloned().map(Ok))
    }
}

mod generations;
mod journal;
mod keys;
mod load;
mod manual;

#[cfg(test)]
mod tests;

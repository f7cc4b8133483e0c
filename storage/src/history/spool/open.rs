//! Opens a spool, the node's local store of history events.
//!
//! Each run of the node appends to a new *stream* of numbered events. The streams of earlier runs are kept. A stream's
//! *ordinal* is its number within the spool.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ampora_raft::ids::NodeId;
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use super::keys::{self, EventLocation, SentCursor, Totals};
use super::shrink::ShrinkState;
use crate::codec::{EnvelopeKind, decode, encode};
use crate::history::event::StreamId;
use crate::kv::{Kv, Op};
use crate::parts;

/// Number of stream headers that are read at a time.
const STREAMS_PER_READ: usize = 256;

/// Limits on the work that is done at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpoolLimits {
    /// Maximum number of changes in a batch, unless a single event needs more (at most 300). The store holds a
    /// process-wide lock while it applies a batch.
    pub batch_ops: usize,
    /// Maximum number of events that one call of [`Spool::trim`], [`Spool::expire`] or [`Spool::shrink_to`] examines.
    pub step_events: usize,
}

impl Default for SpoolLimits {
    fn default() -> Self {
        Self {
            batch_ops: 512,
            step_events: 4096,
        }
    }
}

/// A stream and the node that wrote it. This type is stored, so no field may be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// The ID of the stream.
    pub id: StreamId,
    /// The node that wrote it.
    pub node: NodeId,
}

/// The history events that this node has recorded, in this run and in earlier ones. Only one process may open it.
#[derive(Debug)]
pub struct Spool {
    pub(super) kv: Arc<dyn Kv>,
    pub(super) limits: SpoolLimits,
    pub(super) current: Stream,
    pub(super) current_ordinal: u32,
    /// The number of the last event of the current stream that survives a crash.
    pub(super) flushed: AtomicU64,
    /// The lock is held during every write to the store, because a write reads the reference counts and totals
    /// and stores their new values.
    pub(super) writer: Mutex<WriteState>,
    /// Prevents a value with several parts from being removed while it is read. Reads take the shared lock, removals
    /// take the exclusive lock, and appends take neither.
    pub(super) removal_lock: RwLock<()>,
}

/// In-memory state that is updated together with each write to the store.
#[derive(Debug)]
pub(super) struct WriteState {
    /// The number of the last event appended to the current stream.
    pub(super) last_appended_seq: u64,
    /// Number of removal operations so far. The exporter uses it to detect concurrent removals.
    pub(super) removals: u64,
    pub(super) totals: Totals,
    pub(super) shrinking: ShrinkState,
    /// The export position of each stream, by ordinal. Mirrors the cursors on disk.
    pub(super) sent: BTreeMap<u32, SentCursor>,
}

impl Spool {
    /// Opens the spool in `kv` and starts a new stream. The stream's event numbers start at 1 and are never reused,
    /// because a stream ID can only be used once.
    ///
    /// # Errors
    /// Fails if the store fails, or if `stream` already exists.
    pub fn open(
        kv: Arc<dyn Kv>,
        node: NodeId,
        stream: StreamId,
        limits: SpoolLimits,
    ) -> io::Result<Self> {
        if kv.get(&keys::stream_id_key(stream))?.is_some() {
            return Err(io::Error::new(
                io::ErrorKind::AlreadyExists,
                format!("the history spool already has a stream {stream}"),
            ));
        }
        let ordinal = remove_empty_streams(&*kv)?;
        let current = Stream { id: stream, node };
        let mut ops = vec![Op::Put(
            keys::stream_id_key(stream),
            keys::encode_ordinal(ordinal),
        )];
        let header = encode(EnvelopeKind::HistoryStream, &current)?;
        parts::put_new(&mut ops, &keys::stream_header_key(ordinal), &header)?;
        kv.batch(ops)?;
        // Flush the previous run's events before they become readable, so that a crash cannot lose an exported event.
        kv.flush()?;
        let totals = match kv.get(keys::TOTALS)? {
            Some(totals) => Totals::decode(&totals)?,
            None => Totals::default(),
        };
        let sent = read_sent_cursors(&*kv)?;
        Ok(Self {
            kv,
            limits,
            current,
            current_ordinal: ordinal,
            flushed: AtomicU64::new(0),
            writer: Mutex::new(WriteState {
                last_appended_seq: 0,
                removals: 0,
                totals,
                shrinking: ShrinkState::default(),
                sent,
            }),
            removal_lock: RwLock::default(),
        })
    }

    /// Returns the current stream.
    pub fn current(&self) -> Stream {
        self.current
    }

    /// Returns up to `limit` streams, oldest first. Only the last one may be empty.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn streams(&self, limit: usize) -> io::Result<Vec<Stream>> {
        let mut streams = Vec::new();
        for_each_stream(&*self.kv, |_, stream| {
            streams.push(stream);
            Ok(streams.len() < limit)
        })?;
        Ok(streams)
    }

    /// Returns the number of the last flushed event of the current stream.
    pub fn flushed(&self) -> u64 {
        self.flushed.load(Ordering::Acquire)
    }

    /// Returns the approximate size of all events, index entries and documents.
    ///
    /// The files of sled take three to nine times as much space, and hardly shrink when events are removed.
    pub fn bytes(&self) -> u64 {
        self.writer.lock().totals.bytes
    }

    /// Returns the number of removal operations since the spool was opened.
    pub(crate) fn removal_count(&self) -> u64 {
        self.writer.lock().removals
    }

    /// Returns the number of events, including those that are not flushed.
    pub fn events(&self) -> u64 {
        self.writer.lock().totals.events
    }

    /// Returns the wall time of the oldest event, in milliseconds since 1970.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn oldest_at_ms(&self) -> io::Result<Option<u64>> {
        let (from, to) = keys::time_index_range();
        let first = self.kv.range(&from, &to, 1)?;
        first
            .first()
            .map(|(key, _)| keys::decode_time_key(key).map(|(at_ms, _)| at_ms))
            .transpose()
    }

    /// Returns the stream with this ordinal.
    pub(super) fn stream(&self, ordinal: u32) -> io::Result<Option<Stream>> {
        let header = parts::get(&*self.kv, &keys::stream_header_key(ordinal))?;
        header
            .map(|header| decode(EnvelopeKind::HistoryStream, &header))
            .transpose()
    }

    /// Returns the ordinal of a stream.
    pub(super) fn ordinal_of(&self, stream: StreamId) -> io::Result<Option<u32>> {
        let value = self.kv.get(&keys::stream_id_key(stream))?;
        value.map(|value| keys::decode_ordinal(&value)).transpose()
    }

    /// Returns the highest event number that may be read from a stream. The current stream is readable up to its last
    /// flush; earlier streams have no limit.
    pub(super) fn last_readable_seq(&self, ordinal: u32) -> u64 {
        if ordinal == self.current_ordinal {
            self.flushed()
        } else {
            u64::MAX - 1
        }
    }
}

/// Removes streams without events. Returns the ordinal of the next stream.
fn remove_empty_streams(kv: &dyn Kv) -> io::Result<u32> {
    let mut next = 0;
    let mut ops = Vec::new();
    for_each_stream(kv, |ordinal, stream| {
        next = ordinal
            .checked_add(1)
            .ok_or_else(|| io::Error::other("the spool has no free stream number"))?;
        if is_stream_empty(kv, ordinal)? {
            remove_stream(kv, &mut ops, ordinal, stream.id)?;
        }
        if ops.len() >= STREAMS_PER_READ {
            kv.batch(std::mem::take(&mut ops))?;
        }
        Ok(true)
    })?;
    kv.batch(ops)?;
    Ok(next)
}

/// Returns whether a stream has no events.
pub(super) fn is_stream_empty(kv: &dyn Kv, ordinal: u32) -> io::Result<bool> {
    let first = keys::event_key(EventLocation { ordinal, seq: 0 });
    Ok(kv.range(&first, &keys::events_end(ordinal), 1)?.is_empty())
}

/// Appends to `ops` the changes that remove an empty stream.
pub(super) fn remove_stream(
    kv: &dyn Kv,
    ops: &mut Vec<Op>,
    ordinal: u32,
    stream: StreamId,
) -> io::Result<()> {
    parts::remove(kv, ops, &keys::stream_header_key(ordinal))?;
    ops.push(Op::Remove(keys::stream_id_key(stream)));
    ops.push(Op::Remove(keys::sent_cursor_key(ordinal)));
    Ok(())
}

/// Calls `visit` with the ordinal and header of each stream, oldest first, until it returns false.
fn for_each_stream(
    kv: &dyn Kv,
    mut visit: impl FnMut(u32, Stream) -> io::Result<bool>,
) -> io::Result<()> {
    let (from, to) = keys::stream_header_range();
    parts::walk(kv, &from, &to, |key, value| {
        visit(
            keys::ordinal_in_key(key)?,
            decode(EnvelopeKind::HistoryStream, &value)?,
        )
    })
}

fn read_sent_cursors(kv: &dyn Kv) -> io::Result<BTreeMap<u32, SentCursor>> {
    let (mut from, to) = keys::sent_cursor_range();
    let mut sent = BTreeMap::new();
    loop {
        let page = kv.range(&from, &to, STREAMS_PER_READ)?;
        let Some((last, _)) = page.last() else {
            return Ok(sent);
        };
        from = [&last[..], &[0]].concat();
        for (key, value) in page {
            sent.insert(keys::ordinal_in_key(&key)?, SentCursor::decode(&value)?);
        }
    }
}

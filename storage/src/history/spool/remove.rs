//! Removes events that are exported or too old.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::change::{LocatedEvent, SpoolBatch};
use super::keys::{self, EventLocation};
use super::open::{Spool, WriteState, is_stream_empty, remove_stream};
use crate::codec::{EnvelopeKind, decode};
use crate::history::event::{Event, StreamId};
use crate::parts;

/// Number of events that are removed under one lock. Appends can run between two such chunks.
const CHUNK_EVENTS: usize = 256;

/// Maximum total size of the events in a chunk. The last event may take the chunk over this limit.
const CHUNK_BYTES: usize = 1024 * 1024;

/// The result of a removal step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemovalResult {
    /// Number of removed events.
    pub events: u64,
    /// Whether another step would remove more.
    pub more: bool,
}

/// An event that is about to be removed.
#[derive(Debug)]
pub(super) struct RemovalCandidate {
    pub(super) location: EventLocation,
    pub(super) event: Event,
    /// Stored size.
    pub(super) bytes: usize,
}

/// Whether to select an examined event for removal, skip it, or end the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RemovalChoice {
    Take,
    Leave,
    Stop,
}

impl Spool {
    /// Removes the events of a stream up to `upto`, because they are stored elsewhere. The work of one call is
    /// bounded. A stream other than the current one is removed when it becomes empty.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn trim(&self, stream: StreamId, upto: u64) -> io::Result<RemovalResult> {
        let mut removed = RemovalResult::default();
        let Some(ordinal) = self.ordinal_of(stream)? else {
            return Ok(removed);
        };
        let from = EventLocation { ordinal, seq: 0 };
        let upto = EventLocation {
            ordinal,
            seq: upto.min(self.last_readable_seq(ordinal)),
        };
        for _ in 0..self.chunks_per_step() {
            let mut writer = self.writer.lock();
            let candidates =
                self.select_oldest(from, upto, self.events_per_chunk(), |_| RemovalChoice::Take)?;
            removed.more = !candidates.is_empty();
            if !removed.more {
                self.remove_stream_if_empty(&mut writer, ordinal)?;
                break;
            }
            removed.events += candidates.len() as u64;
            self.remove(&mut writer, &candidates)?;
        }
        Ok(removed)
    }

    /// Removes events with a wall time before `before_ms`, regardless of their sequence numbers. The work of one call
    /// is bounded.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn expire(&self, before_ms: u64) -> io::Result<RemovalResult> {
        let mut removed = RemovalResult::default();
        let (from, to) = keys::time_range_before(before_ms);
        for _ in 0..self.chunks_per_step() {
            let mut writer = self.writer.lock();
            let page = self.kv.range(&from, &to, self.events_per_chunk())?;
            removed.more = !page.is_empty();
            if !removed.more {
                break;
            }
            let mut candidates = Vec::new();
            for (key, _) in page {
                let (_, location) = keys::decode_time_key(&key)?;
                candidates.push(
                    self.load_candidate(location)?
                        .ok_or_else(dangling_index_error)?,
                );
            }
            removed.events += candidates.len() as u64;
            self.remove(&mut writer, &candidates)?;
        }
        Ok(removed)
    }

    /// Returns the number of events of one chunk.
    pub(super) fn events_per_chunk(&self) -> usize {
        CHUNK_EVENTS.min(self.limits.step_events).max(1)
    }

    /// Returns the number of chunks of one step.
    pub(super) fn chunks_per_step(&self) -> usize {
        self.limits
            .step_events
            .div_ceil(self.events_per_chunk())
            .max(1)
    }

    /// Reads the event at `location`, with the details that are needed to remove it.
    pub(super) fn load_candidate(
        &self,
        location: EventLocation,
    ) -> io::Result<Option<RemovalCandidate>> {
        let found = self.event_with_size(location)?;
        Ok(found.map(|(event, bytes)| RemovalCandidate {
            location,
            event,
            bytes,
        }))
    }

    /// Returns the oldest events in `from..=upto` that `choose` selects: at most `limit`, or fewer if they are large.
    ///
    /// The caller must hold the writer lock from this call until it has removed them.
    pub(super) fn select_oldest(
        &self,
        from: EventLocation,
        upto: EventLocation,
        limit: usize,
        mut choose: impl FnMut(&RemovalCandidate) -> RemovalChoice,
    ) -> io::Result<Vec<RemovalCandidate>> {
        let mut candidates = Vec::new();
        let mut selected_bytes = 0;
        let to = EventLocation {
            seq: upto.seq.saturating_add(1),
            ..upto
        };
        parts::walk(
            &*self.kv,
            &keys::event_key(from),
            &keys::event_key(to),
            |key, value| {
                let candidate = RemovalCandidate {
                    location: keys::event_location(key)?,
                    event: decode(EnvelopeKind::SpooledEvent, &value)?,
                    bytes: value.len(),
                };
                match choose(&candidate) {
                    RemovalChoice::Take => {
                        selected_bytes += candidate.bytes;
                        candidates.push(candidate);
                    }
                    RemovalChoice::Leave => {}
                    RemovalChoice::Stop => return Ok(false),
                }
                Ok(candidates.len() < limit && selected_bytes < CHUNK_BYTES)
            },
        )?;
        Ok(candidates)
    }

    /// Removes events, and earlier streams that become empty.
    pub(super) fn remove(
        &self,
        writer: &mut WriteState,
        candidates: &[RemovalCandidate],
    ) -> io::Result<()> {
        writer.removals += 1;
        let mut streams = BTreeMap::new();
        let mut batch = SpoolBatch::new(self, writer);
        for candidate in candidates {
            let ordinal = candidate.location.ordinal;
            let stream = match streams.get(&ordinal) {
                Some(stream) => *stream,
                None => {
                    let stream = self.stream(ordinal)?.ok_or_else(dangling_index_error)?.id;
                    streams.insert(ordinal, stream);
                    stream
                }
            };
            let document_bytes = match candidate.event.document {
                Some(hash) => batch.freed_bytes(hash)?,
                None => None,
            };
            if batch.would_overflow(SpoolBatch::ops_needed(candidate.bytes, document_bytes)) {
                self.commit_removal(&mut batch, writer)?;
            }
            batch.remove(&LocatedEvent {
                location: candidate.location,
                stream,
                event: &candidate.event,
                bytes: candidate.bytes,
            })?;
        }
        self.commit_removal(&mut batch, writer)?;
        let ordinals: BTreeSet<u32> = streams.into_keys().collect();
        for ordinal in ordinals {
            self.remove_stream_if_empty(writer, ordinal)?;
        }
        Ok(())
    }

    fn commit_removal(
        &self,
        batch: &mut SpoolBatch<'_>,
        writer: &mut WriteState,
    ) -> io::Result<()> {
        let _exclusive = self.removal_lock.write();
        batch.commit(writer)
    }

    fn remove_stream_if_empty(&self, writer: &mut WriteState, ordinal: u32) -> io::Result<()> {
        if ordinal == self.current_ordinal || !is_stream_empty(&*self.kv, ordinal)? {
            return Ok(());
        }
        if let Some(stream) = self.stream(ordinal)? {
            let mut ops = Vec::new();
            remove_stream(&*self.kv, &mut ops, ordinal, stream.id)?;
            self.kv.batch(ops)?;
        }
        writer.sent.remove(&ordinal);
        Ok(())
    }
}

fn dangling_index_error() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "an index of the history spool refers to a missing event or stream",
    )
}

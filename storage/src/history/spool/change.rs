//! Collects changes of a spool into batches.
//!
//! An event is added and removed together with its index entries. The same batch updates the totals of the spool and
//! the reference count of the event's *document*, a body that several events can share.

use std::collections::BTreeMap;
use std::io;

use ampora_raft::ids::BodyHash;

use super::keys::{self, DocumentRefs, EventLocation, Totals};
use super::open::{Spool, WriteState};
use crate::history::event::{Document, Event, StreamId};
use crate::history::query::Position;
use crate::kv::Op;
use crate::parts;

/// Size of an event in addition to its text: keys, envelopes and index entries.
const EVENT_OVERHEAD_BYTES: u64 = 160;

/// Size of a document in addition to its text.
const DOCUMENT_OVERHEAD_BYTES: u64 = 90;

/// An event and its location.
#[derive(Debug)]
pub(super) struct LocatedEvent<'a> {
    pub(super) location: EventLocation,
    pub(super) stream: StreamId,
    pub(super) event: &'a Event,
    /// Stored size.
    pub(super) bytes: usize,
}

/// A batch that is being assembled.
#[derive(Debug)]
pub(super) struct SpoolBatch<'a> {
    spool: &'a Spool,
    ops: Vec<Op>,
    changed_refs: BTreeMap<BodyHash, DocumentRefs>,
    /// The reference count that was read last, if it is not in `changed_refs`.
    last_read: Option<(BodyHash, DocumentRefs)>,
    totals: Totals,
}

impl<'a> SpoolBatch<'a> {
    pub(super) fn new(spool: &'a Spool, writer: &WriteState) -> Self {
        Self {
            spool,
            ops: Vec::new(),
            changed_refs: BTreeMap::new(),
            last_read: None,
            totals: writer.totals,
        }
    }

    /// Returns the number of changes, including the reference counts that [`SpoolBatch::commit`] adds.
    pub(super) fn len(&self) -> usize {
        self.ops.len() + self.changed_refs.len()
    }

    /// Returns whether adding `ops` more changes would exceed the batch limit. Always false for an empty batch.
    pub(super) fn would_overflow(&self, ops: usize) -> bool {
        self.len() > 0 && self.len() + ops > self.spool.limits.batch_ops
    }

    fn refs(&mut self, hash: BodyHash) -> io::Result<DocumentRefs> {
        if let Some(ref_count) = self.changed_refs.get(&hash) {
            return Ok(*ref_count);
        }
        if let Some((read_hash, ref_count)) = self.last_read
            && read_hash == hash
        {
            return Ok(ref_count);
        }
        let value = self.spool.kv.get(&keys::ref_count_key(hash))?;
        let ref_count = value.map_or(Ok(DocumentRefs::default()), |value| {
            DocumentRefs::decode(&value)
        })?;
        self.last_read = Some((hash, ref_count));
        Ok(ref_count)
    }

    fn set_refs(&mut self, hash: BodyHash, ref_count: DocumentRefs) {
        self.last_read = None;
        self.changed_refs.insert(hash, ref_count);
    }

    /// Returns the maximum number of changes needed to add or remove an event: its parts, two index entries, a
    /// reference count, and the parts of its document if that is added or removed too.
    pub(super) fn ops_needed(event_bytes: usize, document_bytes: Option<usize>) -> usize {
        parts::count(event_bytes) + 3 + document_bytes.map_or(0, parts::count)
    }

    /// Returns whether a document is stored.
    pub(super) fn has_document(&mut self, hash: BodyHash) -> io::Result<bool> {
        Ok(self.refs(hash)?.bytes.is_some())
    }

    /// Returns the size of a document if removing one event would free it, because no other event refers to it.
    pub(super) fn freed_bytes(&mut self, hash: BodyHash) -> io::Result<Option<usize>> {
        let ref_count = self.refs(hash)?;
        let bytes = ref_count.bytes.filter(|_| ref_count.events == 1);
        Ok(bytes.and_then(|bytes| usize::try_from(bytes).ok()))
    }

    /// Adds an event, encoded as `encoded`, and its document unless that is already stored.
    pub(super) fn add(
        &mut self,
        located: &LocatedEvent<'_>,
        encoded: &[u8],
        document: Option<&Document>,
    ) -> io::Result<()> {
        let event = located.event;
        parts::put_new(&mut self.ops, &keys::event_key(located.location), encoded)?;
        let value = keys::encode_agent_value(located.location.ordinal, event.fence);
        self.ops.push(Op::Put(agent_key(located), value));
        let time_key = keys::time_index_key(event.at_ms, located.location);
        self.ops.push(Op::Put(time_key, Vec::new()));
        self.totals.events += 1;
        self.totals.bytes += EVENT_OVERHEAD_BYTES + located.bytes as u64;
        let Some(hash) = event.document else {
            return Ok(());
        };
        let mut ref_count = self.refs(hash)?;
        ref_count.events += 1;
        if let (None, Some(document)) = (ref_count.bytes, document) {
            let text = document.body.as_bytes();
            let bytes = u32::try_from(text.len()).map_err(io::Error::other)?;
            parts::put_new(&mut self.ops, &keys::document_key(hash), text)?;
            ref_count.bytes = Some(bytes);
            self.totals.bytes += DOCUMENT_OVERHEAD_BYTES + u64::from(bytes);
        }
        self.set_refs(hash, ref_count);
        Ok(())
    }

    /// Removes an event, and its document if no other event refers to it.
    pub(super) fn remove(&mut self, located: &LocatedEvent<'_>) -> io::Result<()> {
        let event = located.event;
        let key = keys::event_key(located.location);
        for part in 0..parts::count(located.bytes) {
            self.ops.push(Op::Remove(parts::part_key(&key, part)?));
        }
        self.ops.push(Op::Remove(agent_key(located)));
        let time_key = keys::time_index_key(event.at_ms, located.location);
        self.ops.push(Op::Remove(time_key));
        self.totals.events = self.totals.events.saturating_sub(1);
        self.subtract_bytes(EVENT_OVERHEAD_BYTES + located.bytes as u64);
        let Some(hash) = event.document else {
            return Ok(());
        };
        let mut ref_count = self.refs(hash)?;
        ref_count.events = ref_count.events.saturating_sub(1);
        if let (0, Some(bytes)) = (ref_count.events, ref_count.bytes) {
            parts::remove(&*self.spool.kv, &mut self.ops, &keys::document_key(hash))?;
            self.subtract_bytes(DOCUMENT_OVERHEAD_BYTES + u64::from(bytes));
        }
        self.set_refs(hash, ref_count);
        Ok(())
    }

    fn subtract_bytes(&mut self, bytes: u64) {
        self.totals.bytes = self.totals.bytes.saturating_sub(bytes);
    }

    /// Writes the batch and starts the next one.
    pub(super) fn commit(&mut self, writer: &mut WriteState) -> io::Result<()> {
        if self.ops.is_empty() {
            return Ok(());
        }
        let mut ops = std::mem::take(&mut self.ops);
        for (hash, ref_count) in std::mem::take(&mut self.changed_refs) {
            let key = keys::ref_count_key(hash);
            ops.push(match ref_count.events {
                0 => Op::Remove(key),
                _ => Op::Put(key, ref_count.encode()),
            });
        }
        ops.push(Op::Put(keys::TOTALS.to_vec(), self.totals.encode()));
        self.spool.kv.batch(ops)?;
        writer.totals = self.totals;
        Ok(())
    }
}

fn agent_key(located: &LocatedEvent<'_>) -> Vec<u8> {
    let position = Position {
        at_ms: located.event.at_ms,
        stream: located.stream,
        seq: located.location.seq,
    };
    keys::agent_index_key(located.event.agent, located.event.kind, position)
}

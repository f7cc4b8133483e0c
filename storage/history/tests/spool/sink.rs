//! A transactional in-memory sink that can fail before or after it has stored a batch.

use std::collections::{BTreeMap, BTreeSet};

use ampora_ids::{BodyHash, InstanceUid};
use ampora_storage_history::event::{Event, EventKind, StreamId};
use ampora_storage_history::export::{Batch, Cursors, Sink, SinkError};
use ampora_storage_history::spool::Stream;
use futures_util::future::{BoxFuture, FutureExt, ready};
use parking_lot::Mutex;

/// The moment at which a request fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailurePoint {
    /// The request fails before it takes effect.
    Before,
    /// The request takes effect, but its response is lost.
    After,
}

/// The stream and sequence number of an event.
pub(crate) type EventKey = (StreamId, u64);

/// The newest event of each agent and kind.
pub(crate) type LatestState = BTreeMap<(InstanceUid, EventKind), (EventKey, Event)>;

#[derive(Debug, Default)]
pub(crate) struct Tables {
    /// Events in the order of arrival. Duplicates are possible, so that tests can detect them.
    pub(crate) events: Vec<(StreamId, u64, Event)>,
    pub(crate) latest: LatestState,
    pub(crate) documents: BTreeSet<BodyHash>,
    pub(crate) cursors: BTreeMap<StreamId, Cursors>,
    /// Number of requests for cursors.
    pub(crate) cursor_requests: usize,
    /// The number of requests that still succeed, and the point at which every later request fails.
    pub(crate) fault: Option<(u8, FailurePoint)>,
}

/// An in-memory model of the history database.
#[derive(Debug, Default)]
pub(crate) struct ModelSink {
    pub(crate) tables: Mutex<Tables>,
}

/// Stores `event` as the latest of its agent and kind, unless the stored event has a higher `(fence, at_ms)`.
pub(crate) fn keep_newer(latest: &mut LatestState, event_key: EventKey, event: &Event) {
    let key = (event.agent, event.kind);
    let stored = latest.get(&key);
    if stored.is_none_or(|(_, stored)| (stored.fence, stored.at) <= (event.fence, event.at)) {
        latest.insert(key, (event_key, event.clone()));
    }
}

impl Tables {
    pub(crate) fn cursors(&self, stream: StreamId) -> Cursors {
        self.cursors.get(&stream).copied().unwrap_or_default()
    }

    /// Runs `work` as one request, and injects the failure in `self.fault` if it is due.
    fn with_fault<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> Result<T, SinkError> {
        let fault = match &mut self.fault {
            Some((0, fault)) => Some(*fault),
            Some((left, _)) => {
                *left -= 1;
                None
            }
            None => None,
        };
        match fault {
            None => Ok(work(self)),
            Some(FailurePoint::Before) => Err("the sink is unavailable".into()),
            Some(FailurePoint::After) => {
                work(self);
                Err("the response was lost".into())
            }
        }
    }

    fn write_events(&mut self, batch: Batch<'_>) -> u64 {
        let mut cursors = self.cursors(batch.stream.id);
        let seqs = batch.events.iter().map(|item| item.seq);
        assert!(seqs.clone().is_sorted_by(|a, b| a < b), "events are out of order");
        assert!(seqs.clone().all(|seq| seq > batch.from && seq <= batch.upto));
        if cursors.events < batch.from {
            return cursors.events;
        }
        let hashes: BTreeSet<BodyHash> = batch.documents.iter().map(|item| item.hash).collect();
        assert_eq!(hashes.len(), batch.documents.len(), "a document is repeated");
        self.documents.extend(hashes);
        for item in batch.events.iter().filter(|item| item.seq > cursors.events) {
            let document_hash = item.event.document;
            assert!(
                document_hash.is_none_or(|hash| self.documents.contains(&hash)),
                "{} arrives without its document",
                item.seq
            );
            let row = (batch.stream.id, item.seq, item.event.clone());
            self.events.push(row);
        }
        cursors.events = cursors.events.max(batch.upto);
        self.cursors.insert(batch.stream.id, cursors);
        cursors.events
    }

    fn write_latest(&mut self, batch: Batch<'_>) -> u64 {
        let mut cursors = self.cursors(batch.stream.id);
        let seqs = batch.events.iter().map(|item| item.seq);
        assert!(seqs.clone().is_sorted_by(|a, b| a < b), "events are out of order");
        assert!(seqs.clone().all(|seq| seq > batch.from && seq <= batch.upto));
        assert!(batch.upto <= cursors.events, "the latest state must not be ahead of the events");
        if cursors.latest < batch.from {
            return cursors.latest;
        }
        for item in batch.events.iter().filter(|item| item.seq > cursors.latest) {
            keep_newer(&mut self.latest, (batch.stream.id, item.seq), &item.event);
        }
        cursors.latest = cursors.latest.max(batch.upto);
        self.cursors.insert(batch.stream.id, cursors);
        cursors.latest
    }
}

impl Sink for ModelSink {
    fn cursors(&self, stream: Stream) -> BoxFuture<'_, Result<Cursors, SinkError>> {
        let result = self.tables.lock().with_fault(|tables| {
            tables.cursor_requests += 1;
            tables.cursors(stream.id)
        });
        ready(result).boxed()
    }

    fn write_events<'a>(&'a self, batch: Batch<'a>) -> BoxFuture<'a, Result<u64, SinkError>> {
        let result = self.tables.lock().with_fault(|tables| tables.write_events(batch));
        ready(result).boxed()
    }

    fn write_latest<'a>(&'a self, batch: Batch<'a>) -> BoxFuture<'a, Result<u64, SinkError>> {
        let result = self.tables.lock().with_fault(|tables| tables.write_latest(batch));
        ready(result).boxed()
    }
}

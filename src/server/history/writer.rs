//! The thread that appends queued events to the spool (the node's history files). Events are written in batches that
//! share one flush.
//!
//! The writer stops once the queue is closed and drained. If the spool fails, the affected events are
//! counted as dropped and the writer continues.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::history::{self as history_metrics, DropReason};
use ampora_base::observability::names;
use ampora_base::tasks::{TaskName, isolate};
use ampora_ids::BodyHash;
use ampora_storage_history::event::{Document, Event};
use ampora_time::{BootTime, Clock, WallTime};
use tokio::sync::watch;

use super::documents::Documents;
use super::event;
use super::queue::{HistoryQueue, PendingEvent};
use super::startups::Startups;

/// The maximum number of events per flush. After the first event, the writer waits up to [`BATCH_WAIT`] for more.
const BATCH_EVENTS_MAX: usize = 1_000;
const BATCH_WAIT: Duration = Duration::from_millis(100);

/// A batch is appended as soon as it reaches this size, so that a full spool is trimmed before it grows much further.
const BATCH_BYTES: usize = 1024 * 1024;

/// The interval between periodic trims. A full spool is also trimmed after each append.
const TRIM_PERIOD_MS: u64 = 2_000;

/// The maximum number of trim steps before the writer returns to new events.
const TRIM_STEPS_MAX: u32 = 64;

/// The number of trim steps after which the writer returns to a long queue. A step may copy a whole
/// segment, so a long trim would let the queue overflow. A few steps per append still free more than the append adds.
const TRIM_STEPS_WHEN_BUSY: u32 = 4;

/// The storage to which the writer appends events. Outside of tests, this is the spool.
pub trait EventSink: Send + Sync + 'static {
    /// Appends events in order, with the documents that they refer to.
    ///
    /// # Errors
    /// Fails on an I/O error. The next successful flush tells how many events were kept.
    fn append(&self, events: &[Event], documents: &[Document]) -> io::Result<()>;

    /// Makes all appended events durable and returns the number of the last one. Numbers are
    /// consecutive from 1.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn flush(&self) -> io::Result<u64>;

    /// Whether the sink exceeds its size limit.
    fn is_full(&self) -> bool;

    /// Removes some events that have expired or exceed the size limit, and notes those that are lost. Returns whether another
    /// step may remove more.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn trim(&self) -> io::Result<bool>;

    /// Returns the approximate size on disk.
    fn bytes(&self) -> u64;

    /// Whether events stay in this storage, rather than being exported to Postgres.
    fn is_final_storage(&self) -> bool;
}

/// Watches the number of the last event that this process has made durable.
#[derive(Clone, Debug)]
pub struct FlushWatch(watch::Receiver<u64>);

impl FlushWatch {
    /// Returns the number of the last durable event, or 0 if there is none yet.
    pub fn number(&self) -> u64 {
        *self.0.borrow()
    }

    /// Waits for newly flushed events. Returns `false` if the writer has stopped.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }
}

/// Starts the writer thread.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn start(queue: HistoryQueue, sink: Arc<dyn EventSink>, clock: Arc<dyn Clock>) -> io::Result<FlushWatch> {
    let (writer, flushed) = HistoryWriter::new(queue, sink, clock);
    std::thread::Builder::new().name("history".to_owned()).spawn(move || {
        let _guard = writer.queue.writer_guard();
        writer.run();
    })?;
    Ok(flushed)
}

struct HistoryWriter {
    queue: HistoryQueue,
    sink: Arc<dyn EventSink>,
    clock: Arc<dyn Clock>,
    flushed: watch::Sender<u64>,
    documents: Documents,
    startups: Startups,
    /// Boot time of the next trim.
    next_trim_at: BootTime,
    /// The number of events passed to the spool since the last flush.
    unflushed_events: u64,
    /// The time of the oldest of those events.
    unflushed_since: WallTime,
    /// The cause of the last failure.
    failure_cause: DropReason,
    /// Whether an append has succeeded since the last flush.
    has_appended: bool,
    /// Whether the current failure has been logged.
    is_failure_logged: bool,
}

impl HistoryWriter {
    fn new(queue: HistoryQueue, sink: Arc<dyn EventSink>, clock: Arc<dyn Clock>) -> (Self, FlushWatch) {
        let (flushed, receiver) = watch::channel(0);
        let writer = Self {
            queue,
            sink,
            next_trim_at: clock.boot_time() + TRIM_PERIOD_MS,
            clock,
            flushed,
            documents: Documents::default(),
            startups: Startups::default(),
            unflushed_events: 0,
            unflushed_since: WallTime::MAX,
            failure_cause: DropReason::SpoolFailed,
            has_appended: false,
            is_failure_logged: false,
        };
        (writer, FlushWatch(receiver))
    }

    fn run(mut self) {
        self.trim();
        while self.queue.wait(Duration::from_millis(TRIM_PERIOD_MS)) {
            self.queue.wait_for_len(BATCH_EVENTS_MAX, BATCH_WAIT);
            let events = self.startups.merge(self.queue.take(BATCH_EVENTS_MAX), self.clock.boot_time());
            if !events.is_empty() {
                self.write(&events);
            }
            let now = self.clock.boot_time();
            if now >= self.next_trim_at {
                self.next_trim_at = now + TRIM_PERIOD_MS;
                self.trim();
            }
        }
        let waiting = self.startups.finish();
        self.write(&waiting);
    }

    /// Appends and flushes events.
    fn write(&mut self, events: &[PendingEvent]) {
        let mut batch = AppendBatch::default();
        for pending in events {
            // This parses what an agent has reported, which must not be able to stop the node.
            if isolate(TaskName::HistoryWriter, || batch.add(pending, &mut self.documents)).is_none() {
                self.documents = Documents::default();
                self.queue.gaps().lose(DropReason::Damaged, 1, pending.at..=pending.at);
            }
            if batch.bytes >= BATCH_BYTES {
                self.append(&std::mem::take(&mut batch));
            }
        }
        if !batch.events.is_empty() {
            self.append(&batch);
        }
    }

    fn append(&mut self, batch: &AppendBatch) {
        self.unflushed_events += batch.events.len() as u64;
        self.unflushed_since = batch.events.iter().map(|event| event.at).fold(self.unflushed_since, WallTime::min);
        match self.sink.append(&batch.events, &batch.documents) {
            Ok(()) => self.has_appended = true,
            Err(error) => self.note_failure(&error),
        }
        match self.sink.flush() {
            Ok(number) => self.record_flush(number),
            // The next successful flush counts these events as written or dropped.
            Err(error) => self.note_failure(&error),
        }
        if self.sink.is_full() {
            self.trim();
        }
    }

    /// Records that all events up to `number` are durable. Events that the spool failed to store count as dropped.
    fn record_flush(&mut self, number: u64) {
        let written = number.saturating_sub(*self.flushed.borrow());
        let dropped = self.unflushed_events.saturating_sub(written);
        self.unflushed_events = 0;
        if self.sink.is_final_storage() {
            history_metrics::count_written(written);
        }
        let since = std::mem::replace(&mut self.unflushed_since, WallTime::MAX);
        self.queue.gaps().lose(self.failure_cause, dropped, since..=WallTime::MAX);
        if std::mem::take(&mut self.has_appended) && dropped == 0 && std::mem::take(&mut self.is_failure_logged) {
            tracing::info!("history is written again");
        }
        if written > 0 {
            self.flushed.send_replace(number);
        }
    }

    fn trim(&mut self) {
        for step in 1..=TRIM_STEPS_MAX {
            match self.sink.trim() {
                Ok(true) if step < TRIM_STEPS_WHEN_BUSY || !self.queue.is_behind() => {}
                Ok(_) => break,
                Err(error) => {
                    self.note_failure(&error);
                    break;
                }
            }
        }
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        metrics::gauge!(names::HISTORY_SPOOL_BYTES).set(self.sink.bytes() as f64);
    }

    fn note_failure(&mut self, error: &io::Error) {
        self.failure_cause =
            if error.kind() == io::ErrorKind::StorageFull { DropReason::DiskFull } else { DropReason::SpoolFailed };
        if !std::mem::replace(&mut self.is_failure_logged, true) {
            tracing::warn!(%error, "history cannot be written: events are dropped and counted until it can");
        }
    }
}

/// The events and documents of one append.
#[derive(Default)]
struct AppendBatch {
    events: Vec<Event>,
    documents: Vec<Document>,
    document_hashes: BTreeSet<BodyHash>,
    bytes: usize,
}

impl AppendBatch {
    fn add(&mut self, pending: &PendingEvent, documents: &mut Documents) {
        let (event, document) = event::to_stored(pending, documents, &self.document_hashes);
        self.bytes += event.body.len();
        self.events.push(event);
        if let Some(document) = document
            && self.document_hashes.insert(document.hash)
        {
            self.bytes += document.body.len();
            self.documents.push(document);
        }
    }
}

#[cfg(test)]
mod tests;

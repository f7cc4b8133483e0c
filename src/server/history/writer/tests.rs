//! Tests of ordering, spool failures and shutdown.

use std::sync::atomic::{AtomicBool, Ordering};

use ampora_base::clock::SystemClock;
use ampora_base::net::limits::QuotaKey;
use ampora_fleet::records::Transport;
use ampora_ids::{Fence, InstanceUid};
use ampora_time::WallTime;
use bytes::Bytes;
use metrics_exporter_prometheus::PrometheusBuilder;
use parking_lot::Mutex;
use prost::Message;

use super::*;
use crate::documents::ReportedConfig;
use crate::event::AgentEvent;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A spool in memory.
#[derive(Default)]
struct MemorySink {
    appended: Mutex<Vec<Event>>,
    documents: Mutex<Vec<Document>>,
    /// The number of appended events at each flush.
    flushes: Mutex<Vec<usize>>,
    /// Makes all appends fail while it is set.
    is_disk_full: AtomicBool,
    /// The number of events after which appends fail.
    fails_after: Option<usize>,
    /// Flushes wait until this is unlocked.
    flush_lock: Mutex<()>,
    /// The size limit in events.
    capacity: Option<usize>,
    /// The current and the peak number of stored events.
    stored_counts: Mutex<(usize, usize)>,
    /// Makes every trim step report that there is more to do.
    is_trim_endless: bool,
    trim_steps: Mutex<u32>,
}

impl EventSink for MemorySink {
    fn append(&self, events: &[Event], documents: &[Document]) -> io::Result<()> {
        if self.is_disk_full.load(Ordering::Relaxed) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        let remaining = self.fails_after.map(|fails_after| fails_after - self.appended.lock().len());
        let accepted = events.len().min(remaining.unwrap_or(usize::MAX));
        self.appended.lock().extend_from_slice(&events[..accepted]);
        self.documents.lock().extend_from_slice(documents);
        let mut stored_counts = self.stored_counts.lock();
        stored_counts.0 += accepted;
        stored_counts.1 = stored_counts.1.max(stored_counts.0);
        if accepted < events.len() {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        Ok(())
    }

    fn flush(&self) -> io::Result<u64> {
        drop(self.flush_lock.lock());
        let number = self.appended.lock().len();
        self.flushes.lock().push(number);
        Ok(number as u64)
    }

    fn is_full(&self) -> bool {
        self.capacity.is_some_and(|capacity| self.stored_counts.lock().0 > capacity)
    }

    fn trim(&self) -> io::Result<bool> {
        let mut stored_counts = self.stored_counts.lock();
        let excess = self.capacity.map_or(0, |capacity| stored_counts.0.saturating_sub(capacity));
        stored_counts.0 -= excess;
        *self.trim_steps.lock() += 1;
        Ok(self.is_trim_endless)
    }

    fn bytes(&self) -> u64 {
        0
    }

    fn is_final_storage(&self) -> bool {
        true
    }
}

fn pending(number: u64) -> PendingEvent {
    PendingEvent {
        at: WallTime::from_ms(number),
        agent: InstanceUid::from_u128(1),
        fence: Fence(1),
        event: AgentEvent::Connected { transport: Transport::Http },
    }
}

fn start_writer() -> (HistoryQueue, Arc<MemorySink>, FlushWatch) {
    let (queue, sink) = (HistoryQueue::new(), Arc::new(MemorySink::default()));
    let flush_watch = start(queue.clone(), sink.clone(), Arc::new(SystemClock)).unwrap();
    (queue, sink, flush_watch)
}

async fn wait_for_flush(flush_watch: &mut FlushWatch, number: u64) {
    let waited = tokio::time::timeout(TIMEOUT, async {
        while flush_watch.number() < number {
            assert!(flush_watch.changed().await);
        }
    });
    waited.await.unwrap();
}

#[tokio::test]
async fn full_spool_is_trimmed_before_the_next_append() {
    let (queue, sink) = (HistoryQueue::new(), Arc::new(MemorySink { capacity: Some(10), ..MemorySink::default() }));
    let mut flush_watch = start(queue.clone(), sink.clone(), Arc::new(SystemClock)).unwrap();
    let flush_guard = sink.flush_lock.lock();
    for number in 1..=5_000 {
        queue.push(QuotaKey::default(), pending(number));
    }
    drop(flush_guard);
    wait_for_flush(&mut flush_watch, 5_000).await;
    let peak = sink.stored_counts.lock().1;
    assert!(peak <= 10 + BATCH_EVENTS_MAX, "the spool held {peak} events");
}

#[tokio::test]
async fn events_are_written_in_order_and_share_flushes() {
    let (queue, sink, mut flush_watch) = start_writer();
    let flush_guard = sink.flush_lock.lock();
    for number in 1..=5_000 {
        queue.push(QuotaKey::default(), pending(number));
    }
    drop(flush_guard);
    wait_for_flush(&mut flush_watch, 5_000).await;
    let times: Vec<_> = sink.appended.lock().iter().map(|event| event.at.as_ms()).collect();
    assert_eq!(times, (1..=5_000).collect::<Vec<_>>());
    let flush_count = sink.flushes.lock().len();
    assert!(flush_count <= 6, "{flush_count} flushes");
}

#[tokio::test]
async fn writer_recovers_after_a_full_disk() {
    let (queue, sink, mut flush_watch) = start_writer();
    queue.push(QuotaKey::default(), pending(1));
    wait_for_flush(&mut flush_watch, 1).await;
    sink.is_disk_full.store(true, Ordering::Relaxed);
    queue.push(QuotaKey::default(), pending(2));
    let drained = tokio::time::timeout(TIMEOUT, async {
        while queue.event_count() > 0 {
            tokio::task::yield_now().await;
        }
    });
    drained.await.unwrap();
    queue.push(QuotaKey::default(), pending(3));
    sink.is_disk_full.store(false, Ordering::Relaxed);
    queue.push(QuotaKey::default(), pending(4));
    wait_for_flush(&mut flush_watch, 2).await;
    queue.close();
    tokio::time::timeout(TIMEOUT, queue.wait_for_writer()).await.unwrap();
    let times: Vec<_> = sink.appended.lock().iter().map(|event| event.at.as_ms()).collect();
    assert_eq!((times[0], *times.last().unwrap()), (1, 4));
}

#[tokio::test]
async fn queued_events_are_flushed_on_shutdown() {
    let (queue, sink, _flush_watch) = start_writer();
    for number in 1..=2_500 {
        queue.push(QuotaKey::default(), pending(number));
    }
    queue.close();
    tokio::time::timeout(TIMEOUT, queue.wait_for_writer()).await.unwrap();
    assert_eq!(sink.flushes.lock().last(), Some(&2_500));
}

#[test]
fn each_event_is_counted_as_written_or_as_dropped() {
    let sink = Arc::new(MemorySink { fails_after: Some(7), ..MemorySink::default() });
    let (mut writer, flush_watch) = HistoryWriter::new(HistoryQueue::new(), sink, Arc::new(SystemClock));
    let recorder = PrometheusBuilder::new().build_recorder();
    let metrics_handle = recorder.handle();
    metrics::with_local_recorder(&recorder, || {
        for first in [1, 6, 11] {
            let events: Vec<_> = (first..first + 5).map(pending).collect();
            writer.write(&events);
        }
    });
    // Of the 15 events, the sink accepted 7 and rejected 8.
    let rendered = metrics_handle.render();
    assert!(rendered.contains("ampora_history_written_total 7\n"), "{rendered}");
    let dropped = "ampora_history_dropped_total{reason=\"disk_full\"} 8\n";
    assert!(rendered.contains(dropped), "{rendered}");
    assert_eq!(flush_watch.number(), 7);
}

#[test]
fn a_long_trim_pauses_before_the_queue_overflows() {
    let sink = Arc::new(MemorySink { is_trim_endless: true, ..MemorySink::default() });
    let queue = HistoryQueue::new();
    let (mut writer, _flush_watch) = HistoryWriter::new(queue.clone(), sink.clone(), Arc::new(SystemClock));
    writer.trim();
    assert_eq!(*sink.trim_steps.lock(), TRIM_STEPS_MAX);
    while !queue.is_behind() {
        queue.push(QuotaKey::default(), pending(1));
    }
    writer.trim();
    assert_eq!(*sink.trim_steps.lock(), TRIM_STEPS_MAX + TRIM_STEPS_WHEN_BUSY);
}

#[test]
fn shared_document_is_appended_once() {
    let sink = Arc::new(MemorySink::default());
    let (mut writer, _flush_watch) = HistoryWriter::new(HistoryQueue::new(), sink.clone(), Arc::new(SystemClock));
    let body = ampora_proto::wire::EffectiveConfig::default().encode_to_vec().into();
    writer.write(&[(1, 1), (2, 2), (3, 1)].map(|(number, hash)| PendingEvent {
        event: AgentEvent::EffectiveConfig(Box::new(ReportedConfig {
            hash: BodyHash([hash; 32]),
            base_hash: None,
            body: Bytes::clone(&body).into(),
        })),
        ..pending(number)
    }));
    let references: Vec<_> = sink.appended.lock().iter().map(|event| event.document).collect();
    let [one, two] = [1, 2].map(|byte| BodyHash([byte; 32]));
    assert_eq!(references, [Some(one), Some(two), Some(one)]);
    let documents: Vec<_> = sink.documents.lock().iter().map(|document| document.hash).collect();
    assert_eq!(documents, [one, two]);
}

//! Tests the spool on a real directory, while one thread appends and shrinks, one exports, and one queries.

use std::ops::Range;
use std::sync::Arc;
use std::thread;

use ampora_ids::{Fence, NodeId};
use ampora_storage::disk::Disk;
use ampora_storage_history::event::{Event, EventKind, StreamId};
use ampora_storage_history::export::{ExportLimits, ExportStep, Exporter};
use ampora_storage_history::query::Query;
use ampora_storage_history::spool::{DiskDirectory, ShrinkPolicy, Spool, SpoolLimits};
use ampora_time::WallTime;
use futures_util::FutureExt;

use super::events;
use super::sink::ModelSink;

const BATCH_EVENTS: u64 = 20;
const BATCHES: u64 = 32;

/// The number of batches that are appended before the other threads start. They overflow the spool.
const EARLY_BATCHES: u64 = 8;

const SPOOL_BYTES: u64 = 24_000;

const LIMITS: SpoolLimits = SpoolLimits { segment_bytes: 6000, segments_max: 64, step_events: 50, expired_ms_max: 10 };

/// Returns the event with this number. Every fifth one has an agent of its own, so that collapsing rewrites segments.
fn event(seq: u64) -> Event {
    let agent = if seq.is_multiple_of(5) { seq } else { seq % 3 };
    Event {
        at: WallTime::from_ms(seq),
        agent: events::agent(agent.into()),
        fence: Fence(1),
        kind: EventKind::Health,
        body: format!("{seq:0100}").into(),
        document: Some(events::document(0).hash),
    }
}

/// Appends batches and shrinks the spool after each one. Returns the number of events that were counted as lost.
fn write(spool: &Spool, batches: Range<u64>, policy: ShrinkPolicy) -> u64 {
    let mut lost = 0;
    for before in batches.map(|batch| batch * BATCH_EVENTS) {
        let last = before + BATCH_EVENTS;
        let batch: Vec<Event> = (before + 1..=last).map(event).collect();
        let appended = spool.append(&batch, &events::documents_of(&batch));
        appended.unwrap();
        assert_eq!(spool.flush().unwrap(), last);
        // With so few steps, shrinking often continues after the next append.
        for _ in 0..4 {
            let shrunk = spool.shrink_to(SPOOL_BYTES, policy);
            let shrunk = shrunk.unwrap();
            assert_eq!(shrunk.damaged_events, 0);
            lost += shrunk.collapsed_events + shrunk.dropped_events;
        }
    }
    lost
}

fn export(exporter: &mut Exporter, spool: &Spool, sink: &ModelSink) -> ExportStep {
    let step = exporter.step(spool, sink).now_or_never();
    let step = step.unwrap();
    let step = step.unwrap();
    assert_eq!(step.lost_events, 0);
    step
}

/// Checks that a page has only flushed and unchanged events of the agent, newest first and without duplicates.
fn check_query(spool: &Spool) {
    let query = Query { agent: events::agent(0), since: None, until: None, kinds: Vec::new(), below: None, limit: 50 };
    let items = spool.query(&query).unwrap().items;
    assert!(items.is_sorted_by(|a, b| a.position > b.position));
    for item in items {
        let expected = event(item.position.seq);
        assert!(item.position.seq <= spool.flushed());
        assert_eq!(expected.agent, query.agent);
        assert_eq!(item.body.as_str(), &*expected.body);
    }
}

fn check_threads(policy: ShrinkPolicy) {
    let dir = tempfile::tempdir().unwrap();
    let directory = DiskDirectory::create(dir.path(), Disk::new(dir.path(), Some(0)));
    let directory = Arc::new(directory.unwrap());
    let spool = Spool::open(directory, NodeId(1), StreamId(1), LIMITS);
    let spool = &spool.unwrap();
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(ExportLimits { events: 8, lagging_steps_max: 2, ..ExportLimits::default() });
    let mut lost = write(spool, 0..EARLY_BATCHES, policy);
    assert!(lost > 0, "the spool should have overflowed");

    // The writer drops this even if it panics, so the other threads always end.
    let writing = Arc::new(());
    let watch = Arc::downgrade(&writing);
    let mut exported = 0;
    thread::scope(|scope| {
        let writer = scope.spawn(move || {
            let _writing = writing;
            write(spool, EARLY_BATCHES..BATCHES, policy)
        });
        scope.spawn(|| {
            while watch.strong_count() > 0 {
                check_query(spool);
                thread::yield_now();
            }
        });
        while watch.strong_count() > 0 {
            exported += export(&mut exporter, spool, &sink).exported_events;
            thread::yield_now();
        }
        lost += writer.join().unwrap();
    });
    let is_drained = (0..1000).any(|_| {
        exporter.make_latest_due();
        let step = export(&mut exporter, spool, &sink);
        exported += step.exported_events;
        !step.more
    });
    assert!(is_drained, "the export does not end");

    let tables = sink.tables.lock();
    assert!(tables.events.is_sorted_by(|a, b| a.1 < b.1));
    for (_, seq, stored) in &tables.events {
        assert_eq!(*stored, event(*seq));
    }
    assert_eq!(exported, tables.events.len() as u64);
    assert_eq!(exported + lost, BATCHES * BATCH_EVENTS);
    assert_eq!((spool.events(), spool.disk_bytes()), (0, 0));
}

#[test]
fn each_event_is_exported_or_counted_once_while_another_thread_collapses() {
    check_threads(ShrinkPolicy::Collapse);
}

#[test]
fn each_event_is_exported_or_counted_once_while_another_thread_drops() {
    check_threads(ShrinkPolicy::Oldest);
}

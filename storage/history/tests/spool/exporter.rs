//! Tests individual behaviors of the exporter, which copies events from the on-disk spool to a sink.

use std::sync::Arc;

use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_storage_history::event::{Event, EventKind, StreamId};
use ampora_storage_history::export::{Cursors, ExportLimits, ExportStep, Exporter, SinkError};
use ampora_storage_history::spool::{ShrinkPolicy, Spool, SpoolLimits};
use ampora_time::WallTime;
use futures_util::FutureExt;

use super::disk::CrashDisk;
use super::sink::{FailurePoint, ModelSink};

fn open(disk: &CrashDisk, stream_id: u128) -> Spool {
    let limits = SpoolLimits::default();
    Spool::open(Arc::new(disk.clone()), NodeId(1), StreamId(stream_id), limits).unwrap()
}

fn append_and_flush(spool: &Spool, count: u128) {
    let event = |agent| Event {
        at: WallTime::from_ms(1),
        agent: InstanceUid::from_u128(agent),
        fence: Fence(1),
        kind: EventKind::Health,
        body: Arc::from("{}"),
        document: None,
    };
    let events: Vec<Event> = (1..=count).map(event).collect();
    spool.append(&events, &[]).unwrap();
    spool.flush().unwrap();
}

fn limits(batch_events: usize, lagging_steps_max: u32) -> ExportLimits {
    ExportLimits { events: batch_events, lagging_steps_max, ..ExportLimits::default() }
}

fn step(exporter: &mut Exporter, spool: &Spool, sink: &ModelSink) -> Result<ExportStep, SinkError> {
    let step = exporter.step(spool, sink).now_or_never();
    step.unwrap()
}

/// Exports everything. Returns how many events the sink received and then lost permanently.
fn export_all(exporter: &mut Exporter, spool: &Spool, sink: &ModelSink) -> u64 {
    let mut lost = 0;
    loop {
        let progress = step(exporter, spool, sink).unwrap();
        lost += progress.lost_events;
        if !progress.more {
            return lost;
        }
    }
}

fn exported_seqs(sink: &ModelSink) -> Vec<u64> {
    let tables = sink.tables.lock();
    tables.events.iter().map(|(_, seq, _)| *seq).collect()
}

#[test]
fn cursors_are_cached_until_an_error_occurs() {
    let spool = open(&CrashDisk::default(), 1);
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(2, 9));
    append_and_flush(&spool, 5);
    for _ in 0..2 {
        assert_eq!(step(&mut exporter, &spool, &sink).unwrap().exported_events, 2);
    }
    assert_eq!(sink.tables.lock().cursor_requests, 1);
    sink.tables.lock().fault = Some((0, FailurePoint::After));
    assert_eq!(step(&mut exporter, &spool, &sink).unwrap_err().to_string(), "the response was lost");
    sink.tables.lock().fault = None;
    // the response was lost, but the event was stored
    assert_eq!(step(&mut exporter, &spool, &sink).unwrap().exported_events, 1);
    assert_eq!(sink.tables.lock().cursor_requests, 2);
    assert_eq!(exported_seqs(&sink), [1, 2, 3, 4, 5]);
}

#[test]
fn exported_events_are_reported_once_despite_failures() {
    let spool = open(&CrashDisk::default(), 1);
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(2, 1));
    append_and_flush(&spool, 9);
    let (mut reported, mut failures) = (0, 0);
    // each kind of request fails in turn: reading cursors, writing events, writing the latest state
    for round in 0..60_u8 {
        let fault = [FailurePoint::Before, FailurePoint::After][usize::from(round % 2)];
        sink.tables.lock().fault = (round < 40).then_some((round % 4, fault));
        match step(&mut exporter, &spool, &sink) {
            Ok(progress) => reported += progress.exported_events,
            Err(_) => failures += 1,
        }
    }
    assert_eq!((reported, exported_seqs(&sink).len()), (9, 9));
    assert!(failures > 4, "{failures}");
}

#[test]
fn batches_shrink_after_a_failure_and_grow_again() {
    let spool = open(&CrashDisk::default(), 1);
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(8, 99));
    append_and_flush(&spool, 40);
    for _ in 0..2 {
        // the cursors are returned, but the batch is rejected
        sink.tables.lock().fault = Some((1, FailurePoint::Before));
        assert_eq!(step(&mut exporter, &spool, &sink).unwrap_err().to_string(), "the sink is unavailable");
    }
    sink.tables.lock().fault = None;
    let sizes = [2, 4, 8, 8].map(|size| {
        let exported = step(&mut exporter, &spool, &sink).unwrap().exported_events;
        (exported, size)
    });
    assert!(sizes.iter().all(|(exported_count, size)| exported_count == size), "{sizes:?}");
}

#[test]
fn the_latest_state_is_written_every_few_steps_and_when_a_stream_ends() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1);
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(1, 4));
    append_and_flush(&spool, 6);
    let latest_cursor = |sink: &ModelSink, number| sink.tables.lock().cursors(StreamId(number)).latest;
    let seen = [0, 0, 0, 4, 4, 4].map(|expected| {
        step(&mut exporter, &spool, &sink).unwrap();
        (latest_cursor(&sink, 1), expected)
    });
    assert!(seen.iter().all(|(latest, expected)| latest == expected), "{seen:?}");
    assert_eq!(spool.events(), 2, "events below both cursors are trimmed");
    let spool = open(&disk, 2);
    while step(&mut exporter, &spool, &sink).unwrap().more {}
    assert_eq!(latest_cursor(&sink, 1), 6);
    assert_eq!(spool.streams(9), [spool.current()]);
}

#[test]
fn settle_writes_the_pending_latest_state_at_once() {
    let spool = open(&CrashDisk::default(), 1);
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(9, 99));
    append_and_flush(&spool, 3);
    let latest_cursor = || sink.tables.lock().cursors(StreamId(1)).latest;
    while step(&mut exporter, &spool, &sink).unwrap().more {}
    assert_eq!(latest_cursor(), 0);
    exporter.make_latest_due();
    while step(&mut exporter, &spool, &sink).unwrap().more {}
    assert_eq!((latest_cursor(), spool.events()), (3, 0));
    // `make_latest_due` takes effect only once, so the next event does not update the latest state immediately
    append_and_flush(&spool, 1);
    while step(&mut exporter, &spool, &sink).unwrap().more {}
    assert_eq!(latest_cursor(), 3);
}

/// If the sink is restored from an older copy, the exporter resends the events that the spool still has.
#[test]
fn a_restored_sink_receives_the_remaining_events_again() {
    let spool = open(&CrashDisk::default(), 1);
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(2, 99));
    append_and_flush(&spool, 6);
    for _ in 0..2 {
        step(&mut exporter, &spool, &sink).unwrap();
    }
    {
        let mut tables = sink.tables.lock();
        tables.events.truncate(1);
        let cursors = Cursors { events: 1, latest: 0 };
        tables.cursors.insert(StreamId(1), cursors);
    }
    let lost = export_all(&mut exporter, &spool, &sink);
    assert_eq!(exported_seqs(&sink), [1, 2, 3, 4, 5, 6]);
    assert_eq!(lost, 0, "the spool still had every event");
}

#[test]
fn events_missing_from_both_sink_and_spool_are_counted_as_lost() {
    let spool = open(&CrashDisk::default(), 1);
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(9, 1));
    append_and_flush(&spool, 6);
    while step(&mut exporter, &spool, &sink).unwrap().more {}
    assert_eq!(spool.events(), 0);
    let restore_sink = || {
        let mut tables = sink.tables.lock();
        tables.events.truncate(2);
        let cursors = Cursors { events: 2, latest: 2 };
        tables.cursors.insert(StreamId(1), cursors);
    };
    restore_sink();
    append_and_flush(&spool, 3);
    let lost = export_all(&mut exporter, &spool, &sink);
    assert_eq!((exported_seqs(&sink), lost), (vec![1, 2, 7, 8, 9], 4));

    restore_sink();
    append_and_flush(&spool, 1);
    let lost = export_all(&mut exporter, &spool, &sink);
    assert_eq!((exported_seqs(&sink), lost), (vec![1, 2, 10], 3), "events 3 to 6 were counted at the first restore");
}

#[test]
fn a_sink_that_is_ahead_of_the_spool_receives_no_event_twice() {
    let disk = CrashDisk::default();
    append_and_flush(&open(&disk, 1), 3);
    let spool = open(&disk, 2);
    append_and_flush(&spool, 2);
    let sink = ModelSink::default();
    let ahead = Cursors { events: 500, latest: 400 };
    sink.tables.lock().cursors.insert(StreamId(1), ahead);
    let mut exporter = Exporter::new(limits(2, 1));
    while step(&mut exporter, &spool, &sink).unwrap().more {}
    assert_eq!(exported_seqs(&sink), [1, 2]);
    let streams: Vec<StreamId> = {
        let tables = sink.tables.lock();
        tables.events.iter().map(|(stream, ..)| *stream).collect()
    };
    assert_eq!(streams, [StreamId(2); 2]);
    assert_eq!(spool.events(), 0);
}

/// The process crashes after the sink stored a batch but before the response arrived. The next process has to shrink
/// the spool before it can reach the sink.
#[test]
fn events_that_may_be_in_the_sink_are_not_counted_as_dropped() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1);
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(2, 99));
    append_and_flush(&spool, 6);
    step(&mut exporter, &spool, &sink).unwrap();
    sink.tables.lock().fault = Some((0, FailurePoint::After));
    assert_eq!(step(&mut exporter, &spool, &sink).unwrap_err().to_string(), "the response was lost");
    let disk = disk.after_crash(0);
    let spool = open(&disk, 2);
    let mut dropped = 0;
    loop {
        let shrunk = spool.shrink_to(0, ShrinkPolicy::Oldest).unwrap();
        dropped += shrunk.dropped_events;
        if !shrunk.more {
            break;
        }
    }
    assert_eq!(exported_seqs(&sink), [1, 2, 3, 4]);
    assert_eq!(dropped, 2);
}

#[test]
fn a_node_without_events_has_a_mark_once_the_sink_has_answered() {
    let mut exporter = Exporter::new(limits(9, 1));
    assert_eq!(exporter.mark(), None);
    export_all(&mut exporter, &open(&CrashDisk::default(), 1), &ModelSink::default());
    assert!(exporter.mark().is_some());
}

#[test]
fn the_mark_shows_a_loss_from_an_earlier_run_once() {
    let disk = CrashDisk::default();
    let sink = ModelSink::default();
    let mut exporter = Exporter::new(limits(9, 1));
    let spool = open(&disk, 1);
    append_and_flush(&spool, 5);
    export_all(&mut exporter, &spool, &sink);
    drop(spool);

    let mut mark = exporter.mark().unwrap();
    let mut restart = |stream_id, sink: &ModelSink| {
        let mut exporter = Exporter::new(limits(9, 1));
        exporter.resume_at(mark);
        let lost = export_all(&mut exporter, &open(&disk, stream_id), sink);
        mark = exporter.mark().unwrap();
        (lost, exporter.take_lost_since())
    };
    let empty_sink = ModelSink::default();
    assert_eq!(restart(2, &sink), (0, None));
    assert_eq!(restart(3, &empty_sink), (5, Some(WallTime::ZERO)));
    assert_eq!(restart(4, &empty_sink), (0, None));
}

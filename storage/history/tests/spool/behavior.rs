//! Tests individual behaviors of the spool, the on-disk queue of agent events that await export.

use std::io::ErrorKind;
use std::sync::Arc;

use ampora_ids::{BodyHash, Fence, InstanceUid, NodeId};
use ampora_storage_history::event::{DOCUMENT_BYTES_MAX, Document, EVENT_BYTES_MAX, Event, EventKind, StreamId};
use ampora_storage_history::query::{PAGE_MAX, Query};
use ampora_storage_history::spool::{ShrinkPolicy, Spool, SpoolLimits};
use ampora_time::WallTime;

use super::disk::CrashDisk;

fn open(disk: &CrashDisk, stream_id: u128) -> std::io::Result<Spool> {
    let limits = SpoolLimits::default();
    Spool::open(Arc::new(disk.clone()), NodeId(1), StreamId(stream_id), limits)
}

fn event(at_ms: u64, body_bytes: usize) -> Event {
    Event {
        at: WallTime::from_ms(at_ms),
        agent: InstanceUid::from_u128(1),
        fence: Fence(1),
        kind: EventKind::Health,
        body: Arc::from("b".repeat(body_bytes)),
        document: None,
    }
}

fn stored_seqs(spool: &Spool, stream: StreamId) -> Vec<u64> {
    let read = spool.read(stream, 0, 99, usize::MAX).unwrap();
    read.into_iter().map(|spooled| spooled.seq).collect()
}

#[test]
fn a_crash_ends_a_stream_and_no_number_is_reused() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1).unwrap();
    spool.append(&[event(1, 2)], &[]).unwrap();
    spool.flush().unwrap();
    spool.append(&[event(2, 2)], &[]).unwrap();
    assert_eq!(stored_seqs(&spool, StreamId(1)), [1], "only flushed events can be read");
    let disk = disk.after_crash(0);
    assert_eq!(open(&disk, 1).unwrap_err().kind(), ErrorKind::AlreadyExists, "a stream ID can only be used once");
    let spool = open(&disk, 2).unwrap();
    spool.append(&[event(3, 2)], &[]).unwrap();
    spool.flush().unwrap();
    assert_eq!(stored_seqs(&spool, StreamId(1)), [1]);
    let read = spool.read(StreamId(2), 0, 9, usize::MAX).unwrap();
    assert_eq!((read[0].seq, read[0].event.at), (1, WallTime::from_ms(3)));
    let streams: Vec<u128> = spool.streams(9).iter().map(|stream| stream.id.0).collect();
    assert_eq!(streams, [1, 2]);
}

/// A killed process may leave unflushed events. Opening the spool flushes them, so only durable events are exported.
#[test]
fn existing_events_are_durable_before_they_can_be_read() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1).unwrap();
    spool.append(&[event(1, 2)], &[]).unwrap();
    let spool = open(&disk, 2).unwrap();
    assert_eq!(stored_seqs(&spool, StreamId(1)), [1]);
    let spool = open(&disk.after_crash(0), 3).unwrap();
    assert_eq!(stored_seqs(&spool, StreamId(1)), [1]);
}

#[test]
fn a_document_is_stored_once_in_a_segment() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1).unwrap();
    let document = Document { hash: BodyHash([7; 32]), body: Arc::from("d".repeat(DOCUMENT_BYTES_MAX)) };
    let with_document = |at_ms| Event { document: Some(document.hash), ..event(at_ms, 2) };
    let documents = [document.clone()];
    spool.append(&[with_document(1), event(2, 2), with_document(3)], &documents).unwrap();
    let size_with_document = spool.bytes();
    assert!(size_with_document < 2 * DOCUMENT_BYTES_MAX as u64);
    spool.append(&[with_document(4)], &documents).unwrap();
    assert!(spool.bytes() < size_with_document + 1000, "only the event takes space");
    spool.append(&[event(5, 2)], &[Document { hash: BodyHash([8; 32]), ..document.clone() }]).unwrap();
    assert_eq!(spool.document(BodyHash([8; 32])).unwrap(), None, "no event refers to it");
    spool.flush().unwrap();
    let unlimited = spool.read_with_documents(StreamId(1), 0, 99, usize::MAX).unwrap();
    assert_eq!((unlimited.events.len(), unlimited.documents.len()), (5, 1));
    let limited = spool.read_with_documents(StreamId(1), 1, 99, 1000).unwrap();
    assert_eq!(limited.events.len(), 1, "the next event has a large document");
    spool.trim(StreamId(1), 3).unwrap();
    assert_eq!(spool.document(document.hash).unwrap(), Some(document.clone()));
    spool.trim(StreamId(1), 5).unwrap();
    assert_eq!(spool.document(document.hash).unwrap(), None);
    assert_eq!(spool.events(), 0);
}

#[test]
fn a_document_that_arrives_after_its_first_event_is_stored() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1).unwrap();
    let document = Document { hash: BodyHash([7; 32]), body: Arc::from("{}") };
    let with_document = Event { document: Some(document.hash), ..event(1, 2) };
    spool.append(std::slice::from_ref(&with_document), &[]).unwrap();
    assert_eq!(spool.document(document.hash).unwrap(), None);
    spool.append(&[with_document], std::slice::from_ref(&document)).unwrap();
    assert_eq!(spool.document(document.hash).unwrap(), Some(document.clone()));
    while spool.expire(WallTime::from_ms(9)).unwrap().more {}
    assert_eq!(spool.document(document.hash).unwrap(), None);
    assert_eq!(spool.bytes(), 0);
}

#[test]
fn a_batch_with_an_oversized_event_is_rejected_completely() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1).unwrap();
    let large = [event(1, 2), event(2, EVENT_BYTES_MAX + 1)];
    assert_eq!(spool.append(&large, &[]).unwrap_err().kind(), ErrorKind::InvalidInput);
    for bytes in [0, DOCUMENT_BYTES_MAX + 1] {
        let document = Document { hash: BodyHash([7; 32]), body: Arc::from("d".repeat(bytes)) };
        assert_eq!(spool.append(&[event(1, 2)], &[document]).unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    assert_eq!(spool.events(), 0);
    spool.append(&[event(1, EVENT_BYTES_MAX)], &[]).unwrap();
    assert_eq!(spool.events(), 1);
}

#[test]
fn the_largest_events_and_documents_survive_a_restart() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1).unwrap();
    let documents: Vec<Document> = (0..12)
        .map(|n| Document { hash: BodyHash([n; 32]), body: Arc::from("d".repeat(DOCUMENT_BYTES_MAX)) })
        .collect();
    let with_document = |document: &Document| Event { document: Some(document.hash), ..event(1, EVENT_BYTES_MAX) };
    let events: Vec<Event> = documents.iter().map(with_document).collect();
    spool.append(&events, &documents).unwrap();
    let spool = open(&disk, 2).unwrap();
    let page = spool.read_with_documents(StreamId(1), 0, 99, usize::MAX).unwrap();
    assert!(page.events.len() == 12 && page.documents == documents);
    while spool.expire(WallTime::from_ms(9)).unwrap().more {}
    assert_eq!(spool.bytes(), 0);
}

#[test]
fn a_page_is_limited_in_bytes_and_points_to_the_next_page() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1).unwrap();
    let events: Vec<Event> = (0..100).map(|n| event(n, EVENT_BYTES_MAX)).collect();
    spool.append(&events, &[]).unwrap();
    spool.flush().unwrap();
    let mut query = Query {
        agent: events[0].agent,
        since: None,
        until: None,
        kinds: Vec::new(),
        below: None,
        limit: u16::try_from(PAGE_MAX).unwrap(),
    };
    let mut pages = Vec::new();
    loop {
        let found = spool.query(&query).unwrap();
        pages.push(found.items.len());
        query.below = found.next;
        if found.next.is_none() {
            break;
        }
    }
    assert_eq!(pages, [64, 36]);
}

#[test]
fn shrinking_is_bounded_and_keeps_events_that_may_be_in_the_sink() {
    let disk = CrashDisk::default();
    let limits = SpoolLimits { segment_bytes: 10_000, ..SpoolLimits::default() };
    let spool = Spool::open(Arc::new(disk), NodeId(1), StreamId(1), limits).unwrap();
    let events: Vec<Event> = (0..100).map(|n| event(n, 1000)).collect();
    for batch in events.chunks(5) {
        spool.append(batch, &[]).unwrap();
    }
    spool.flush().unwrap();
    spool.confirm_sent(StreamId(1), 20).unwrap();
    spool.mark_sending(StreamId(1), 30).unwrap();
    let cap = spool.bytes();
    assert_eq!(spool.shrink_to(cap, ShrinkPolicy::Oldest).unwrap(), Default::default());
    let mut dropped = 0;
    let mut steps = 0;
    loop {
        let shrunk = spool.shrink_to(cap / 2, ShrinkPolicy::Oldest).unwrap();
        assert_eq!(shrunk.collapsed_events, 0);
        assert!(shrunk.dropped_events <= 10, "a step drops at most one segment");
        dropped += shrunk.dropped_events;
        steps += 1;
        if !shrunk.more {
            break;
        }
    }
    assert!(steps > 3);
    assert!(spool.bytes() <= cap / 2 - cap / 16);
    let remaining = stored_seqs(&spool, StreamId(1));
    assert_eq!(remaining[..10], (21..=30).collect::<Vec<_>>(), "these events may be in the sink");
    assert_eq!(remaining.len() as u64, 80 - dropped, "the 20 exported events are removed but not counted as dropped");
}

#[test]
fn collapsing_keeps_the_last_event_by_fence_then_time() {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1).unwrap();
    let event_with = |fence, at_ms| Event { fence: Fence(fence), ..event(at_ms, 1000) };
    let first = [event_with(2, 5), event_with(1, 9), event_with(2, 3)];
    spool.append(&first, &[]).unwrap();
    let spool = open(&disk, 2).unwrap();
    spool.append(&[event_with(2, 5), event_with(1, 99)], &[]).unwrap();
    spool.flush().unwrap();
    let mut collapsed = 0;
    loop {
        let shrunk = spool.shrink_to(2000, ShrinkPolicy::Collapse).unwrap();
        assert_eq!(shrunk.dropped_events, 0);
        collapsed += shrunk.collapsed_events;
        if !shrunk.more {
            break;
        }
    }
    assert_eq!(collapsed, 4);
    assert_eq!(
        stored_seqs(&spool, StreamId(2)),
        [1],
        "of two events with the same fence and time, the last one appended is kept"
    );
    assert_eq!((spool.events(), disk.segments().len()), (1, 1));
}

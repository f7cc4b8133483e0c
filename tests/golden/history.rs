//! Golden test of the files of the history spool.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use ampora_ids::{BodyHash, Fence, InstanceUid, NodeId};
use ampora_storage::disk::Disk;
use ampora_storage_history::event::{Document, Event, EventKind, StreamId};
use ampora_storage_history::query::Query;
use ampora_storage_history::spool::{Directory, DiskDirectory, ShrinkPolicy, Spool, SpoolLimits};
use ampora_time::WallTime;

use super::{check_bytes, check_coverage, golden_samples};

const FILE: &str = "segments.txt";

const STREAM: StreamId = StreamId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);

fn document() -> Document {
    Document { hash: BodyHash([7; 32]), body: r#"{"files":[]}"#.into() }
}

/// Returns one event of each kind. The last one refers to the document.
fn events() -> Vec<Event> {
    let event = |(n, kind): (u64, EventKind)| Event {
        at: WallTime::from_ms(1_700_000_000_000) - n,
        agent: InstanceUid::from_u128(0x1234),
        fence: Fence(n + 300),
        kind,
        body: format!("{{\"n\":{n}}}").into(),
        document: (kind == EventKind::EffectiveConfig).then_some(document().hash),
    };
    (1..).zip(EventKind::ALL).map(event).collect()
}

fn directory(path: &Path) -> Arc<dyn Directory> {
    let directory = DiskDirectory::create(path, Disk::new(path, Some(0)));
    Arc::new(directory.unwrap())
}

fn open(path: &Path, stream: StreamId) -> Spool {
    Spool::open(directory(path), NodeId(9), stream, SpoolLimits::default()).unwrap()
}

#[test]
fn the_spool_format_is_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let spool = open(dir.path(), STREAM);
    spool.append(&events(), &[document()]).unwrap();
    spool.flush().unwrap();
    spool.confirm_sent(STREAM, 1).unwrap();
    spool.mark_sending(STREAM, 3).unwrap();
    spool.trim(STREAM, 1).unwrap();
    // the next start seals the segment
    open(dir.path(), StreamId(2));
    let mut names = directory(dir.path()).list().unwrap();
    names.sort();
    for name in &names {
        let bytes = fs::read(dir.path().join("segments").join(name));
        check_bytes(FILE, name, &bytes.unwrap());
    }
    check_coverage(FILE, &["marks"], &names);
    check_recorded_spool();
}

/// Opens a spool that consists of the recorded files, and reads, queries and shrinks it.
fn check_recorded_spool() {
    let dir = tempfile::tempdir().unwrap();
    directory(dir.path());
    for (name, sample) in golden_samples(FILE) {
        let bytes = hex::decode(sample).unwrap();
        fs::write(dir.path().join("segments").join(name), bytes).unwrap();
    }
    let spool = open(dir.path(), StreamId(2));
    // the first event was trimmed
    let expected = &events()[1..];
    assert_eq!(spool.streams(1)[0].node, NodeId(9));
    let read = || spool.read(STREAM, 0, 99, usize::MAX).unwrap();
    assert!(read().iter().map(|spooled| &spooled.event).eq(expected));
    let stored = spool.document(document().hash).unwrap();
    assert_eq!(stored, Some(document()));
    let query = Query { agent: expected[0].agent, since: None, until: None, kinds: Vec::new(), below: None, limit: 99 };
    let found = spool.query(&query).unwrap().items;
    let bodies = expected.iter().map(|event| &*event.body);
    assert!(found.iter().map(|item| &item.body).eq(bodies), "newest first");
    let shrink = || spool.shrink_to(0, ShrinkPolicy::Oldest).unwrap();
    let dropped: u64 = (0..3).map(|_| shrink().dropped_events).sum();
    let in_flight: Vec<u64> = read().iter().map(|spooled| spooled.seq).collect();
    assert_eq!((dropped, in_flight), (4, vec![2, 3]));
}

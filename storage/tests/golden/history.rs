//! Golden tests of the history spool: of its files, and of the import of the keys of versions 0.1 and 0.2.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use ampora_raft::ids::{BodyHash, Fence, InstanceUid, NodeId};
use ampora_storage::disk::Disk;
use ampora_storage::history::event::{Document, Event, EventKind, StreamId};
use ampora_storage::history::query::Query;
use ampora_storage::history::spool::{Directory, DiskDirectory, ShrinkPolicy, Spool, SpoolLimits, import, import_sled};
use ampora_storage::kv::{CrashKv, Kv, Op, SledKv};

use super::{check_bytes, check_coverage, golden_samples};

const FILE: &str = "segments.txt";

/// Each sample is the length of a key of the sled database, the key, and its value.
const SLED_FILE: &str = "history.txt";

const STREAM: StreamId = StreamId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);

fn document() -> Document {
    Document { hash: BodyHash([7; 32]), body: r#"{"files":[]}"#.into() }
}

/// Returns one event of each kind. The last one refers to the document.
fn events() -> Vec<Event> {
    let event = |(n, kind): (u64, EventKind)| Event {
        at_ms: 1_700_000_000_000 - n,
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
}

#[test]
fn segments_of_an_earlier_release_can_be_opened() {
    let dir = tempfile::tempdir().unwrap();
    directory(dir.path());
    for (name, sample) in golden_samples(FILE) {
        let bytes = hex::decode(sample).unwrap();
        fs::write(dir.path().join("segments").join(name), bytes).unwrap();
    }
    check_content(&open(dir.path(), StreamId(2)), 1);
}

/// Writes the samples of the old spool, except for those with these names.
fn write_old_spool(kv: &dyn Kv, left_out: &[&str]) {
    let mut samples = golden_samples(SLED_FILE);
    samples.retain(|name, _| !left_out.contains(&name.as_str()));
    let pairs = samples.into_values().map(|sample| {
        let bytes = hex::decode(sample).unwrap();
        let (key, value) = bytes[1..].split_at(bytes[0].into());
        Op::Put(key.to_vec(), value.to_vec())
    });
    kv.batch(pairs.collect()).unwrap();
    kv.flush().unwrap();
}

#[test]
fn a_sled_spool_is_imported_and_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let (path, limits) = (dir.path(), SpoolLimits::default());
    // the second round stands for a downgrade, which leaves an empty database
    for has_events in [true, false] {
        let kv = SledKv::open(path, Arc::new(|_| {})).unwrap();
        if has_events {
            write_old_spool(&kv, &[]);
        }
        drop(kv);
        // sled's threads release its lock a little later
        let database = fs::File::open(path.join("db")).unwrap();
        database.lock().unwrap();
        drop(database);
        import_sled(path, directory(path), limits).unwrap();
        assert_eq!(fs::read_dir(path).map(Iterator::count).ok(), Some(1));
    }
    check_content(&open(path, StreamId(2)), 0);
}

#[test]
fn an_interrupted_import_continues_without_duplicates() {
    let dir = tempfile::tempdir().unwrap();
    for left_out in [&["e.13", "e.14", "e.15"][..], &[], &[]] {
        let kv = CrashKv::default();
        write_old_spool(&kv, left_out);
        import(&kv, directory(dir.path()), SpoolLimits::default()).unwrap();
    }
    check_content(&open(dir.path(), StreamId(2)), 0);
}

#[test]
fn an_import_skips_a_damaged_record_and_counts_the_lost_events() {
    // the prefix and position of the damaged key, and the events that remain
    let cases: [(&str, usize, &[u64]); 5] = [
        ("e", 4, &[1, 2, 3, 4, 6, 7]),
        ("e", 6, &[1, 2, 3, 4, 5, 6]),
        ("d", 0, &[1, 2, 3, 4, 5, 6, 7]),
        ("x", 0, &[1, 2, 3, 4, 5, 6, 7]),
        ("s", 0, &[]),
    ];
    for (prefix, at, expected) in cases {
        let dir = tempfile::tempdir().unwrap();
        let kv = CrashKv::default();
        write_old_spool(&kv, &[]);
        let pairs = kv.range(prefix.as_bytes(), b"z", 99);
        let (key, mut value) = pairs.unwrap().remove(at);
        value.pop();
        kv.batch(vec![Op::Put(key, value)]).unwrap();
        let damaged = import(&kv, directory(dir.path()), SpoolLimits::default()).unwrap();
        let read = open(dir.path(), StreamId(2)).read(STREAM, 0, 99, usize::MAX);
        let read = read.unwrap();
        let seqs: Vec<u64> = read.iter().map(|spooled| spooled.seq).collect();
        assert_eq!(seqs, expected, "{prefix}");
        assert_eq!(damaged, 7 - expected.len() as u64, "{prefix}");
    }
}

/// Reads, queries and shrinks a spool that has the sample events, except for the first `trimmed` ones.
fn check_content(spool: &Spool, trimmed: usize) {
    let expected = &events()[trimmed..];
    assert_eq!(spool.streams(1)[0].node, NodeId(9));
    let read = || spool.read(STREAM, 0, 99, usize::MAX).unwrap();
    assert!(read().iter().map(|spooled| &spooled.event).eq(expected));
    let stored = spool.document(document().hash).unwrap();
    assert_eq!(stored, Some(document()));
    let query =
        Query { agent: expected[0].agent, since_ms: None, until_ms: None, kinds: Vec::new(), below: None, limit: 99 };
    let found = spool.query(&query).unwrap().items;
    let bodies = expected.iter().map(|event| &*event.body);
    assert!(found.iter().map(|item| &item.body).eq(bodies), "newest first");
    let shrink = || spool.shrink_to(0, ShrinkPolicy::Oldest).unwrap();
    let dropped: u64 = (0..3).map(|_| shrink().dropped).sum();
    let in_flight: Vec<u64> = read().iter().map(|spooled| spooled.seq).collect();
    assert_eq!((dropped, in_flight), (4, vec![2, 3]));
}

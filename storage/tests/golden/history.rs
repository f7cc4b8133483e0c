//! Golden test of every key and value in a history spool, the on-disk queue of agent events that await export.

use std::sync::Arc;

use ampora_raft::ids::{BodyHash, Fence, InstanceUid, NodeId};
use ampora_storage::history::event::{Document, Event, EventKind, StreamId};
use ampora_storage::history::query::Query;
use ampora_storage::history::spool::{Spool, SpoolLimits};
use ampora_storage::kv::{CrashKv, Kv, Op};

use super::{check_bytes, check_coverage, golden_samples};

const FILE: &str = "history.txt";

const STREAM: StreamId = StreamId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);

/// The first byte of each type of key in the spool. A sample is named after this byte and its position in key order.
const KINDS: [&str; 9] = ["a", "c", "d", "e", "i", "n", "s", "t", "x"];

fn document() -> Document {
    Document {
        hash: BodyHash([7; 32]),
        body: r#"{"files":[]}"#.into(),
    }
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

#[test]
fn the_spool_format_is_unchanged() {
    let kv = CrashKv::default();
    let limits = SpoolLimits::default();
    let spool = Spool::open(Arc::new(kv.clone()), NodeId(9), STREAM, limits)
        .expect("the spool should open");
    spool
        .append(&events(), &[document()])
        .expect("the append should succeed");
    spool
        .confirm_sent(STREAM, 1)
        .expect("the write should succeed");
    spool
        .mark_sending(STREAM, 3)
        .expect("the write should succeed");
    let mut names = Vec::new();
    for (index, (key, value)) in kv
        .range(b"a", b"z", 999)
        .expect("the scan should succeed")
        .iter()
        .enumerate()
    {
        let name = format!("{}.{index:02}", char::from(key[0]));
        let length = [u8::try_from(key.len()).expect("the value should fit into u8")];
        check_bytes(FILE, &name, &[&length[..], key, value].concat());
        names.push(name);
    }
    check_coverage(FILE, &KINDS, &names);
}

/// Opens a spool that an earlier release wrote, then reads, queries and trims it.
#[test]
fn an_old_spool_can_be_opened() {
    let kv = CrashKv::default();
    let pairs = golden_samples(FILE).into_values().map(|sample| {
        let bytes = hex::decode(sample).expect("the sample should be hex");
        let (key, value) = bytes[1..].split_at(bytes[0].into());
        Op::Put(key.to_vec(), value.to_vec())
    });
    kv.batch(pairs.collect()).expect("the batch should succeed");
    let kv: Arc<dyn Kv> = Arc::new(kv);
    let limits = SpoolLimits::default();
    let open = |stream| Spool::open(kv.clone(), NodeId(9), stream, limits);
    assert!(open(STREAM).is_err(), "a stream ID can only be used once");
    let spool = open(StreamId(2)).expect("opening should succeed");
    let read = spool
        .read(STREAM, 0, 99, usize::MAX)
        .expect("the read should succeed");
    let read: Vec<Event> = read.into_iter().map(|spooled| spooled.event).collect();
    assert_eq!(read, events());
    let stored = spool
        .document(document().hash)
        .expect("the document query should succeed");
    assert_eq!(stored, Some(document()));
    let query = Query {
        agent: events()[0].agent,
        since_ms: None,
        until_ms: None,
        kinds: Vec::new(),
        below: None,
        limit: 99,
    };
    let found = spool.query(&query).expect("the query should succeed").items;
    let found: Vec<String> = found.into_iter().map(|item| item.body).collect();
    let bodies: Vec<String> = events()
        .iter()
        .map(|event| event.body.to_string())
        .collect();
    assert_eq!(found, bodies, "newest first");
    spool.trim(STREAM, 7).expect("trimming should succeed");
    assert_eq!((spool.bytes(), spool.events()), (0, 0));
    let remaining = kv.range(b"a", b"z", 99).expect("the scan should succeed");
    let remaining: Vec<u8> = remaining.into_iter().map(|(key, _)| key[0]).collect();
    assert_eq!(
        remaining, *b"ins",
        "only the current stream and the totals should remain"
    );
}

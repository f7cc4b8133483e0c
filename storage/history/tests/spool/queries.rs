//! Compares the pages of an agent's history with a scan of all events. Runs in memory and on disk, with random event
//! times and removals.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_ids::NodeId;
use ampora_storage::disk::Disk;
use ampora_storage_history::event::{Event, StreamId};
use ampora_storage_history::query::{Item, Position, Query};
use ampora_storage_history::spool::{Directory, DiskDirectory, Spool, SpoolLimits};
use ampora_time::WallTime;
use proptest::prelude::*;

use super::disk::CrashDisk;
use super::events::{AGENT_COUNT, TIME_END_MS, agent, documents_of, event, kinds};

#[derive(Clone, Debug)]
enum Step {
    Append(Vec<Event>),
    Flush,
    /// Reopens the spool with this stream ID, which may be smaller than the IDs of earlier streams.
    Reopen(u16),
    /// Removes the events before this time.
    Expire(WallTime),
    /// Removes the events of the oldest stream up to this sequence number.
    Trim(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => prop::collection::vec(event(), 1..20).prop_map(Step::Append),
        3 => Just(Step::Flush),
        2 => (1..u16::MAX).prop_map(Step::Reopen),
        1 => (0..TIME_END_MS).prop_map(WallTime::from_ms).prop_map(Step::Expire),
        1 => (0..20_u64).prop_map(Step::Trim),
    ]
}

fn query() -> impl Strategy<Value = Query> {
    let time = || proptest::option::of((0..TIME_END_MS + 1).prop_map(WallTime::from_ms));
    let some_kinds = prop::collection::vec(kinds(), 0..3);
    (0..AGENT_COUNT, time(), time(), some_kinds, 1..9_u16).prop_map(|(agent_number, since, until, kinds, limit)| {
        Query { agent: agent(agent_number), since, until, kinds, below: None, limit }
    })
}

/// All existing events by position.
type ReferenceModel = BTreeMap<Position, (NodeId, Event)>;

fn expected_items(model: &ReferenceModel, is_readable: impl Fn(&Position) -> bool, query: &Query) -> Vec<Item> {
    let matches_query = |(position, (_, event)): &(&Position, &(NodeId, Event))| {
        is_readable(position)
            && event.agent == query.agent
            && (query.kinds.is_empty() || query.kinds.contains(&event.kind))
            && query.since.is_none_or(|since| since <= event.at)
            && query.until.is_none_or(|until| event.at < until)
            && query.below.is_none_or(|below| **position < below)
    };
    let items = model.iter().rev().filter(matches_query);
    let item = |(position, (node, event)): (&Position, &(NodeId, Event))| Item {
        position: *position,
        node: *node,
        fence: event.fence,
        kind: event.kind,
        body: event.body.to_string(),
    };
    items.map(item).collect()
}

fn all_pages(spool: &Spool, query: &Query) -> Vec<Item> {
    let mut query = query.clone();
    let mut items = Vec::new();
    loop {
        let found = spool.query(&query).unwrap();
        assert!(found.items.len() <= usize::from(query.limit));
        items.extend(found.items);
        match found.next {
            Some(next) => query.below = Some(next),
            None => return items,
        }
    }
}

fn open(disk: &Arc<dyn Directory>, number: u16, limits: SpoolLimits) -> Option<Spool> {
    let node = NodeId(u64::from(number));
    Spool::open(disk.clone(), node, StreamId(number.into()), limits).ok()
}

fn run(disk: &Arc<dyn Directory>, segment_bytes: u64, steps: Vec<Step>, queries: &[Query]) {
    let limits = SpoolLimits { segment_bytes, expired_ms_max: 3, ..SpoolLimits::default() };
    let mut spool = open(disk, 0, limits).unwrap();
    let mut last_seq = 0;
    let mut model = ReferenceModel::new();
    for step in steps {
        match step {
            Step::Append(events) => {
                spool.append(&events, &documents_of(&events)).unwrap();
                for event in events {
                    last_seq += 1;
                    let position = Position { at: event.at, stream: spool.current().id, seq: last_seq };
                    model.insert(position, (spool.current().node, event));
                }
            }
            Step::Flush => drop(spool.flush().unwrap()),
            Step::Reopen(number) => {
                // an existing ID is rejected, and the current stream continues
                if let Some(other) = open(disk, number, limits) {
                    spool = other;
                    last_seq = 0;
                }
            }
            Step::Expire(before) => {
                while spool.expire(before).unwrap().more {}
                model.retain(|position, _| position.at >= before);
            }
            Step::Trim(upto) => {
                let stream = spool.streams(1)[0].id;
                let is_current = stream == spool.current().id;
                let upto = if is_current { upto.min(spool.flushed()) } else { upto };
                while spool.trim(stream, upto).unwrap().more {}
                model.retain(|position, _| position.stream != stream || position.seq > upto);
            }
        }
    }
    let current = spool.current().id;
    let flushed = spool.flushed();
    let is_readable = |position: &Position| position.stream != current || position.seq <= flushed;
    for query in queries {
        assert_eq!(all_pages(&spool, query), expected_items(&model, is_readable, query));
    }
    assert_eq!(spool.events(), model.len() as u64);
    let oldest = model.keys().next().map(|position| position.at);
    assert_eq!(spool.oldest_at(), oldest);
    while spool.expire(WallTime::MAX).unwrap().more {}
    assert_eq!((spool.events(), spool.bytes()), (0, 0));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn pages_equal_a_scan(
        segment_bytes in prop::sample::select(&[1, 20_000, 1 << 20][..]),
        steps in prop::collection::vec(step(), 1..30),
        queries in prop::collection::vec(query(), 1..8),
    ) {
        let disk: Arc<dyn Directory> = Arc::new(CrashDisk::default());
        run(&disk, segment_bytes, steps, &queries);
    }
}

proptest! {
    // fewer cases, because flushes wait for the disk
    #![proptest_config(ProptestConfig { cases: 12, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn pages_of_a_spool_on_disk_equal_a_scan(
        segment_bytes in prop::sample::select(&[1, 20_000, 1 << 20][..]),
        steps in prop::collection::vec(step(), 1..30),
        queries in prop::collection::vec(query(), 1..8),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let disk = DiskDirectory::create(dir.path(), Disk::new(dir.path(), Some(0)))
            .unwrap();
        let disk: Arc<dyn Directory> = Arc::new(disk);
        run(&disk, segment_bytes, steps, &queries);
    }
}

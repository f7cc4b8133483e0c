//! Tests the spool with failing writes, a full disk, damaged files, and power cuts at every step of a change.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;

use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_storage_history::event::{Event, EventKind, StreamId};
use ampora_storage_history::query::Query;
use ampora_storage_history::spool::{Directory, ShrinkPolicy, ShrinkResult, Spool, SpoolLimits};
use ampora_time::WallTime;
use proptest::prelude::*;

use super::disk::CrashDisk;
use super::events;

const STREAM: StreamId = StreamId(1);

// Offsets in a sealed segment of `filled`.
const IN_RECORD: usize = 0;
const IN_TABLE: usize = 600;
const IN_SUMMARY: usize = 1089;

fn limits() -> SpoolLimits {
    SpoolLimits { segment_bytes: 1000, segments_max: 16, step_events: 10, expired_ms_max: 10 }
}

fn open(disk: &CrashDisk, stream: u128) -> Spool {
    Spool::open(Arc::new(disk.clone()), NodeId(1), StreamId(stream), limits()).unwrap()
}

/// Returns a spool with `segments` segments of ten events. The time of an event is its number. The first event of each
/// segment has an agent of its own, and all others share one.
fn filled(segments: u64) -> (CrashDisk, Spool) {
    let disk = CrashDisk::default();
    let spool = open(&disk, 1);
    let event = |seq: u64| Event {
        at: WallTime::from_ms(seq),
        agent: InstanceUid::from_u128(if seq % 10 == 1 { seq.into() } else { 0 }),
        fence: Fence(1),
        kind: EventKind::Health,
        body: Arc::from("{}"),
        document: None,
    };
    for segment in 0..segments {
        let events: Vec<Event> = (1..=10).map(|n| event(segment * 10 + n)).collect();
        spool.append(&events, &[]).unwrap();
    }
    spool.flush().unwrap();
    (disk, spool)
}

fn stored(spool: &Spool) -> BTreeMap<u64, Event> {
    let read = spool.read(STREAM, 0, usize::MAX, usize::MAX);
    let read = read.unwrap().into_iter();
    read.map(|spooled| (spooled.seq, spooled.event)).collect()
}

fn seqs(spool: &Spool) -> Vec<u64> {
    stored(spool).into_keys().collect()
}

fn shrink(spool: &Spool, bytes_max: u64, policy: ShrinkPolicy) -> std::io::Result<ShrinkResult> {
    let mut sum = ShrinkResult::default();
    for _ in 0..1000 {
        let shrunk = spool.shrink_to(bytes_max, policy)?;
        sum.collapsed_events += shrunk.collapsed_events;
        sum.dropped_events += shrunk.dropped_events;
        sum.damaged_events += shrunk.damaged_events;
        if !shrunk.more {
            return Ok(sum);
        }
    }
    panic!("shrinking does not end");
}

/// Takes many steps, even if some fail. Returns the number of events that are reported as lost.
fn shrink_despite_errors(spool: &Spool, bytes_max: u64, policy: ShrinkPolicy) -> u64 {
    let steps = (0..99).filter_map(|_| spool.shrink_to(bytes_max, policy).ok());
    steps.map(|shrunk| shrunk.collapsed_events + shrunk.dropped_events).sum()
}

#[test]
fn a_power_cut_while_collapsing_loses_no_latest_event() {
    for (successes, seed) in (0..40).flat_map(|n| (0..20).map(move |seed| (n, seed))) {
        let (disk, spool) = filled(3);
        disk.fail(successes, usize::MAX);
        let result = shrink(&spool, 800, ShrinkPolicy::Collapse);
        let left = seqs(&open(&disk.after_crash(seed), 2));
        let latest = [1, 11, 21, 30];
        assert!(latest.iter().all(|seq| left.contains(seq)), "{left:?}");
        assert!(result.is_err() || left == latest, "{left:?}");
        assert!(result.is_ok() || successes < 39, "some steps are not tested");
    }
}

#[test]
fn events_that_were_removed_in_a_failed_step_are_reported_later() {
    for successes in 0..40 {
        let (disk, spool) = filled(3);
        disk.fail(successes, 1);
        let counted = shrink_despite_errors(&spool, 800, ShrinkPolicy::Collapse);
        assert_eq!(counted + spool.events(), 30);
    }
}

#[test]
fn a_full_disk_deletes_segments_but_rewrites_none() {
    let (disk, spool) = filled(4);
    spool.mark_sending(STREAM, 1).unwrap();
    disk.fill();
    let shrunk = shrink(&spool, 2600, ShrinkPolicy::Collapse).unwrap();
    assert_eq!((shrunk.collapsed_events, shrunk.dropped_events), (0, 20));
    assert_eq!(seqs(&spool), (1..=10).chain(31..=40).collect::<Vec<_>>());
    while spool.expire(WallTime::from_ms(35)).unwrap().more {}
    assert_eq!((spool.events(), disk.segments().len()), (6, 1));
}

#[test]
fn rewrites_that_keep_failing_delete_the_oldest_segments_without_events_in_flight() {
    for policy in [ShrinkPolicy::Collapse, ShrinkPolicy::Oldest] {
        let (disk, spool) = filled(4);
        spool.mark_sending(STREAM, 1).unwrap();
        disk.reject_writes(true);
        assert_eq!(shrink_despite_errors(&spool, 2200, policy), 20);
        assert_eq!(seqs(&spool), (1..=10).chain(31..=40).collect::<Vec<_>>());
    }
}

#[test]
fn a_rewrite_that_fails_briefly_deletes_no_segment() {
    let (disk, spool) = filled(3);
    let events = Vec::from_iter(stored(&spool).into_values());
    // The second round checks that the failures of the first one no longer count.
    for _ in 0..2 {
        disk.reject_writes(true);
        for _ in 0..2 {
            assert_eq!(shrink(&spool, 1000, ShrinkPolicy::Collapse).unwrap_err().kind(), ErrorKind::StorageFull);
        }
        disk.reject_writes(false);
        let shrunk = shrink(&spool, 1000, ShrinkPolicy::Collapse).unwrap();
        assert_eq!((shrunk.dropped_events, spool.events()), (0, 4));
        for batch in events.chunks(10) {
            spool.append(batch, &[]).unwrap();
        }
        spool.flush().unwrap();
    }
}

#[test]
fn expired_events_are_hidden_at_once_and_leave_the_disk_later() {
    let (disk, spool) = filled(3);
    spool.expire(WallTime::from_ms(14)).unwrap();
    assert_eq!(seqs(&spool), (14..=30).collect::<Vec<_>>());
    let expire = |before| {
        while spool.expire(before).unwrap().more {}
        disk.segments()
    };
    let files = expire(WallTime::from_ms(14));
    assert_eq!((files.len(), &files), (2, &expire(WallTime::from_ms(19))));
    assert_eq!((spool.events(), spool.oldest_at()), (12, Some(WallTime::from_ms(19))));

    let (disk, spool) = filled(0);
    let old = stored(&filled(3).1).into_values().collect::<Vec<_>>();
    spool.append(&old, &[]).unwrap();
    let size_after = |before| {
        while spool.expire(before).unwrap().more {}
        disk.segments()[0].1
    };
    let sizes = [2, 11, 12, 22, 23].map(WallTime::from_ms).map(size_after);
    let shrinks: Vec<bool> = sizes.windows(2).map(|it| it[1] < it[0]).collect();
    assert_eq!(shrinks, [false, true, false, true]);
}

#[test]
fn the_number_of_segments_is_limited() {
    let (disk, spool) = filled(17);
    let shrunk = shrink(&spool, u64::MAX, ShrinkPolicy::Oldest).unwrap();
    assert_eq!((shrunk.dropped_events, disk.segments().len()), (30, 14));
}

#[test]
fn a_damaged_byte_costs_at_most_one_event_which_is_counted() {
    let expected = stored(&filled(2).1);
    let (name, size) = filled(2).0.segments().remove(0);
    for at in 0..size {
        let (disk, _) = filled(2);
        disk.damage(&name, at).unwrap();
        let spool = open(&disk, 2);
        let left = stored(&spool);
        assert!(left.iter().all(|(seq, event)| expected[seq] == *event));
        let shrunk = shrink(&spool, u64::MAX, ShrinkPolicy::Oldest).unwrap();
        assert!(shrunk.damaged_events <= 1, "byte {at}");
        assert_eq!(left.len() as u64 + shrunk.damaged_events, 20, "byte {at}");
        assert_eq!(spool.events(), left.len() as u64, "byte {at}");
    }
}

#[test]
fn the_events_of_a_missing_file_are_counted() {
    let (disk, spool) = filled(2);
    disk.remove(&disk.segments()[0].0).unwrap();
    assert_eq!(seqs(&spool), (11..=20).collect::<Vec<_>>());
    let shrunk = shrink(&spool, u64::MAX, ShrinkPolicy::Oldest).unwrap();
    assert_eq!((shrunk.damaged_events, spool.events()), (10, 10));
}

#[test]
fn a_transient_read_error_loses_no_event() {
    // the second segment is not sealed
    for (segment, at) in [(0, IN_RECORD), (0, IN_TABLE), (0, IN_SUMMARY), (1, IN_RECORD)] {
        let (disk, _) = filled(2);
        let (name, _) = disk.segments().remove(segment);
        disk.fail_reads(&name, at);
        let spool = open(&disk, 2);
        assert_eq!(shrink_despite_errors(&spool, u64::MAX, ShrinkPolicy::Oldest), 0);
        let read = spool.read(STREAM, 0, usize::MAX, usize::MAX);
        let error = read.expect_err("the read should not skip events");
        assert!(error.to_string().contains(&name), "{error}");
        disk.allow_reads();
        assert_eq!(shrink_despite_errors(&spool, u64::MAX, ShrinkPolicy::Oldest), 0);
        assert_eq!(seqs(&spool), (1..=20).collect::<Vec<_>>(), "byte {at}");
    }
}

#[test]
fn a_permanent_read_error_stops_neither_startup_nor_queries_nor_shrinking() {
    let query =
        Query { agent: InstanceUid::from_u128(11), since: None, until: None, kinds: Vec::new(), below: None, limit: 9 };
    // without its summary, the events of a segment cannot be counted
    for (at, known_events) in [(IN_RECORD, 40), (IN_TABLE, 40), (IN_SUMMARY, 30)] {
        for policy in [ShrinkPolicy::Collapse, ShrinkPolicy::Oldest] {
            let (disk, _) = filled(4);
            disk.fail_reads(&disk.segments()[0].0, at);
            disk.fail_reads("marks.0", 0);
            let spool = open(&disk, 2);
            let found = spool.query(&query).unwrap();
            assert_eq!(found.items.len(), 1, "byte {at}");
            let lost = shrink_despite_errors(&spool, 3400, policy);
            let bytes: u64 = disk.segments().iter().map(|(_, bytes)| bytes).sum();
            assert!(bytes <= 3400, "byte {at}");
            assert_eq!(lost + seqs(&spool).len() as u64, known_events, "byte {at}");
        }
    }
}

#[test]
fn an_unreadable_segment_delays_the_import_and_can_be_deleted_by_hand() {
    let (disk, _) = filled(2);
    let (name, _) = disk.segments().remove(0);
    disk.fail_reads(&name, IN_SUMMARY);
    let spool = open(&disk, 2);
    disk.remove(&name).unwrap();
    shrink(&spool, u64::MAX, ShrinkPolicy::Oldest).unwrap();
    assert_eq!(seqs(&spool), (11..=20).collect::<Vec<_>>());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn failed_writes_and_syncs_lose_no_flushed_event(
        steps in prop::collection::vec(
            (prop::collection::vec(events::event(), 1..3), 0..12_usize, 0..4_usize, any::<bool>()),
            1..12,
        ),
        seed in any::<u64>(),
    ) {
        let (disk, spool) = filled(0);
        let mut model = Vec::new();
        for (events, successes, failures, flush) in steps {
            disk.fail(successes, failures);
            if spool.append(&events, &events::documents_of(&events)).is_ok() {
                model.extend(events);
            }
            if flush && let Ok(flushed) = spool.flush() {
                prop_assert_eq!(flushed, spool.events());
            }
            // a failure discards all events that are not flushed, or none
            prop_assert!([model.len() as u64, spool.flushed()].contains(&spool.events()));
            model.truncate(usize::try_from(spool.events())?);
            let flushed: BTreeMap<u64, Event> = (1..=spool.flushed()).zip(model.clone()).collect();
            prop_assert_eq!(&stored(&spool), &flushed);
            let mut recovered = stored(&open(&disk.after_crash(seed), 2));
            recovered.retain(|seq, _| *seq <= spool.flushed());
            prop_assert_eq!(recovered, flushed);
        }
    }
}

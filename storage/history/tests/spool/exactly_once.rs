//! Tests the invariant `history_exactly_once`: every flushed event either reaches the sink exactly once, or is counted
//! as removed when the spool shrinks to its size limit.
//!
//! Also checks that unflushed events are never exported, and that the sink's latest state matches its events. The
//! latest state is the newest event of each agent and kind. For each stream, the sink has two cursors that show how far
//! the export has come: one for the events and one for the latest state.
//!
//! The tests detected each of these bugs when it was introduced deliberately:
//! - advancing a cursor before the write
//! - exporting events that are not flushed
//! - trimming the spool up to the larger of the two cursors instead of the smaller
//! - reusing the numbers of a stream after a crash
//! - a flush that does nothing
//! - leaving out a sync of a segment, of the directory or of the export cursors
//! - keeping the torn end of a segment
//! - writing the latest state before its events, or choosing the latest event by sequence number instead of fence
//! - shrinking that is not durable, or that removes events on their way to the sink

use ampora_storage_history::event::Event;
use ampora_storage_history::export::ExportLimits;
use ampora_storage_history::spool::{ShrinkPolicy, SpoolLimits};
use proptest::prelude::*;
use proptest::sample::select;

use super::events::event;
use super::sink::FailurePoint;
use super::world::{Operation, World};

#[derive(Clone, Debug)]
enum Step {
    Append(Vec<Event>),
    Flush,
    Export,
    /// Makes the sink fail after this many more requests. `None` ends the failures.
    FailSink(Option<(u8, FailurePoint)>),
    /// Shrinks the spool to this many eighths of its size, in at most this many steps.
    Shrink(u64, ShrinkPolicy, usize),
    Reopen,
    /// Crashes and restarts. The seed selects the unsynced changes that survive.
    Crash(u64),
    /// Crashes during an operation, after this many changes and syncs of the disk.
    Interrupt(Operation, usize, u64),
    CopyDisk,
    RestoreDisk,
}

fn fail_sink_step() -> impl Strategy<Value = Step> {
    let fault = (0..3_u8, select(&[FailurePoint::Before, FailurePoint::After][..]));
    proptest::option::of(fault).prop_map(Step::FailSink)
}

fn step() -> impl Strategy<Value = Step> {
    let policy = select(&[ShrinkPolicy::Collapse, ShrinkPolicy::Collapse, ShrinkPolicy::Oldest][..]);
    let seed = || prop_oneof![Just(0), any::<u64>()];
    let operation = prop_oneof![
        prop::collection::vec(event(), 1..8).prop_map(Operation::Append),
        Just(Operation::Export),
        policy.clone().prop_map(Operation::Shrink),
        Just(Operation::Open),
    ];
    prop_oneof![
        6 => prop::collection::vec(event(), 1..8).prop_map(Step::Append),
        5 => Just(Step::Flush),
        8 => Just(Step::Export),
        3 => fail_sink_step(),
        2 => (1..9_u64, policy, select(&[1, 4, 200][..]))
            .prop_map(|(eighths, policy, steps)| Step::Shrink(eighths, policy, steps)),
        1 => Just(Step::Reopen),
        2 => seed().prop_map(Step::Crash),
        2 => (operation, 0..14_usize, seed())
            .prop_map(|(operation, successes, seed)| Step::Interrupt(operation, successes, seed)),
        1 => Just(Step::CopyDisk),
    ]
}

fn limits() -> impl Strategy<Value = SpoolLimits> {
    let segment_bytes = select(&[1, 2000, 20_000, 1 << 20][..]);
    let step_events = select(&[1, 3, 4096][..]);
    (segment_bytes, step_events).prop_map(|(segment_bytes, step_events)| SpoolLimits {
        segment_bytes,
        step_events,
        ..SpoolLimits::default()
    })
}

fn export_limits() -> impl Strategy<Value = ExportLimits> {
    (select(&[1, 4, 100][..]), select(&[1, 5000, 1 << 20][..]), select(&[1, 6, 1000][..]), 1..4_u32).prop_map(
        |(events, bytes, latest_events, lagging_steps_max)| ExportLimits {
            events,
            bytes,
            latest_events,
            lagging_steps_max,
        },
    )
}

fn run(limits: SpoolLimits, export_limits: ExportLimits, steps: Vec<Step>) {
    let mut world = World::new(limits, export_limits);
    for step in steps {
        match step {
            Step::Append(events) => world.append(&events),
            Step::Flush => world.flush(),
            Step::Export => drop(world.export()),
            Step::FailSink(fault) => world.fail_sink(fault),
            Step::Shrink(eighths, policy, steps) => world.shrink(eighths, policy, steps),
            Step::Reopen => world.reopen(),
            Step::Crash(seed) => world.crash(seed),
            Step::Interrupt(operation, successes, seed) => world.interrupt(&operation, successes, seed),
            Step::CopyDisk => world.copy_disk(),
            Step::RestoreDisk => world.restore_disk(),
        }
        world.check();
    }
    world.drain();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_flushed_event_is_exported_once_or_counted(
        limits in limits(),
        export_limits in export_limits(),
        steps in prop::collection::vec(step(), 1..60),
    ) {
        run(limits, export_limits, steps);
    }

    #[test]
    fn restoring_an_older_disk_exports_no_event_twice(
        limits in limits(),
        export_limits in export_limits(),
        before in prop::collection::vec(step(), 1..20),
        between in prop::collection::vec(step(), 1..20),
        after in prop::collection::vec(step(), 1..20),
    ) {
        let steps = [before, vec![Step::CopyDisk], between, vec![Step::RestoreDisk], after];
        run(limits, export_limits, steps.concat());
    }
}

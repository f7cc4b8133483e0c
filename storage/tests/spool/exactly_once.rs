//! The invariant `history_exactly_once`: every flushed event is in the sink exactly once, or counted as removed by
//! shrinking.
//!
//! Events that were not flushed are never exported, and the latest state matches the events.
//!
//! These faults were introduced deliberately and are detected:
//! - a cursor that moves before the write
//! - exporting events that are not flushed
//! - trimming up to the larger cursor
//! - reusing the numbers of a stream after a crash
//! - a flush that does nothing
//! - splitting a batch
//! - removing a document with the first of two events, or never
//! - a latest state ahead of the events, or ordered by number instead of fence
//! - shrinking that is not durable, or that removes events on their way to the sink

use ampora_storage::history::event::Event;
use ampora_storage::history::export::ExportLimits;
use ampora_storage::history::spool::{ShrinkPolicy, SpoolLimits};
use proptest::prelude::*;
use proptest::sample::select;

use super::events::event;
use super::sink::FailurePoint;
use super::world::World;

#[derive(Clone, Debug)]
enum Step {
    Append(Vec<Event>),
    Flush,
    Export,
    FailurePoint(Option<(u8, FailurePoint)>),
    Shrink(u64, ShrinkPolicy),
    Reopen,
    Crash(usize),
    Copy,
    Restore,
}

fn fault() -> impl Strategy<Value = Step> {
    let fault = (
        0..3_u8,
        select(&[FailurePoint::Before, FailurePoint::After][..]),
    );
    proptest::option::of(fault).prop_map(Step::FailurePoint)
}

fn step() -> impl Strategy<Value = Step> {
    let policy = select(
        &[
            ShrinkPolicy::Collapse,
            ShrinkPolicy::Collapse,
            ShrinkPolicy::Oldest,
        ][..],
    );
    prop_oneof![
        6 => prop::collection::vec(event(), 1..8).prop_map(Step::Append),
        5 => Just(Step::Flush),
        8 => Just(Step::Export),
        3 => fault(),
        2 => (1..9_u64, policy).prop_map(|(eighths, policy)| Step::Shrink(eighths, policy)),
        1 => Just(Step::Reopen),
        2 => (0..12_usize).prop_map(Step::Crash),
        1 => Just(Step::Copy),
    ]
}

fn limits() -> impl Strategy<Value = SpoolLimits> {
    let batch_ops = select(&[1, 9, 40, 512][..]);
    let step_events = select(&[1, 3, 4096][..]);
    (batch_ops, step_events).prop_map(|(batch_ops, step_events)| SpoolLimits {
        batch_ops,
        step_events,
    })
}

fn export_limits() -> impl Strategy<Value = ExportLimits> {
    (
        select(&[1, 4, 100][..]),
        select(&[1, 5000, 1 << 20][..]),
        select(&[1, 6, 1000][..]),
        1..4_u32,
    )
        .prop_map(
            |(events, bytes, latest_events, latest_steps)| ExportLimits {
                events,
                bytes,
                latest_events,
                latest_steps,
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
            Step::FailurePoint(fault) => world.fail_sink(fault),
            Step::Shrink(eighths, policy) => world.shrink(eighths, policy),
            Step::Reopen => world.reopen(),
            Step::Crash(survivors) => world.crash(survivors),
            Step::Copy => world.copy(),
            Step::Restore => world.restore(),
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
    fn a_disk_that_is_reset_repeats_no_event(
        limits in limits(),
        export_limits in export_limits(),
        before in prop::collection::vec(step(), 1..20),
        between in prop::collection::vec(step(), 1..20),
        after in prop::collection::vec(step(), 1..20),
    ) {
        let steps = [before, vec![Step::Copy], between, vec![Step::Restore], after];
        run(limits, export_limits, steps.concat());
    }
}

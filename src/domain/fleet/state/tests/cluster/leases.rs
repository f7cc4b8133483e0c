//! Tests named leases, which let only one node run a task, and proposals that require such a lease.
//!
//! Each holder gets a higher number, the fence. After a holder fails, other nodes must wait for the lock delay, which
//! is 5 s in these tests.

use ampora_time::{FleetTime, WallTime};

use super::*;
use crate::proposal::{CancelDispatch, DrainNode, ExpandDispatch, LeaveNode, NoteClock, ReleaseLease};
use crate::state::limits::LEASES_MAX;

fn busy(node: NodeId, fence: Fence) -> Outcome {
    rejected(Rejection::LeaseBusy { node, fence })
}

#[test]
fn a_holder_can_repeat_its_request_and_others_are_rejected() {
    let mut log = Log::with_two_live_nodes();
    let fence = log.acquire_ok("rollout", NODE);
    assert_eq!(log.acquire_ok("rollout", NODE), fence);
    assert_eq!(log.acquire("rollout", SECOND), busy(NODE, fence));
    let retention_fence = log.acquire_ok("retention", SECOND);
    assert!(retention_fence > fence && log.fleet.leases().count() == 2);
    let release = |fence| Proposal::ReleaseLease(ReleaseLease { name: "rollout".into(), fence });
    assert_eq!(log.outcome(release(retention_fence)), Outcome::Done);
    assert_eq!(log.acquire("rollout", SECOND), busy(NODE, fence), "a release with an old fence has no effect");
    assert_eq!(log.outcome(release(fence)), Outcome::Done);
    assert!(log.acquire_ok("rollout", SECOND) > retention_fence);
}

#[test]
fn after_a_failure_only_other_nodes_wait_for_the_lock_delay() {
    let mut log = Log::with_two_live_nodes();
    let (rollout_fence, retention_fence) = (log.acquire_ok("rollout", NODE), log.acquire_ok("retention", NODE));
    log.at(FleetTime::from_ms(TTL_MS)).tick(&[(SECOND, Epoch(1))]);
    assert!(!log.is_live(NODE));
    assert_eq!(log.acquire("rollout", SECOND), busy(NODE, rollout_fence));
    log.at(FleetTime::from_ms(TTL_MS + 4_999));
    assert_eq!(log.acquire("rollout", SECOND), busy(NODE, rollout_fence));
    log.register(NODE);
    assert_eq!(log.acquire("retention", SECOND), busy(NODE, retention_fence));
    assert!(log.acquire_ok("retention", NODE) > retention_fence);
    log.at(FleetTime::from_ms(TTL_MS + 5_000));
    assert!(log.acquire_ok("rollout", SECOND) > rollout_fence);
}

#[test]
fn a_restart_ends_the_leases_of_the_previous_epoch() {
    let mut log = Log::with_two_live_nodes();
    let fence = log.acquire_ok("rollout", NODE);
    log.at(FleetTime::from_ms(1_000)).register(NODE);
    assert!(!log.fleet.holds("rollout", fence));
    assert_eq!(log.acquire("rollout", SECOND), busy(NODE, fence));
    log.at(FleetTime::from_ms(6_000));
    assert!(log.acquire_ok("rollout", SECOND) > fence);
}

#[test]
fn an_orderly_shutdown_releases_leases_immediately() {
    let mut log = Log::with_two_live_nodes();
    let fence = log.acquire_ok("rollout", NODE);
    log.outcome(Proposal::DrainNode(DrainNode { node: NODE, epoch: Epoch(1) }));
    assert!(!log.fleet.holds("rollout", fence));
    let draining = rejected(Rejection::NodeDraining(NODE));
    assert_eq!(log.acquire("rollout", NODE), draining);
    let fence = log.acquire_ok("rollout", SECOND);
    log.outcome(Proposal::LeaveNode(LeaveNode { node: SECOND, epoch: Epoch(1) }));
    assert!(!log.fleet.holds("rollout", fence));
    let fenced = rejected(Rejection::Fenced(Epoch(1)));
    assert_eq!(log.acquire("rollout", SECOND), fenced);
    log.register(NODE);
    assert!(log.acquire_ok("rollout", NODE) > fence);
}

#[test]
fn proposals_under_a_lease_need_its_fence_and_a_live_holder() {
    let mut log = Log::with_two_live_nodes();
    let fence = log.acquire_ok("rollout", NODE);
    let note = Proposal::NoteClock(NoteClock { begins: false, wall_time: WallTime::ZERO });
    let propose =
        |log: &mut Log, proposal: &Proposal, fence| log.outcome(proposal.clone().under_lease("rollout".into(), fence));
    let stale = rejected(Rejection::StaleLease("rollout".into()));
    assert_eq!(propose(&mut log, &note, fence), Outcome::Done);
    assert_eq!(propose(&mut log, &note, Fence(fence.0 + 1)), stale);
    let unknown = note.clone().under_lease("expand".into(), fence);
    assert_eq!(log.outcome(unknown), rejected(Rejection::StaleLease("expand".into())));
    let step = Proposal::ExpandDispatch(ExpandDispatch { dispatch: DispatchId(1), cursor: None });
    let outcome = propose(&mut log, &step, fence);
    assert_eq!(outcome, log.outcome(step), "the inner rejection is returned");
    log.at(FleetTime::from_ms(TTL_MS)).tick(&[(SECOND, Epoch(1))]);
    assert_eq!(propose(&mut log, &note, fence), stale);
    log.at(FleetTime::from_ms(TTL_MS + 5_000));
    let new_fence = log.acquire_ok("rollout", SECOND);
    assert_eq!(propose(&mut log, &note, fence), stale);
    assert_eq!(propose(&mut log, &note, new_fence), Outcome::Done);
}

#[test]
fn operator_and_wrapped_proposals_are_rejected_under_a_lease() {
    let mut log = Log::with_two_live_nodes();
    let fence = log.acquire_ok("rollout", NODE);
    let note = Proposal::NoteClock(NoteClock { begins: false, wall_time: WallTime::ZERO });
    let cancel = Proposal::CancelDispatch(CancelDispatch { dispatch: DispatchId(1) });
    for inner in [note.clone().under_lease("rollout".into(), fence), note.clone().by_operator("".into()), cancel] {
        let outcome = log.outcome(inner.under_lease("rollout".into(), fence));
        assert_eq!(outcome, rejected(Rejection::NotUnderLease));
    }
    let audited = note.under_lease("rollout".into(), fence).by_operator("".into());
    assert_eq!(log.outcome(audited), rejected(Rejection::NotForOperators));
}

#[test]
fn the_number_of_leases_and_their_name_length_are_limited() {
    let mut log = Log::with_node();
    for n in 0..LEASES_MAX {
        log.acquire_ok(&n.to_string(), NODE);
    }
    let too_many = log.acquire("more", NODE);
    assert!(matches!(too_many, Outcome::Rejected(Rejection::LimitReached { .. })));
    log.acquire_ok("7", NODE);
    let name_too_long = log.acquire(&"x".repeat(129), NODE);
    assert!(matches!(name_too_long, Outcome::Rejected(Rejection::TooLarge(_))));
}

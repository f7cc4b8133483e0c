//! Tests that deadlines keep running while the cluster has no leader.
//!
//! Fleet time, the cluster's monotonic clock, stops without a leader. Deadline time is fleet time plus those periods.

use super::*;
use crate::fleet::limits::DOWNTIME_MAX_MS;
use crate::proposal::{ExpireDeliveries, NoteClock};

const HOUR_MS: u64 = 3_600_000;
const WALL_MS: u64 = 1_700_000_000_000;

/// Records the leader's wall clock in the log. Returns the total downtime, which is the difference between deadline
/// time and fleet time.
fn record_clock(log: &mut Log, is_new_leader: bool, fleet_ms: u64, wall_ms: u64) -> u64 {
    log.time_ms = fleet_ms;
    assert_eq!(log.outcome(Proposal::NoteClock(NoteClock { begins: is_new_leader, wall_ms })), Outcome::Done);
    log.fleet.downtime().total_ms
}

/// A fleet whose first leader stopped at this fleet time. The leader's wall clock kept pace with fleet time.
fn stopped_at(fleet_ms: u64) -> Log {
    let mut log = Log::with_node();
    assert_eq!(record_clock(&mut log, true, 0, WALL_MS), 0);
    log.add_agent(1, "prod");
    log.time_ms = fleet_ms;
    log.outcome(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 1 }));
    log
}

#[test]
fn a_dispatch_expires_while_there_is_no_leader() {
    let mut log = stopped_at(0);
    let restart_request = |hours| dispatch(Target::Agent(uid(1)), hours * HOUR_MS);
    let ids = [1, 3].map(|hours| match log.outcome(restart_request(hours)) {
        Outcome::Dispatch(dispatch) => dispatch.id,
        other => panic!("{other:?}"),
    });
    log.time_ms = 5_000;
    log.outcome(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 9 }));
    assert_eq!(log.delivery_state(ids[0], 1), Some(DeliveryState::Queued));
    assert_eq!(record_clock(&mut log, true, 5_000, WALL_MS + 5_000 + HOUR_MS), HOUR_MS);
    log.outcome(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 9 }));
    assert_eq!(log.delivery_state(ids[0], 1), Some(DeliveryState::Expired));
    assert_eq!(log.delivery_state(ids[1], 1), Some(DeliveryState::Queued));
    // Earlier downtime does not shorten the lifetime of a new dispatch.
    let Outcome::Dispatch(created) = log.outcome(restart_request(1)) else {
        panic!("refused");
    };
    assert_eq!(created.expires_at.as_ms(), 5_000 + 2 * HOUR_MS);
}

#[test]
fn time_with_a_leader_is_not_counted_twice() {
    let mut log = stopped_at(7 * HOUR_MS);
    let wall_ms = WALL_MS + 7 * HOUR_MS;
    assert_eq!(record_clock(&mut log, true, 7 * HOUR_MS, wall_ms + 90), 90);
    // Recording the same times again, as after a retry or an immediate change of leader, adds nothing.
    assert_eq!(record_clock(&mut log, true, 7 * HOUR_MS, wall_ms + 90), 90);
}

#[test]
fn a_wall_clock_that_moved_backwards_adds_nothing() {
    let mut log = stopped_at(HOUR_MS);
    assert_eq!(record_clock(&mut log, true, HOUR_MS, WALL_MS - HOUR_MS), 0);
    // The next leader measures from the time that the wrong clock recorded.
    assert_eq!(record_clock(&mut log, true, HOUR_MS, WALL_MS), HOUR_MS);
}

#[test]
fn a_clock_jump_adds_limited_downtime_and_only_for_a_new_leader() {
    let mut log = stopped_at(0);
    let future_ms = WALL_MS + 400 * 24 * HOUR_MS;
    assert_eq!(record_clock(&mut log.clone(), true, 0, future_ms), DOWNTIME_MAX_MS);
    assert_eq!(record_clock(&mut log.clone(), true, 0, u64::MAX), DOWNTIME_MAX_MS);
    assert_eq!(record_clock(&mut log, false, 0, future_ms), 0);
    assert_eq!(record_clock(&mut log, true, 0, future_ms + HOUR_MS), HOUR_MS);
}

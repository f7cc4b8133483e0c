//! Tests that deadlines keep running while the cluster has no leader.
//!
//! Fleet time, the cluster's monotonic clock, stops without a leader. Deadline time is fleet time plus those periods.

use ampora_time::{FleetTime, WallTime};

use super::*;
use crate::proposal::{ExpireDeliveries, NoteClock};
use crate::state::limits::DOWNTIME_MAX_MS;

const HOUR_MS: u64 = 3_600_000;
const WALL_TIME: WallTime = WallTime::from_ms(1_700_000_000_000);

/// Records the leader's wall clock in the log. Returns the total downtime, which is the difference between deadline
/// time and fleet time.
fn record_clock(log: &mut Log, is_new_leader: bool, fleet_time: FleetTime, wall_time: WallTime) -> u64 {
    log.fleet_time = fleet_time;
    assert_eq!(log.outcome(Proposal::NoteClock(NoteClock { begins: is_new_leader, wall_time })), Outcome::Done);
    log.fleet.downtime().total_ms
}

/// A fleet whose first leader stopped at this fleet time. The leader's wall clock kept pace with fleet time.
fn stopped_at(fleet_time: FleetTime) -> Log {
    let mut log = Log::with_node();
    assert_eq!(record_clock(&mut log, true, FleetTime::ZERO, WALL_TIME), 0);
    log.add_agent(1, "prod");
    log.fleet_time = fleet_time;
    log.outcome(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 1 }));
    log
}

#[test]
fn a_dispatch_expires_while_there_is_no_leader() {
    let mut log = stopped_at(FleetTime::ZERO);
    let restart_request = |hours| dispatch(Target::Agent(uid(1)), hours * HOUR_MS);
    let ids = [1, 3].map(|hours| match log.outcome(restart_request(hours)) {
        Outcome::Dispatch(dispatch) => dispatch.id,
        other => panic!("{other:?}"),
    });
    log.fleet_time = FleetTime::from_ms(5_000);
    log.outcome(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 9 }));
    assert_eq!(log.delivery_state(ids[0], 1), Some(DeliveryState::Queued));
    assert_eq!(record_clock(&mut log, true, FleetTime::from_ms(5_000), WALL_TIME + 5_000 + HOUR_MS), HOUR_MS);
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
    let mut log = stopped_at(FleetTime::from_ms(7 * HOUR_MS));
    let wall_time = WALL_TIME + 7 * HOUR_MS;
    assert_eq!(record_clock(&mut log, true, FleetTime::from_ms(7 * HOUR_MS), wall_time + 90), 90);
    // Recording the same times again, as after a retry or an immediate change of leader, adds nothing.
    assert_eq!(record_clock(&mut log, true, FleetTime::from_ms(7 * HOUR_MS), wall_time + 90), 90);
}

#[test]
fn a_wall_clock_that_moved_backwards_adds_nothing() {
    let mut log = stopped_at(FleetTime::from_ms(HOUR_MS));
    assert_eq!(record_clock(&mut log, true, FleetTime::from_ms(HOUR_MS), WALL_TIME - HOUR_MS), 0);
    // The next leader measures from the time that the wrong clock recorded.
    assert_eq!(record_clock(&mut log, true, FleetTime::from_ms(HOUR_MS), WALL_TIME), HOUR_MS);
}

#[test]
fn a_clock_jump_adds_limited_downtime_and_only_for_a_new_leader() {
    let mut log = stopped_at(FleetTime::ZERO);
    let future = WALL_TIME + 400 * 24 * HOUR_MS;
    assert_eq!(record_clock(&mut log.clone(), true, FleetTime::ZERO, future), DOWNTIME_MAX_MS);
    assert_eq!(record_clock(&mut log.clone(), true, FleetTime::ZERO, WallTime::MAX), DOWNTIME_MAX_MS);
    assert_eq!(record_clock(&mut log, false, FleetTime::ZERO, future), 0);
    assert_eq!(record_clock(&mut log, true, FleetTime::ZERO, future + HOUR_MS), HOUR_MS);
}

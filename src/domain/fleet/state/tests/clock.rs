//! Tests that deadlines follow cluster time, and that a doubted jump of it deletes nothing.

use ampora_time::{DeadlineTime, FleetTime, WallTime};

use super::*;
use crate::proposal::{ExpireDeliveries, NoteClock};
use crate::records::ClockRecord;
use crate::state::limits::{CLOCK_DOUBT_MS, CLOCK_JUMP_MS};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
const START: WallTime = WallTime::from_ms(1_700_000_000_000);

/// A fleet with one agent, and the cluster time of its leader.
struct Cluster {
    log: Log,
    wall_time: WallTime,
}

impl Cluster {
    fn new() -> Self {
        let mut log = Log::with_node();
        log.add_agent(1, "prod");
        let mut cluster = Self { log, wall_time: START };
        cluster.set_clock(START);
        cluster
    }

    fn apply(&mut self, proposal: Proposal) -> Outcome {
        let entry = Entry { wall_time: self.wall_time, ..stamped(self.log.fleet_time, None, proposal) };
        self.log.apply_entry(entry).outcome
    }

    /// Moves cluster time but not fleet time, as an outage, a pause or a step of the clocks does.
    fn set_clock(&mut self, wall_time: WallTime) {
        self.wall_time = wall_time;
        assert_eq!(self.apply(NoteClock { begins: false, wall_time }.into()), Outcome::Done);
    }

    fn run_for(&mut self, ms: u64) {
        self.log.fleet_time += ms;
        self.wall_time += ms;
    }

    /// Queues a restart, and returns its ID and its deadline.
    fn restart(&mut self, lifetime_ms: u64) -> (DispatchId, DeadlineTime) {
        match self.apply(dispatch(Target::Agent(uid(1)), lifetime_ms)) {
            Outcome::Dispatch(dispatch) => (dispatch.id, dispatch.expires_at),
            other => panic!("{other:?}"),
        }
    }

    fn is_refused(&self, deadline: DeadlineTime) -> bool {
        deadline <= self.log.fleet.deadline_time(self.log.fleet_time, self.wall_time)
    }

    fn is_kept(&mut self, id: DispatchId) -> bool {
        self.apply(ExpireDeliveries { limit: 9 }.into());
        self.log.delivery_state(id, 1) == Some(DeliveryState::Queued)
    }

    fn trusted_time(&self) -> WallTime {
        self.log.fleet.trusted_time(self.log.fleet_time)
    }
}

#[test]
fn a_deadline_passes_during_a_pause_even_before_the_leader_records_the_time() {
    let mut cluster = Cluster::new();
    let [(soon, deadline), (later, _)] = [40_000, HOUR_MS].map(|lifetime_ms| cluster.restart(lifetime_ms));
    cluster.wall_time += MINUTE_MS;
    assert!(cluster.is_refused(deadline));
    cluster.set_clock(cluster.wall_time);
    assert!(!cluster.is_kept(soon) && cluster.is_kept(later));
}

#[test]
fn what_a_jump_expires_is_refused_but_kept_and_a_correction_restores_it() {
    let mut cluster = Cluster::new();
    let (id, deadline) = cluster.restart(HOUR_MS);
    cluster.set_clock(START + 40 * DAY_MS);
    cluster.run_for(MINUTE_MS);
    assert!(cluster.is_refused(deadline) && cluster.is_kept(id));
    assert_eq!(cluster.trusted_time(), START + MINUTE_MS);

    cluster.set_clock(START + MINUTE_MS);
    assert!(!cluster.is_refused(deadline) && cluster.is_kept(id));
    assert_eq!(cluster.trusted_time(), START + MINUTE_MS);
}

#[test]
fn a_jump_is_believed_after_an_hour_under_a_leader() {
    let mut cluster = Cluster::new();
    let (id, _) = cluster.restart(2 * HOUR_MS);
    cluster.set_clock(START + 40 * DAY_MS);
    cluster.run_for(CLOCK_DOUBT_MS - 1);
    // Recording the wrong time again, as a restart does, does not end the doubt.
    cluster.set_clock(cluster.wall_time);
    assert!(cluster.is_kept(id));
    cluster.run_for(1);
    assert!(!cluster.is_kept(id));
    assert_eq!(cluster.trusted_time(), cluster.wall_time);
}

#[test]
fn only_a_long_step_is_doubted() {
    for (step_ms, trusted) in [(CLOCK_JUMP_MS, START + CLOCK_JUMP_MS), (CLOCK_JUMP_MS + 1, START)] {
        let mut cluster = Cluster::new();
        cluster.set_clock(START + step_ms);
        assert_eq!(cluster.trusted_time(), trusted);
    }
}

#[test]
fn a_clock_that_was_reset_to_1970_for_a_while_shortens_no_lifetime() {
    let mut cluster = Cluster::new();
    let (id, deadline) = cluster.restart(6 * HOUR_MS);
    cluster.set_clock(WallTime::from_ms(1));
    cluster.run_for(2 * HOUR_MS);
    cluster.set_clock(START + 2 * HOUR_MS);
    cluster.run_for(2 * HOUR_MS);
    assert!(!cluster.is_refused(deadline) && cluster.is_kept(id));
    cluster.run_for(2 * HOUR_MS);
    assert!(cluster.is_refused(deadline) && !cluster.is_kept(id));
}

#[test]
fn the_deadlines_in_a_backup_of_version_0_4_keep_their_meaning() {
    let at = FleetTime::from_ms(5_000);
    let old = ClockRecord { deadline_lead_ms: 700, wall_time: START, at, ..ClockRecord::default() };
    for record in [old, old.with_reading(START + DAY_MS, at)] {
        assert_eq!(record.to_deadline_time(START + DAY_MS), Some(DeadlineTime::from_ms(5_700 + DAY_MS)));
    }
}

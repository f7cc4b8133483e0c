//! Tests the liveness lease that each node must renew: renewals, deadlines, and the grace period of a new leader.
//!
//! A node gets a new epoch each time it registers. Proposals from an epoch that has ended are rejected as fenced.

use ampora_time::FleetTime;

use super::*;
use crate::effect::Effect;
use crate::proposal::{DrainNode, LeaderStart, LeaveNode, Tick};
use crate::state::limits::{RENEWALS_MAX, ROWS_MAX};

const FIRST_EPOCH: Epoch = Epoch(1);

#[test]
fn a_node_that_does_not_renew_is_dead_and_loses_its_sessions() {
    let mut log = Log::with_two_live_nodes();
    log.add_agent(1, "prod");
    let is_owned = |log: &Log| {
        let agent = log.fleet.agent_record(uid(1)).unwrap();
        log.fleet.session_valid(agent)
    };
    log.at(FleetTime::from_ms(TTL_MS - 1)).tick(&[(SECOND, FIRST_EPOCH)]);
    assert!(is_owned(&log) && log.is_live(NODE));
    log.at(FleetTime::from_ms(TTL_MS));
    let applied = log.apply(Proposal::Tick(Tick { ttl_ms: TTL_MS, renewals: Vec::new() }));
    assert!(!is_owned(&log) && !log.is_live(NODE) && log.is_live(SECOND));
    assert_eq!(applied.effects, [Effect::NodeChanged { node: NODE }]);
    assert_eq!(applied.dirty.len(), 4, "only the metadata, the node, its liveness and the audit head change");
    let lost_at = log.fleet.liveness(NODE).unwrap().lost_at;
    assert_eq!(lost_at, Some(FleetTime::from_ms(TTL_MS)));
    assert_eq!(log.tick(&[(NODE, FIRST_EPOCH)]), [NODE], "a late renewal is fenced");
    let late_batch = batch(NODE, FIRST_EPOCH, 3, vec![claim(2, None)]);
    assert_eq!(log.outcome(late_batch), rejected(Rejection::Fenced(FIRST_EPOCH)));
}

#[test]
fn a_tick_applies_renewals_before_it_expires_leases() {
    let mut log = Log::with_two_live_nodes();
    let both = [(NODE, FIRST_EPOCH), (SECOND, FIRST_EPOCH)];
    assert_eq!(log.at(FleetTime::from_ms(3 * TTL_MS)).tick(&both), []);
    assert!(log.is_live(NODE) && log.is_live(SECOND));
}

#[test]
fn an_ended_epoch_cannot_renew() {
    let mut log = Log::with_two_live_nodes();
    assert_eq!(log.at(FleetTime::from_ms(5_000)).register(SECOND), Epoch(2));
    assert_eq!(log.at(FleetTime::from_ms(9_000)).tick(&[(SECOND, FIRST_EPOCH), (NODE, FIRST_EPOCH)]), [SECOND]);
    log.at(FleetTime::from_ms(15_000)).tick(&[(NODE, FIRST_EPOCH)]);
    assert!(!log.is_live(SECOND), "it registered at 5 s and has not renewed");
    let unknown = NodeId(9);
    assert_eq!(log.tick(&[(unknown, FIRST_EPOCH), (unknown, FIRST_EPOCH)]), [unknown]);
}

#[test]
fn a_new_leader_grants_a_grace_period() {
    let mut log = Log::with_two_live_nodes();
    log.at(FleetTime::from_ms(TTL_MS - 1_000));
    let leader_start = |grace_ms| Proposal::LeaderStart(LeaderStart { grace_ms });
    assert_eq!(log.outcome(leader_start(2_000)), Outcome::Done);
    assert_eq!(log.outcome(leader_start(0)), Outcome::Done);
    log.at(FleetTime::from_ms(TTL_MS + 999)).tick(&[]);
    assert!(log.is_live(NODE), "no lease expires during the grace period");
    log.at(FleetTime::from_ms(TTL_MS + 1_000)).tick(&[]);
    assert!(!log.is_live(NODE));
}

#[test]
fn a_shorter_ttl_does_not_shorten_granted_leases() {
    let mut log = Log::with_two_live_nodes();
    let ticked = log.outcome(Proposal::Tick(Tick { ttl_ms: 1_000, renewals: vec![(NODE, FIRST_EPOCH)] }));
    assert_eq!(ticked, Outcome::Ticked { fenced: Vec::new() });
    let liveness = log.fleet.liveness(NODE).unwrap();
    assert_eq!((liveness.ttl_ms, liveness.expires_at), (1_000, FleetTime::from_ms(TTL_MS)));
}

#[test]
fn a_draining_node_keeps_its_sessions_and_must_renew() {
    let mut log = Log::with_two_live_nodes();
    log.add_agent(1, "prod");
    let drain = |epoch| Proposal::DrainNode(DrainNode { node: NODE, epoch });
    assert_eq!(log.outcome(drain(Epoch(2))), rejected(Rejection::Fenced(Epoch(2))));
    assert_eq!(log.outcome(drain(FIRST_EPOCH)), Outcome::Done);
    assert!(log.fleet.is_draining(NODE) && log.is_live(NODE));
    log.at(FleetTime::from_ms(TTL_MS - 1)).tick(&[(NODE, FIRST_EPOCH), (SECOND, FIRST_EPOCH)]);
    log.at(FleetTime::from_ms(TTL_MS + 1)).tick(&[]);
    assert!(log.is_live(NODE) && log.fleet.is_draining(NODE));
    let leave = Proposal::LeaveNode(LeaveNode { node: NODE, epoch: FIRST_EPOCH });
    assert_eq!(log.outcome(leave.clone()), Outcome::Done);
    assert!(!log.is_live(NODE), "the lease ends immediately");
    assert_eq!(log.outcome(leave), rejected(Rejection::Fenced(FIRST_EPOCH)));
    log.register(NODE);
    assert!(!log.fleet.is_draining(NODE) && log.is_live(NODE));
    assert_eq!(log.fleet.liveness(NODE).unwrap().lost_at, None);
}

#[test]
fn a_draining_node_has_no_deadline_before_the_first_tick() {
    let mut log = Log::with_node();
    let drain = Proposal::DrainNode(DrainNode { node: NODE, epoch: FIRST_EPOCH });
    assert_eq!(log.outcome(drain), Outcome::Done);
    log.at(FleetTime::from_ms(10 * TTL_MS));
    log.register(SECOND);
    log.tick(&[]);
    assert!(log.is_live(NODE), "its first lease has only just begun");
    assert!(log.fleet.is_draining(NODE));
}

/// If marking all expired nodes as dead would exceed the row limit of one entry, later ticks mark the rest.
#[test]
fn many_dead_nodes_are_marked_in_several_entries() {
    let mut log = Log::default();
    let nodes: Vec<NodeId> = (1..=600).map(NodeId).collect();
    for node in &nodes {
        log.register(*node);
    }
    let mut live_after_ticks = |fleet_time, tick_count: usize| {
        for _ in 0..tick_count {
            log.at(fleet_time);
            let applied = log.apply(Proposal::Tick(Tick { ttl_ms: TTL_MS, renewals: Vec::new() }));
            assert!(applied.dirty.len() <= ROWS_MAX);
        }
        let live = log.fleet.nodes().filter(|node| node.live);
        live.count()
    };
    assert_eq!(live_after_ticks(FleetTime::ZERO, 2), 600);
    assert!(live_after_ticks(FleetTime::from_ms(TTL_MS), 1) > 300);
    assert_eq!(live_after_ticks(FleetTime::from_ms(TTL_MS), 3), 0);
    let renewals = vec![(NODE, FIRST_EPOCH); RENEWALS_MAX + 1];
    let refusal = log.outcome(Proposal::Tick(Tick { ttl_ms: TTL_MS, renewals }));
    assert!(matches!(refusal, Outcome::Rejected(Rejection::TooLarge(_))));
}

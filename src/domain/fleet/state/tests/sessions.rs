//! Tests how nodes claim and release the sessions of agents, and how reports are applied.
//!
//! An epoch numbers the registrations of a node, and a fence numbers the owners of a session. An operation with an
//! outdated epoch or fence has no effect.

use ampora_time::{FleetTime, WallTime};

use super::*;
use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::records::{ConfigReport, ConfigStatus, Health, ReleaseReason};

fn release(n: u64, fence: Fence) -> SessionOp {
    SessionOp::Release { uid: uid(n), fence, reason: ReleaseReason::Goodbye, last_sequence: Some(41) }
}

#[test]
fn each_registration_starts_an_epoch_and_fences_the_previous_one() {
    let mut log = Log::with_node();
    let first = log.epoch();
    log.claim(1);
    assert_eq!(log.register(NODE), Epoch(first.0 + 1));
    let late = log.outcome(batch(NODE, first, 2, vec![claim(2, None)]));
    assert_eq!(late, Outcome::Rejected(Rejection::Fenced(first)));
    let marks = MarkDeliveries { node: NODE, epoch: first, marks: Vec::new() };
    let late = log.outcome(Proposal::MarkDeliveries(marks));
    assert_eq!(late, Outcome::Rejected(Rejection::Fenced(first)));
    let orphan = log.fleet.agent_record(uid(1)).unwrap();
    assert!(!log.fleet.session_valid(orphan), "the epoch of its owner has ended");
}

#[test]
fn batches_are_applied_in_order_and_once() {
    let mut log = Log::with_node();
    let epoch = log.epoch();
    for (number, last) in [(0, 0), (2, 0), (u64::MAX, 0)] {
        let out_of_order = log.outcome(batch(NODE, epoch, number, vec![claim(1, None)]));
        assert_eq!(out_of_order, Outcome::Rejected(Rejection::Gap { last }));
    }
    log.claim(1);
    let again = log.outcome(batch(NODE, epoch, 1, vec![claim(2, None)]));
    assert_eq!(again, Outcome::Rejected(Rejection::Gap { last: 1 }));
    assert!(log.fleet.agent_record(uid(2)).is_none());
}

#[test]
fn a_live_session_is_only_granted_to_a_claim_with_its_fence() {
    let mut log = Log::with_node();
    let fence = log.claim(1);
    let other = NodeId(2);
    let epoch = log.register(other);
    let stale = Some(Fence(fence.0 - 1));
    for expected_fence in [None, stale, Some(Fence(fence.0 + 1))] {
        let number = log.fleet.node(other).unwrap().batch + 1;
        let outcome = log.outcome(batch(other, epoch, number, vec![claim(1, expected_fence)]));
        let Outcome::Batch(outcomes) = outcome else {
            panic!("{outcome:?}");
        };
        assert!(matches!(outcomes[..], [OpOutcome::Conflict(current)] if current.fence == fence));
    }
    let applied = log.apply(batch(other, epoch, 4, vec![claim(1, Some(fence))]));
    let moved = Effect::SessionMoved { uid: uid(1), from: NODE, fence };
    assert!(applied.effects.contains(&moved));
    // The previous owner can neither report nor release.
    let update = AgentUpdate { capabilities: Some(4), ..AgentUpdate::default() };
    let outcomes = log.apply_batch(vec![report(1, update), release(1, fence)]);
    assert_eq!(outcomes, [OpOutcome::NotOwner, OpOutcome::NotOwner]);
    let agent = log.fleet.agent_record(uid(1)).unwrap();
    assert_eq!(agent.session.map(|session| session.node), Some(other));
    assert_eq!(agent.capabilities, 0);
}

#[test]
fn a_release_needs_the_current_fence_and_keeps_the_sequence_number() {
    let mut log = Log::with_node();
    let old = log.claim(1);
    let new = log.claim(1);
    assert!(new > old);
    assert_eq!(log.apply_batch(vec![release(1, old)]), [OpOutcome::NotOwner]);
    assert_eq!(log.apply_batch(vec![release(1, new)]), [OpOutcome::Done]);
    let outcomes = log.apply_batch(vec![claim(1, None)]);
    assert!(
        matches!(outcomes[..], [OpOutcome::Granted { fence, last_sequence: Some(41), created: false }] if fence > new)
    );
}

#[test]
fn after_a_crash_the_sequence_number_is_unknown() {
    let mut log = Log::with_node();
    let fence = log.claim(1);
    log.apply_batch(vec![release(1, fence)]);
    log.claim(1);
    log.register(NODE);
    let outcomes = log.apply_batch(vec![claim(1, None)]);
    assert!(matches!(outcomes[..], [OpOutcome::Granted { last_sequence: None, .. }]));
}

#[test]
fn only_new_agents_are_rejected_at_the_limit() {
    let mut log = Log::with_node();
    log.claim(1);
    let batch_at_limit = Proposal::NodeBatch(NodeBatch {
        node: NODE,
        epoch: log.epoch(),
        number: 2,
        agents_max: 1,
        ops: vec![claim(1, None), claim(2, None)],
    });
    let Outcome::Batch(outcomes) = log.outcome(batch_at_limit) else {
        panic!("the batch should be applied");
    };
    assert!(matches!(outcomes[..], [OpOutcome::Granted { .. }, OpOutcome::AgentLimit]));
}

#[test]
fn reports_replace_only_the_fields_that_they_contain() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    let unhealthy = |error: &str| AgentUpdate { health: Some(Health::new(false, "", error)), ..AgentUpdate::default() };
    log.fleet_time = FleetTime::from_ms(5_000);
    log.apply_batch(vec![report(1, unhealthy("a"))]);
    log.fleet_time = FleetTime::from_ms(9_000);
    log.apply_batch(vec![report(1, unhealthy("b"))]);
    let agent = log.fleet.agent_record(uid(1)).unwrap().clone();
    let health = agent.health.clone().unwrap();
    // `since` remains the wall time of the first report, because the agent has been unhealthy since then.
    assert_eq!((&*health.last_error, health.since), ("b", WallTime::from_ms(1_005_000)));
    assert_eq!((agent.capabilities, agent.description.labels().count()), (u64::MAX, 1));
    // A repeated report changes nothing and has no effects.
    let number = log.last_batch + 1;
    let again = log.apply(batch(NODE, log.epoch(), number, vec![report(1, unhealthy("b"))]));
    assert_eq!(again.effects, []);
    assert_eq!(log.fleet.agent_record(uid(1)), Some(&agent));
}

#[test]
fn a_failure_is_kept_after_a_rollback_until_the_failed_version_is_applied() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    let mut report_status = |n: u8, status, error: &str| {
        let update = AgentUpdate {
            config: Some(ConfigReport::new(hash(n).0.to_vec(), status, error)),
            ..AgentUpdate::default()
        };
        log.apply_batch(vec![report(1, update)]);
        log.fleet.agent_record(uid(1)).unwrap().config.clone()
    };
    report_status(1, ConfigStatus::Failed, "broken");
    let config = report_status(2, ConfigStatus::Applied, "");
    assert_eq!((config.failed_hash, &*config.error), (Some(hash(1)), "broken"));
    assert_eq!(config.status, ConfigStatus::Applied);
    let config = report_status(1, ConfigStatus::Applied, "");
    assert_eq!((config.failed_hash, &*config.error), (None, ""));
}

#[test]
fn a_report_that_makes_the_record_too_large_is_rejected() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    let before = log.fleet.agent_record(uid(1)).cloned();
    // A hash may have at most 64 bytes.
    let large = AgentUpdate { components_hash: Some(vec![1; 65]), ..AgentUpdate::default() };
    let label = |n: u32| LabelFields { key: format!("key-{n}").into(), value: "v".repeat(100).into(), scalar: true };
    let many_labels = AgentUpdate {
        description: Some(Arc::new(
            DescriptionFields { labels: (0..80).map(label).collect(), ..web_description().unpack() }.pack(),
        )),
        ..AgentUpdate::default()
    };
    let outcomes = log.apply_batch(vec![report(1, large), report(1, many_labels)]);
    assert_eq!(outcomes, [OpOutcome::TooLarge, OpOutcome::TooLarge]);
    assert_eq!(log.fleet.agent_record(uid(1)), before.as_ref());
}

#[test]
fn an_agent_is_visible_once_it_has_a_description() {
    let mut log = Log::with_node();
    log.put_group("all", 0, "*", Assign::Nothing);
    let is_visible = |log: &Log, n: u64| {
        let fleet = &log.fleet;
        let record = fleet.agent_record(uid(n)).unwrap();
        let exists = fleet.agent(uid(n)).is_some();
        assert_eq!(fleet.agents(None).any(|agent| agent.uid == uid(n)), exists);
        assert_eq!(fleet.undescribed_agents().all(|agent| agent.uid != uid(n)), exists);
        assert_eq!(fleet.desired(record).group.is_some(), exists);
        exists
    };
    log.claim(1);
    assert!(!is_visible(&log, 1));
    assert_eq!((log.fleet.agents_len(), log.fleet.agent_records_len()), (0, 1));
    let restart = log.outcome(dispatch(Target::Agent(uid(1)), 1_000));
    assert!(matches!(restart, Outcome::Rejected(_)), "{restart:?}");
    log.apply_batch(vec![report(1, env_update("prod"))]);
    assert!(is_visible(&log, 1));
    log.apply_batch(vec![claim_described(2, env_update("prod"))]);
    assert!(is_visible(&log, 2));
    assert_eq!((log.fleet.agents_len(), log.fleet.agent_records_len()), (2, 2));
    // A delayed claim does not overwrite newer data.
    log.apply_batch(vec![claim_described(2, env_update("dev"))]);
    assert_eq!(log.fleet.agent(uid(2)).unwrap().label("env"), Some(Some("prod")));
    // If the first report is too large, the session is granted, and the description follows later.
    let large = AgentUpdate { components_hash: Some(vec![1; 65]), ..env_update("prod") };
    let granted = log.apply_batch(vec![claim_described(3, large)]);
    assert!(matches!(granted[..], [OpOutcome::Granted { .. }]));
    assert!(!is_visible(&log, 3));
}

#[test]
fn a_change_of_uid_moves_the_record_and_queued_deliveries() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let queued = log.create_restart(Target::Agent(uid(1)));
    let sent = log.create_restart(Target::Agent(uid(1)));
    assert!(log.mark(sent, 1, MarkTo::Sent { fence, hash: None }));
    let rename = |from, to| SessionOp::Rename { from: uid(from), to: uid(to) };
    log.add_agent(3, "prod");
    assert_eq!(
        log.apply_batch(vec![rename(1, 3), rename(9, 2), rename(1, 2), rename(1, 2)]),
        [OpOutcome::NotOwner, OpOutcome::NotOwner, OpOutcome::Done, OpOutcome::NotOwner]
    );
    assert!(log.fleet.agent_record(uid(1)).is_none());
    let moved = log.fleet.agent_record(uid(2)).unwrap();
    assert_eq!(moved.session.map(|session| session.fence), Some(fence));
    assert_eq!(log.delivery_state(queued, 2), Some(DeliveryState::Queued));
    assert_eq!(log.delivery_state(queued, 1), None);
    assert_eq!(log.delivery_state(sent, 1), Some(DeliveryState::Sent));
    assert!(log.mark(sent, 1, MarkTo::Succeeded));
}

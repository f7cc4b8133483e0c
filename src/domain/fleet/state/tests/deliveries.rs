//! Tests dispatches and their deliveries, one per agent: creation from a selector, state
//! changes, expiry, cancellation and removal.

use super::*;
use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{CancelDispatch, ExpandDispatch, ExpireDeliveries};
use crate::records::{Counts, DeliveryError, DispatchState, ReleaseReason};
use crate::state::limits::{DELIVERIES_PER_ENTRY_MAX, DISPATCHES_MAX, EXPAND_SCAN_MAX, EXPIRY_MIN_MS};

fn sent(fence: Fence) -> MarkTo {
    MarkTo::Sent { fence, hash: None }
}

fn counts(log: &Log, id: DispatchId) -> Counts {
    log.fleet.dispatch(id).unwrap().counts
}

/// Applies the next step that creates deliveries for the agents that the dispatch's selector matches.
fn expand(log: &mut Log, id: DispatchId) -> Applied {
    let cursor = match log.fleet.dispatch(id).unwrap().state {
        DispatchState::Expanding { cursor } => cursor,
        other => panic!("{other:?}"),
    };
    log.apply(Proposal::ExpandDispatch(ExpandDispatch { dispatch: id, cursor }))
}

#[test]
fn a_delivery_finishes_once() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let id = log.create_restart(Target::Agent(uid(1)));
    assert!(!log.mark(id, 1, MarkTo::Succeeded), "the delivery was not sent yet");
    assert!(log.mark(id, 1, sent(fence)));
    assert!(!log.mark(id, 1, sent(fence)), "a delivery is sent only once");
    assert!(log.mark(id, 1, MarkTo::Succeeded));
    let unknown = MarkTo::Failed(DeliveryError::OutcomeUnknown);
    for late in [sent(fence), MarkTo::Succeeded, unknown] {
        assert!(!log.mark(id, 1, late));
    }
    let cancelled = log.outcome(Proposal::CancelDispatch(CancelDispatch { dispatch: id }));
    assert!(matches!(cancelled, Outcome::Deliveries { taken, .. } if taken.is_empty()));
    assert_eq!(log.delivery_state(id, 1), Some(DeliveryState::Succeeded));
    assert_eq!(counts(&log, id).succeeded, 1);
    let state = log.fleet.dispatch(id).unwrap().state;
    assert!(matches!(state, DispatchState::Done { .. }));
}

#[test]
fn an_old_fence_cannot_mark_a_delivery_as_sent() {
    let mut log = Log::with_node();
    let old_fence = log.add_agent(1, "prod");
    let id = log.create_restart(Target::Agent(uid(1)));
    let new_fence = log.claim(1);
    for fence in [old_fence, Fence(0), Fence(new_fence.0 + 1)] {
        assert!(!log.mark(id, 1, sent(fence)));
    }
    let other_node = NodeId(2);
    let epoch = log.register(other_node);
    let from_non_owner = Proposal::MarkDeliveries(MarkDeliveries {
        node: other_node,
        epoch,
        marks: vec![Mark { dispatch: id, agent: uid(1), to: sent(new_fence) }],
    });
    assert!(matches!(log.outcome(from_non_owner), Outcome::Deliveries { taken, .. } if taken.is_empty()));
    assert!(log.mark(id, 1, sent(new_fence)));
}

#[test]
fn another_node_finishes_a_delivery_only_after_its_sender_died() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let id = log.create_restart(Target::Agent(uid(1)));
    log.mark(id, 1, sent(fence));
    let other_node = NodeId(2);
    let epoch = log.register(other_node);
    let fail_from_other_node = |log: &mut Log| {
        let marks = vec![Mark { dispatch: id, agent: uid(1), to: MarkTo::Failed(DeliveryError::OutcomeUnknown) }];
        let proposal = MarkDeliveries { node: other_node, epoch, marks };
        match log.outcome(Proposal::MarkDeliveries(proposal)) {
            Outcome::Deliveries { taken, .. } => taken.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(fail_from_other_node(&mut log), 0);
    // Registering again ends the epoch in which `NODE` sent the delivery.
    log.register(NODE);
    assert_eq!(fail_from_other_node(&mut log), 1);
    assert_eq!(fail_from_other_node(&mut log), 0);
}

#[test]
fn a_selector_is_expanded_in_the_order_of_uids() {
    let mut log = Log::with_node();
    let agents = DELIVERIES_PER_ENTRY_MAX as u64 + 10;
    for n in 0..agents {
        log.add_agent(n, if n == 5 { "dev" } else { "prod" });
    }
    let incapable = AgentUpdate { capabilities: None, ..env_update("prod") };
    log.apply_batch(vec![claim_described(agents, incapable)]);
    log.claim(agents + 1);
    let id = log.create_restart(Target::Selector(selector("env!=dev")));
    assert_eq!(counts(&log, id), Counts::default());
    let step = expand(&mut log, id);
    assert!(
        matches!(&step.outcome, Outcome::Deliveries { taken, more: true } if taken.len() == DELIVERIES_PER_ENTRY_MAX)
    );
    let repeated = log.outcome(Proposal::ExpandDispatch(ExpandDispatch { dispatch: id, cursor: None }));
    assert_eq!(repeated, Outcome::Rejected(Rejection::CursorMoved));
    // An agent that is added during the expansion gets a delivery only if its uid follows the cursor.
    log.add_agent(agents + 5, "prod");
    assert!(matches!(expand(&mut log, id).outcome, Outcome::Deliveries { more: false, .. }));
    let totals = counts(&log, id);
    assert_eq!((totals.queued, totals.failed), (u32::try_from(agents).unwrap(), 1), "one agent lacks the capability");
    assert_eq!(log.delivery_state(id, 5), None);
    assert_eq!(log.delivery_state(id, agents), Some(DeliveryState::Failed(DeliveryError::LacksCapability)));
    assert_eq!(log.delivery_state(id, agents + 1), None, "agent is undescribed");
    assert_eq!(log.fleet.dispatch(id).unwrap().state, DispatchState::Active);
}

#[test]
fn an_expansion_without_matches_proceeds_in_steps_and_finishes() {
    let mut log = Log::with_node();
    let agent_count = EXPAND_SCAN_MAX as u64 + 100;
    for first in (0..agent_count).step_by(500) {
        let ops = (first..agent_count.min(first + 500)).map(|n| claim_described(n, env_update("prod")));
        log.apply_batch(ops.collect());
    }
    let id = log.create_restart(Target::Selector(selector("env=none")));
    assert!(matches!(expand(&mut log, id).outcome, Outcome::Deliveries { more: true, .. }));
    assert!(matches!(expand(&mut log, id).outcome, Outcome::Deliveries { more: false, .. }));
    let state = log.fleet.dispatch(id).unwrap().state;
    assert!(matches!(state, DispatchState::Done { .. }));
}

#[test]
fn after_the_deadline_queued_deliveries_expire_and_are_not_sent() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let create_expiring = |log: &mut Log| match log.outcome(dispatch(Target::Agent(uid(1)), 0)) {
        Outcome::Dispatch(dispatch) => dispatch.id,
        other => panic!("{other:?}"),
    };
    let (first, second) = (create_expiring(&mut log), create_expiring(&mut log));
    assert!(log.mark(second, 1, sent(fence)));
    log.fleet_time += EXPIRY_MIN_MS - 1;
    let early = log.outcome(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 100 }));
    assert!(matches!(early, Outcome::Deliveries { taken, more: false } if taken.is_empty()));
    log.fleet_time += 1;
    assert!(!log.mark(first, 1, sent(fence)), "its deadline has passed");
    log.fleet_time -= EXPIRY_MIN_MS;
    let expired = log.outcome(Proposal::ExpireDeliveries(ExpireDeliveries { limit: 100 }));
    assert!(
        matches!(expired, Outcome::Deliveries { taken, more: false } if taken == [0]),
        "fleet time does not decrease"
    );
    assert_eq!(log.delivery_state(first, 1), Some(DeliveryState::Expired));
    assert_eq!(log.delivery_state(second, 1), Some(DeliveryState::Sent));
}

#[test]
fn a_cancellation_proceeds_in_steps_and_keeps_sent_deliveries() {
    let mut log = Log::with_node();
    let fence = log.add_agent(0, "prod");
    for n in 1..=600 {
        log.add_agent(n, "prod");
    }
    let id = log.create_restart(Target::Selector(selector("*")));
    expand(&mut log, id);
    expand(&mut log, id);
    assert!(log.mark(id, 0, sent(fence)));
    let mut steps = 0;
    loop {
        steps += 1;
        match log.outcome(Proposal::CancelDispatch(CancelDispatch { dispatch: id })) {
            Outcome::Deliveries { more: true, .. } => {}
            Outcome::Deliveries { more: false, .. } => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(steps, 2);
    let totals = counts(&log, id);
    // Two expansion steps created 512 deliveries, and one of them was already sent.
    assert_eq!((totals.queued, totals.sent, totals.cancelled), (0, 1, 511));
    assert_eq!(log.fleet.dispatch(id).unwrap().state, DispatchState::Active);
    assert!(log.mark(id, 0, MarkTo::Succeeded));
}

#[test]
fn a_node_must_own_the_agent_to_fail_a_queued_delivery() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let id = log.create_restart(Target::Agent(uid(1)));
    let failed = MarkTo::Failed(DeliveryError::MailboxFull);
    let release = SessionOp::Release { uid: uid(1), fence, reason: ReleaseReason::Lost, last_sequence: None };
    log.apply_batch(vec![release]);
    assert!(!log.mark(id, 1, failed.clone()), "no node owns the agent");
    log.claim(1);
    assert!(log.mark(id, 1, failed));
}

#[test]
fn only_finished_dispatches_are_removed_at_the_limit() {
    let mut log = Log::with_node();
    let fence = log.add_agent(1, "prod");
    let first = log.create_restart(Target::Agent(uid(1)));
    log.mark(first, 1, sent(fence));
    log.mark(first, 1, MarkTo::Succeeded);
    for _ in 1..DISPATCHES_MAX {
        log.create_restart(Target::Agent(uid(1)));
    }
    let applied = log.apply(dispatch(Target::Agent(uid(1)), 1));
    assert!(matches!(applied.outcome, Outcome::Dispatch(_)));
    assert!(log.fleet.dispatch(first).is_none(), "the oldest finished dispatch is removed");
    assert!(applied.effects.contains(&Effect::DispatchChanged { dispatch: first }));
    let refused = log.outcome(dispatch(Target::Agent(uid(1)), 1));
    assert!(matches!(refused, Outcome::Rejected(Rejection::LimitReached { .. })));
    assert_eq!(Fleet::load(log.fleet.rows()).unwrap(), log.fleet);
}

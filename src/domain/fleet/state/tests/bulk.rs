//! Tests bulk dispatches, such as restarting many agents in batches: the planner and the steps that it proposes.

use std::ops::Range;

use proptest::prelude::Strategy;

use super::*;
use crate::bulk::{INCOMPLETE_MS, RECONNECT_MS, SETTLE_MS, plan};
use crate::outcome::Rejection;
use crate::proposal::{CancelDispatch, DispatchMove, ExpandDispatch, MoveDispatch};
use crate::records::{
    Bulk, BulkProgress, DeliveryError, Dispatch, DispatchState, Health, ReleaseReason, Selection, StopReason,
};

/// Builds the target of a restart in batches that covers `eligible` agents.
pub(super) fn target(selector: Option<Selector>, eligible: u32) -> Target {
    Target::Bulk(Box::new(Bulk {
        selection: selector.map_or(Selection::Agents, Selection::Selector),
        eligible,
        offline: 0,
        incapable: 0,
        in_batches: true,
        progress: BulkProgress::default(),
    }))
}

/// Generates a random step of a bulk dispatch, whose agents come from `agent`.
pub(super) fn any_move(agent: impl Strategy<Value = InstanceUid>) -> impl Strategy<Value = DispatchMove> {
    (0..8_u32, proptest::collection::vec(agent, 0..4)).prop_map(|(kind, agents)| match kind {
        0..3 => DispatchMove::Release { batch: kind, agents, unhealthy: Vec::new() },
        3 => DispatchMove::Skip(agents),
        4 => DispatchMove::Stop { reason: StopReason::Unhealthy, unhealthy: agents },
        _ => DispatchMove::Add(agents),
    })
}

/// Replaces the randomly generated id `dispatch` with the id of an open bulk dispatch, if there is one.
pub(super) fn aim(dispatch: &mut DispatchId, fleet: &Fleet) {
    if let Some(open) = fleet.open_bulk_dispatches().next() {
        *dispatch = open.id;
    }
}

/// A test fixture: a bulk dispatch that restarts connected agents in batches.
struct BulkRestart {
    log: Log,
    id: DispatchId,
}

impl BulkRestart {
    /// Connects this many agents and creates the restart, without adding any deliveries to it.
    fn create(agents: u32, selector: Option<Selector>) -> Self {
        let mut log = Log::with_node();
        for n in 0..agents {
            log.add_agent(n.into(), "prod");
        }
        let id = log.create_restart(target(selector, agents));
        Self { log, id }
    }

    /// Connects this many agents and creates a restart with a delivery for each of them.
    fn with_agents(agents: u32) -> Self {
        let mut restart = Self::create(agents, None);
        for n in 0..agents.into() {
            restart.add(n..n + 1);
        }
        restart
    }

    fn add(&mut self, agents: Range<u64>) -> Outcome {
        self.apply(DispatchMove::Add(agents.map(uid).collect()))
    }

    fn apply(&mut self, to: DispatchMove) -> Outcome {
        self.log.outcome(Proposal::MoveDispatch(MoveDispatch { dispatch: self.id, to }))
    }

    fn dispatch_record(&self) -> &Dispatch {
        self.log.fleet.dispatch(self.id).unwrap()
    }

    fn progress(&self) -> &BulkProgress {
        &self.dispatch_record().target.bulk().unwrap().progress
    }

    /// Applies the planner's next step, if there is one. Returns the delay before that step in milliseconds.
    fn step(&mut self) -> Option<u64> {
        let plan = plan(&self.log.fleet, self.dispatch_record(), self.log.fleet_time)?;
        self.log.fleet_time += plan.after_ms;
        for to in plan.moves {
            assert!(matches!(self.apply(to), Outcome::Deliveries { .. }));
        }
        Some(plan.after_ms)
    }

    fn fence(&self, n: u64) -> Option<Fence> {
        Some(self.log.fleet.agent(uid(n))?.session?.fence)
    }

    /// Completes the restart of each connected agent whose delivery was released. Returns the number of these agents.
    fn restart_released(&mut self) -> usize {
        let agents = 0..self.log.fleet.agents_len() as u64;
        agents
            .filter(|n| {
                let sent = self.fence(*n).map(|fence| MarkTo::Sent { fence, hash: None });
                sent.is_some_and(|sent| self.log.mark(self.id, *n, sent))
                    && self.log.mark(self.id, *n, MarkTo::Succeeded)
            })
            .count()
    }

    fn set_health(&mut self, n: u64, healthy: bool) {
        let health = Some(Health::new(healthy, "", ""));
        self.log.apply_batch(vec![report(n, AgentUpdate { health, ..AgentUpdate::default() })]);
    }

    fn disconnect(&mut self, n: u64, reason: ReleaseReason) {
        let fence = self.fence(n).unwrap();
        self.log.apply_batch(vec![SessionOp::Release { uid: uid(n), fence, reason, last_sequence: None }]);
    }

    fn pass_confirm_timeout(&mut self) {
        self.log.fleet_time += self.log.fleet.rollout_rules().confirm_timeout_ms;
    }
}

#[test]
fn batches_double_up_to_a_quarter_of_the_agents() {
    let mut restart = BulkRestart::with_agents(1_200);
    let mut sizes = Vec::new();
    while restart.step().is_some() {
        assert_eq!(restart.step(), None, "the batch is not finished");
        sizes.push(restart.restart_released());
    }
    assert_eq!(sizes, [10, 20, 40, 80, 160, 300, 300, 290]);
    assert_eq!(restart.log.fleet.open_bulk_dispatches().count(), 0);
}

#[test]
fn the_next_batch_waits_until_agents_are_healthy_again() {
    let mut restart = BulkRestart::with_agents(25);
    assert_eq!(restart.step(), Some(0));
    assert_eq!(restart.log.fleet.sendable_to(uid(9)).count(), 1);
    assert_eq!(restart.log.fleet.sendable_to(uid(10)).count(), 0);
    restart.restart_released();
    restart.set_health(4, false);
    restart.disconnect(5, ReleaseReason::Goodbye);
    assert_eq!(restart.step(), None);
    restart.set_health(4, true);
    assert_eq!(restart.step(), Some(SETTLE_MS));
    assert!(restart.progress().unhealthy.is_empty());
}

#[test]
fn failures_of_all_batches_add_up_and_stop_the_restart() {
    let mut restart = BulkRestart::with_agents(400);
    restart.step();
    restart.restart_released();
    restart.set_health(1, false);
    restart.disconnect(2, ReleaseReason::Lost);
    restart.pass_confirm_timeout();
    restart.step();
    assert_eq!(restart.restart_released(), 20, "two failures are tolerated");
    // Agent 3 belongs to the finished first batch, so its bad health is not attributed to the restart.
    restart.set_health(3, false);
    restart.set_health(11, false);
    restart.pass_confirm_timeout();
    restart.step();
    assert_eq!(restart.progress().stopped, Some(StopReason::Unhealthy));
    assert_eq!(restart.progress().unhealthy, [1, 2, 11].map(uid));
    // The first two batches restarted 10 + 20 of the 400 agents.
    assert_eq!(restart.dispatch_record().counts.cancelled, 370);
}

#[test]
fn an_agent_that_disconnects_before_its_restart_is_skipped() {
    let mut restart = BulkRestart::with_agents(12);
    restart.disconnect(0, ReleaseReason::Lost);
    restart.step();
    restart.disconnect(1, ReleaseReason::Lost);
    assert_eq!(restart.restart_released(), 9);
    restart.step();
    assert_eq!(restart.restart_released(), 1);
    assert_eq!(restart.step(), Some(RECONNECT_MS));
    let offline = Some(DeliveryState::Failed(DeliveryError::Offline));
    assert_eq!(restart.log.delivery_state(restart.id, 0), offline);
    assert!(matches!(restart.dispatch_record().state, DispatchState::Done { .. }));
}

#[test]
fn a_restart_by_selector_waits_for_offline_agents_and_uses_batches() {
    let mut restart = BulkRestart::create(30, Some(selector("*")));
    for n in 0..30 {
        restart.disconnect(n, ReleaseReason::Lost);
    }
    restart.log.apply(Proposal::ExpandDispatch(ExpandDispatch { dispatch: restart.id, cursor: None }));
    assert_eq!(restart.step(), None);
    for n in 0..30 {
        restart.log.claim(n);
    }
    restart.step();
    assert_eq!(restart.restart_released(), 10);
}

#[test]
fn no_agent_is_restarted_if_the_list_of_agents_is_incomplete() {
    let mut restart = BulkRestart::create(12, None);
    restart.add(0..11);
    restart.add(0..11);
    let release = DispatchMove::Release { batch: 1, agents: vec![uid(0)], unhealthy: Vec::new() };
    let rejected = Outcome::Rejected(Rejection::CursorMoved);
    assert_eq!(restart.apply(release), rejected);
    assert_eq!(restart.step(), Some(INCOMPLETE_MS));
    assert_eq!(restart.add(11..12), rejected);
    assert_eq!(restart.progress().stopped, Some(StopReason::Incomplete));
    assert_eq!(restart.dispatch_record().counts.cancelled, 11);
}

#[test]
fn an_interrupted_cancellation_is_completed() {
    // One entry cancels at most 256 deliveries, so the planner has to cancel the rest.
    let mut restart = BulkRestart::with_agents(300);
    restart.log.apply(Proposal::CancelDispatch(CancelDispatch { dispatch: restart.id }));
    restart.step();
    assert_eq!(restart.dispatch_record().counts.cancelled, 300);
    assert_eq!(restart.progress().stopped, Some(StopReason::Cancelled));
}

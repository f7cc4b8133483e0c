//! Plans the next step of a bulk dispatch, such as a restart of many agents. The plan is a pure function of the
//! replicated state (the fleet) and the time.
//!
//! A *dispatch* is an operator's command to agents, and a *delivery* is one agent's share of it. A dispatch is *bulk*
//! if it has a fixed set of agents or runs in batches. Its deliveries are *held* until their batch is released.
//!
//! A restart begins with [`FIRST_BATCH`] agents. Each batch is twice as large as the one before, up to a quarter of
//! all agents, and opens when the agents of the previous one are healthy again or have run out of time. Disconnected
//! agents do not count towards the batch size.

use ampora_ids::InstanceUid;
use ampora_time::FleetTime;

use crate::proposal::DispatchMove;
use crate::records::{
    Bulk, Delivery, DeliveryError, DeliveryState, Dispatch, DispatchState, ReleaseReason, StopReason,
};
use crate::state::Fleet;
use crate::state::limits::{DELIVERIES_PER_ENTRY_MAX, FAILURES_MAX};

/// The size of the first batch. A restart runs in batches if it has more agents than this.
pub const FIRST_BATCH: u32 = 10;

/// How long the result of a batch must stay the same before the next step.
///
/// A restart is confirmed before the new process's health reaches the Raft log, so an agent may briefly seem healthy.
pub const SETTLE_MS: u64 = 2_000;

/// How long a dispatch for a fixed set of agents waits for disconnected ones before it skips them. Agents disconnect
/// briefly when their node fails.
pub const RECONNECT_MS: u64 = 30_000;

/// How long a dispatch for a fixed set of agents may remain incomplete before it is stopped.
///
/// A large set is added over several Raft log entries, so the creation of a dispatch can be interrupted halfway.
pub const INCOMPLETE_MS: u64 = 60_000;

const NO_DELAY_MS: u64 = 0;

/// The next step of a bulk dispatch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BulkStep {
    /// The step is taken once [`plan`] has returned the same kind of step for this long.
    pub after_ms: u64,
    /// The changes to the dispatch, in order. Each is proposed as one log entry. There is at least one.
    pub moves: Vec<DispatchMove>,
}

/// Returns the next step at `now` on the replicated monotonic clock; `None` while the dispatch waits for agents.
pub fn plan(fleet: &Fleet, dispatch: &Dispatch, now: FleetTime) -> Option<BulkStep> {
    let bulk = dispatch.target.bulk()?;
    let has_selector = dispatch.target.selector().is_some();
    let stop_step = |after_ms, reason, unhealthy| {
        // Each `Stop` cancels only a limited number of deliveries.
        let entry_count = (dispatch.counts.queued as usize).div_ceil(DELIVERIES_PER_ENTRY_MAX);
        let moves = vec![DispatchMove::Stop { reason, unhealthy }; entry_count.max(1)];
        Some(BulkStep { after_ms, moves })
    };
    match dispatch.state {
        // The deliveries are still being created.
        DispatchState::Expanding { .. } if !has_selector => {
            return stop_step(INCOMPLETE_MS, StopReason::Incomplete, Vec::new());
        }
        DispatchState::Active if dispatch.counts.queued > 0 => {}
        DispatchState::Expanding { .. } | DispatchState::Active | DispatchState::Done { .. } => {
            return None;
        }
    }
    if let Some(reason) = bulk.progress.stopped {
        return stop_step(NO_DELAY_MS, reason, Vec::new());
    }
    let mut unhealthy = Vec::new();
    if bulk.in_batches {
        unhealthy = unhealthy_after_batch(fleet, dispatch, bulk, now)?;
        let limit = fleet.rollout_rules().block_after_failures as usize;
        if unhealthy.len() >= limit.clamp(1, FAILURES_MAX) {
            return stop_step(SETTLE_MS, StopReason::Unhealthy, unhealthy);
        }
    }
    if let Some(release) = next_batch(fleet, dispatch, bulk, &unhealthy) {
        return Some(release);
    }
    if has_selector {
        return None;
    }
    let queued = fleet.queued_agents(dispatch.id);
    let offline: Vec<_> = queued.filter(|uid| !is_connected(fleet, *uid)).collect();
    split_into_entries(RECONNECT_MS, &offline, DispatchMove::Skip)
}

/// Returns the step that releases the next batch of held deliveries; `None` if none of their agents is connected.
fn next_batch(fleet: &Fleet, dispatch: &Dispatch, bulk: &Bulk, unhealthy: &[InstanceUid]) -> Option<BulkStep> {
    // Batches are numbered from 1, and the current one has finished by now.
    let finished_batches = bulk.progress.batch;
    let (size, after_ms) = match (bulk.in_batches, finished_batches) {
        (false, _) => (u32::MAX, NO_DELAY_MS),
        (true, 0) => (FIRST_BATCH, NO_DELAY_MS),
        (true, _) => {
            let doubled = FIRST_BATCH.saturating_mul(2_u32.saturating_pow(finished_batches));
            (doubled.min(bulk.eligible / 4).max(FIRST_BATCH), SETTLE_MS)
        }
    };
    let agents: Vec<_> = fleet
        .deliveries(dispatch.id, None)
        .filter(|delivery| delivery.state == DeliveryState::Held)
        .map(|delivery| delivery.agent)
        .filter(|uid| is_connected(fleet, *uid))
        .take(size as usize)
        .collect();
    split_into_entries(after_ms, &agents, |agents| DispatchMove::Release {
        batch: finished_batches.saturating_add(1),
        agents,
        unhealthy: unhealthy.to_vec(),
    })
}

/// Builds a step with one entry per [`DELIVERIES_PER_ENTRY_MAX`] agents; `None` if there are no agents.
fn split_into_entries(
    after_ms: u64,
    agents: &[InstanceUid],
    to_move: impl Fn(Vec<InstanceUid>) -> DispatchMove,
) -> Option<BulkStep> {
    let moves = agents.chunks(DELIVERIES_PER_ENTRY_MAX).map(Vec::from).map(to_move).collect();
    (!agents.is_empty()).then_some(BulkStep { after_ms, moves })
}

/// Returns the unhealthy agents of this batch and of earlier ones.
///
/// Returns `None` while an agent of this batch waits for its restart or still has time to recover.
fn unhealthy_after_batch(fleet: &Fleet, dispatch: &Dispatch, bulk: &Bulk, now: FleetTime) -> Option<Vec<InstanceUid>> {
    let timeout_ms = fleet.rollout_rules().confirm_timeout_ms;
    let mut unhealthy = bulk.progress.unhealthy.clone();
    for delivery in fleet.deliveries(dispatch.id, None) {
        if delivery.state == DeliveryState::Queued && is_connected(fleet, delivery.agent) {
            return None;
        }
        if let Some(sent_at_fleet_time) = delivery.sent_at_fleet_time
            && sent_at_fleet_time >= bulk.progress.opened_at
            && !has_recovered(fleet, delivery)
        {
            if now < sent_at_fleet_time + timeout_ms {
                return None;
            }
            unhealthy.push(delivery.agent);
        }
    }
    unhealthy.truncate(FAILURES_MAX);
    Some(unhealthy)
}

/// Returns `true` if an agent that was sent a restart is connected and does not report bad health.
fn has_recovered(fleet: &Fleet, delivery: &Delivery) -> bool {
    let is_confirmed = delivery.state == DeliveryState::Succeeded;
    // These errors come from a node or a connection, not from the agent, so the agent's current health decides.
    let is_unobserved =
        matches!(delivery.state, DeliveryState::Failed(DeliveryError::OutcomeUnknown | DeliveryError::Unconfirmed));
    let Some(agent) = fleet.agent(delivery.agent) else {
        return is_confirmed;
    };
    if !fleet.session_valid(agent) {
        // An agent that came back and was then shut down, like a pod that is scaled away, has not failed.
        let disconnect_reason = agent.released().map(|released| released.reason);
        return is_confirmed && disconnect_reason == Some(ReleaseReason::Goodbye);
    }
    (is_confirmed || is_unobserved) && agent.health.as_ref().is_none_or(|health| health.healthy)
}

/// Returns `true` if an agent has a valid session and is not recorded as having missed its heartbeats.
pub(crate) fn is_connected(fleet: &Fleet, uid: InstanceUid) -> bool {
    fleet.agent(uid).is_some_and(|agent| fleet.session_valid(agent) && fleet.silence(agent).is_none())
}

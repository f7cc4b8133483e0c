//! Hands queued deliveries to the sessions that this node owns. A *delivery* is the share of a dispatch for one
//! agent, and a *mark* is a proposed change of its state.
//!
//! The task is level-triggered: each run reads the fleet, so the next run recovers from a crash at any point. A restart
//! or custom message is marked as sent before it is written to the agent's connection (at most once); a configuration
//! push is marked afterwards (at least once).

pub mod accepted;
mod at_most_once;
mod in_doubt;
mod restarts;

use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::names;
use ampora_cluster::origin;
use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{Mark, MarkDeliveries, MarkTo};
use ampora_fleet::records::{ConfigStatus, Delivery, DeliveryError, DispatchAction, Transport};
use ampora_fleet::state::Fleet;
use ampora_ids::{DispatchId, Fence, InstanceUid};
use ampora_proto::session::{DeliveryId, DeliveryRefusal, SessionEvent, still_unhealthy};
use ampora_proto::wire;
use at_most_once::OneTimeAction;
use in_doubt::{InDoubt, MarkStatus};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::Offers;
use crate::node::LocalNode;
use crate::node::changes::{AgentSet, DeliveryChanges};
use crate::sessions::agent::{Agent, ConnectionState};

/// The maximum number of marks per Raft log entry.
pub const MARKS_MAX: usize = 256;

/// The retry interval for marks that could not be committed.
const MARK_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between checks whether cluster time has jumped.
const JUMP_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Delivery outcomes that are not committed yet. Each sent delivery adds at most one.
#[derive(Debug, Default)]
pub struct PendingMarks {
    marks: Mutex<Vec<Mark>>,
    wake: Notify,
    /// Deliveries whose `Sent` mark may or may not have been committed.
    in_doubt: InDoubt,
}

impl PendingMarks {
    /// Queues a mark for each session event that ends a delivery.
    pub fn finish_deliveries(&self, agent: InstanceUid, events: Vec<SessionEvent>) {
        // Most messages have no events.
        if events.is_empty() {
            return;
        }
        let marks: Vec<_> = events.into_iter().filter_map(|event| mark_for_event(agent, event)).collect();
        if !marks.is_empty() {
            self.marks.lock().extend(marks);
            self.wake.notify_one();
        }
    }

    /// Returns the number of pending marks.
    pub fn backlog_len(&self) -> usize {
        self.marks.lock().len()
    }

    fn add(&self, mark: Mark) {
        self.marks.lock().push(mark);
        self.wake.notify_one();
    }
}

/// Turns session events into marks. If this node no longer owns the agent, the outcome of a
/// push is read from the fleet.
pub(crate) fn finish(offers: &Offers, uid: InstanceUid, state: &ConnectionState, events: Vec<SessionEvent>) {
    let events = fail_timed_out_restarts(offers, uid, events);
    if events.is_empty() {
        return;
    }
    if state.ownership.is_owned() {
        offers.pending_marks.finish_deliveries(uid, events);
        return;
    }
    let view = offers.node.consensus.view();
    let (pushes, rest) = events
        .into_iter()
        .partition(|event| matches!(event, SessionEvent::PushSucceeded(_) | SessionEvent::PushUnconfirmed(_)));
    offers.pending_marks.finish_deliveries(uid, rest);
    let pushes: Vec<SessionEvent> = pushes;
    for mark in pushes.into_iter().filter_map(|event| mark_for_event(uid, event)) {
        let delivery = view.fleet.delivery(mark.dispatch, uid);
        let to = delivery.map(|delivery| infer_outcome(&view.fleet, delivery));
        offers.pending_marks.add(Mark { to: to.unwrap_or(mark.to), ..mark });
    }
}

/// Marks timed-out restarts as failed, with an explanation, and returns all other events.
fn fail_timed_out_restarts(offers: &Offers, agent: InstanceUid, mut events: Vec<SessionEvent>) -> Vec<SessionEvent> {
    for event in events.extract_if(.., |event| matches!(event, SessionEvent::RestartTimedOut(_))) {
        let view = offers.node.consensus.view();
        let error = restarts::timeout_error(&view.fleet, agent, offers.node.clock.wall_time());
        if let Some(mark) = mark_for_event(agent, event) {
            offers.pending_marks.add(Mark { to: MarkTo::Failed(error), ..mark });
        }
    }
    events
}

fn mark_for_event(agent: InstanceUid, event: SessionEvent) -> Option<Mark> {
    let (id, to) = match event {
        SessionEvent::RestartConfirmed(id) | SessionEvent::PushSucceeded(id) | SessionEvent::MessageWritten(id) => {
            (id, MarkTo::Succeeded)
        }
        SessionEvent::MessageLost(id) => (id, MarkTo::Failed(DeliveryError::OutcomeUnknown)),
        SessionEvent::RestartTimedOut(id)
        | SessionEvent::RestartUnconfirmed(id)
        | SessionEvent::PushUnconfirmed(id) => (id, MarkTo::Failed(DeliveryError::Unconfirmed)),
        SessionEvent::PushFailed(id, text) => {
            let text = crate::reports::convert::clip_error(&text);
            (id, MarkTo::Failed(DeliveryError::AgentFailed(text)))
        }
        SessionEvent::PushUnassigned(id) => (id, MarkTo::Failed(DeliveryError::NothingAssigned)),
        SessionEvent::Unsupported(id) => (id, MarkTo::Failed(DeliveryError::LacksCapability)),
        SessionEvent::GapSeen | SessionEvent::FullStateRequested | SessionEvent::ComponentsRequested => return None,
    };
    Some(Mark { dispatch: DispatchId(id.0), agent, to })
}

/// Converts a session's refusal of a delivery into the error that the fleet records.
fn to_delivery_error(error: &DeliveryRefusal) -> DeliveryError {
    match error {
        DeliveryRefusal::Unsupported => DeliveryError::LacksCapability,
        DeliveryRefusal::NothingDesired => DeliveryError::NothingAssigned,
        DeliveryRefusal::MailboxFull => DeliveryError::MailboxFull,
    }
}

/// Hands deliveries to the sessions of WebSocket agents whenever the fleet changes, until `stop` is cancelled.
pub async fn drive_deliveries(offers: Arc<Offers>, stop: CancellationToken) {
    let latest_jump = || offers.node.consensus.view().fleet.clock_record().jump;
    let mut seen_jump = latest_jump();
    let mut jump_check = tokio::time::interval(JUMP_CHECK_INTERVAL);
    jump_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let any_in_doubt = !offers.pending_marks.in_doubt.is_empty();
        let DeliveryChanges { agents, dispatches_changed } = tokio::select! {
            changes = offers.node.changes.next_deliveries() => changes,
            () = tokio::time::sleep(MARK_RETRY_INTERVAL), if any_in_doubt => {
                in_doubt::resolve_departed(&offers);
                let unresolved = offers.pending_marks.in_doubt.all().into_iter();
                let agents = AgentSet::Named(unresolved.map(|(uid, _)| uid).collect());
                DeliveryChanges { agents, dispatches_changed: false }
            }
            _ = jump_check.tick() => {
                let jump = latest_jump();
                if std::mem::replace(&mut seen_jump, jump) == jump {
                    continue;
                }
                // A corrected clock makes the deliveries valid again that had looked expired.
                DeliveryChanges { agents: AgentSet::All, dispatches_changed: false }
            }
            () = stop.cancelled() => return,
        };
        if dispatches_changed {
            accepted::count_new_deliveries(&offers);
        }
        let uids = match agents {
            AgentSet::Named(uids) => uids.into_iter().collect(),
            AgentSet::All => offers.sessions.registry.uids(),
        };
        for uid in uids {
            if has_pending_deliveries(&offers, uid)
                && offers.sessions.registry.transport(uid) == Some(Transport::WebSocket)
            {
                hand_over(&offers, uid).await;
            }
        }
    }
}

/// Proposes pending marks until `stop` is cancelled.
pub async fn drive_marks(offers: Arc<Offers>, stop: CancellationToken) {
    let mut tick = tokio::time::interval(MARK_RETRY_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = offers.pending_marks.wake.notified() => {}
            // Retry marks that could not be committed.
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        while offers.node.may_act() {
            let marks: Vec<_> = {
                let mut marks = offers.pending_marks.marks.lock();
                let count = marks.len().min(MARKS_MAX);
                marks.drain(..count).collect()
            };
            if marks.is_empty() {
                break;
            }
            if propose_marks(&offers.node, marks.clone()).await.is_none() {
                offers.pending_marks.marks.lock().extend(marks);
                break;
            }
        }
    }
}

/// Whether deliveries wait for this agent.
pub fn has_pending_deliveries(offers: &Offers, uid: InstanceUid) -> bool {
    let is_in_doubt =
        !offers.pending_marks.in_doubt.is_empty() && !offers.pending_marks.in_doubt.dispatches_of(uid).is_empty();
    is_in_doubt || offers.node.consensus.view().fleet.sendable_to(uid).next().is_some()
}

/// Hands an agent's queued deliveries to its session.
///
/// The delivery task calls this for WebSocket agents. For polling agents, each poll calls it.
pub async fn hand_over(offers: &Offers, uid: InstanceUid) {
    let Some(agent) = offers.sessions.registry.get(uid) else {
        return;
    };
    let view = offers.node.consensus.view();
    let mut dispatches: Vec<_> = offers.pending_marks.in_doubt.dispatches_of(uid);
    dispatches.extend(view.fleet.sendable_to(uid));
    // Deliver in creation order, without duplicates.
    dispatches.sort_unstable();
    dispatches.dedup();
    for dispatch in dispatches {
        let Some(fence) = agent.fence() else { return };
        if !offers.node.may_act() {
            return;
        }
        let Some(action) = view.fleet.dispatch(dispatch).map(|record| record.action.clone()) else {
            offers.pending_marks.in_doubt.forget(uid, dispatch);
            continue;
        };
        match action {
            DispatchAction::Restart => {
                if mutants::is_active(Mutant::RestartBeforeMark) {
                    if at_most_once::queue(&agent, dispatch, fence, OneTimeAction::Restart).is_ok() {
                        let _ = mark_sent(&offers.node, dispatch, uid, fence, None).await;
                    }
                    continue;
                }
                at_most_once::send(offers, &agent, dispatch, fence, OneTimeAction::Restart).await;
            }
            DispatchAction::PushConfig => push_config(offers, &view.fleet, dispatch, &agent, fence).await,
            DispatchAction::CustomMessage { capability, message_type, data } => {
                // Later deliveries wait too, to preserve the order.
                if !agent.can_queue_message() {
                    return;
                }
                let action = OneTimeAction::CustomMessage(wire::CustomMessage {
                    capability: capability.to_string(),
                    r#type: message_type.to_string(),
                    data: data.into(),
                });
                at_most_once::send(offers, &agent, dispatch, fence, action).await;
            }
        }
    }
}

/// Marks an at-most-once delivery as sent. Returns whether the caller has the exclusive right to
/// write it.
async fn acquire_right_to_write(offers: &Offers, dispatch: DispatchId, uid: InstanceUid, fence: Fence) -> bool {
    let Some(attempt) = offers.pending_marks.in_doubt.begin(uid, dispatch) else {
        return false;
    };
    let was_queued = in_doubt::check(offers, dispatch, uid, Some(fence)) == MarkStatus::Queued;
    if was_queued {
        match mark_sent(&offers.node, dispatch, uid, fence, None).await {
            Some(true) => {
                attempt.resolve();
                return true;
            }
            // The proposal may have reached the leader twice, in which case its first copy took effect.
            Some(false) => {}
            None => return false,
        }
    }
    // If the mark came from this attempt, or from an earlier one that ended in doubt, nothing has been written yet.
    let is_unwritten = attempt.resolve() || was_queued;
    is_unwritten && in_doubt::check(offers, dispatch, uid, Some(fence)) == MarkStatus::SentHere
}

/// Tells the session to offer the desired configuration again, and then marks the delivery as sent.
async fn push_config(offers: &Offers, fleet: &Fleet, dispatch: DispatchId, agent: &Agent, fence: Fence) {
    let uid = agent.uid;
    let Some(attempt) = offers.pending_marks.in_doubt.begin(uid, dispatch) else {
        return;
    };
    if attempt.was_in_doubt && in_doubt::check(offers, dispatch, uid, Some(fence)) != MarkStatus::Queued {
        // Already pushed and marked; the session is waiting for the agent's status.
        attempt.resolve();
        return;
    }
    let desired = fleet.agent(uid).and_then(|record| Some(record.hash_of(&fleet.desired(record).version?)));
    let Some(hash) = desired else {
        fail(offers, dispatch, uid, DeliveryError::NothingAssigned);
        attempt.resolve();
        return;
    };
    match agent.push_config(DeliveryId(dispatch.0)) {
        // After a crash between the write and the mark, the push is repeated.
        Ok(()) => {
            let took_effect = mark_sent(&offers.node, dispatch, uid, fence, Some(hash)).await;
            if took_effect == Some(true) {
                record_dispatch_age(&offers.node, dispatch);
            }
            if took_effect.is_some() {
                attempt.resolve();
            }
        }
        Err(error) => {
            fail(offers, dispatch, uid, to_delivery_error(&error));
            attempt.resolve();
        }
    }
}

/// Queues a mark that fails the delivery with `error`.
fn fail(offers: &Offers, dispatch: DispatchId, agent: InstanceUid, error: DeliveryError) {
    offers.pending_marks.add(Mark { dispatch, agent, to: MarkTo::Failed(error) });
}

/// Proposes a `Sent` mark. Returns whether it took effect, or `None` if that is unknown.
async fn mark_sent(
    node: &LocalNode,
    dispatch: DispatchId,
    agent: InstanceUid,
    fence: Fence,
    hash: Option<ampora_ids::ConfigHash>,
) -> Option<bool> {
    let mark = Mark { dispatch, agent, to: MarkTo::Sent { fence, hash } };
    let effective_indices = propose_marks(node, vec![mark]).await?;
    Some(!effective_indices.is_empty())
}

fn record_dispatch_age(node: &LocalNode, dispatch: DispatchId) {
    if let Some(record) = node.consensus.view().fleet.dispatch(dispatch) {
        let age_ms = node.clock.wall_time().ms_since(record.created_at);
        metrics::histogram!(names::DISPATCH_ENVELOPE_AGE).record(Duration::from_millis(age_ms).as_secs_f64());
    }
}

/// Proposes marks. Returns the indices of those that took effect, or `None` if the outcome is unknown.
async fn propose_marks(node: &LocalNode, marks: Vec<Mark>) -> Option<Vec<u16>> {
    let epoch = node.liveness.epoch();
    let proposal = MarkDeliveries { node: node.id, epoch, marks };
    let origin = origin::of_node(node.id);
    match node.consensus.propose(origin, proposal).await {
        Ok(Ok(changed)) => Some(changed.taken),
        Ok(Err(Rejection::Fenced(_))) => {
            // The marks can be proposed again in the next epoch.
            node.liveness.recheck(epoch);
            None
        }
        Ok(Err(rejection)) => {
            tracing::error!(%rejection, "delivery marks were rejected");
            Some(Vec::new())
        }
        Err(error) => {
            tracing::debug!(%error, "cannot commit delivery marks");
            None
        }
    }
}

/// Returns the final state of a sent delivery, as far as it can be derived from the agent's record.
pub fn infer_outcome(fleet: &Fleet, delivery: &Delivery) -> MarkTo {
    let Some(hash) = delivery.sent_hash else {
        return MarkTo::Failed(DeliveryError::OutcomeUnknown);
    };
    let Some(record) = fleet.agent_record(delivery.agent) else {
        return MarkTo::Failed(DeliveryError::AgentForgotten);
    };
    let config = &record.config;
    let bad_health = record.health.as_ref().filter(|health| !health.healthy);
    if config.status == ConfigStatus::Failed {
        MarkTo::Failed(DeliveryError::AgentFailed(config.error.clone()))
    } else if config.reported_hash.as_deref() == Some(&hash.0[..]) {
        bad_health.map_or(MarkTo::Succeeded, |health| {
            let text = still_unhealthy(&health.last_error, &health.status);
            MarkTo::Failed(DeliveryError::AgentFailed(text.into()))
        })
    } else {
        MarkTo::Failed(DeliveryError::Unconfirmed)
    }
}

//! Passes events to an agent's [`crate::sessions::ownership`] and carries out the resulting actions.
//!
//! The caller holds the agent's lock. Actions only change that agent and add to queues, so they never wait.

use ampora_base::tasks::critical;
use ampora_fleet::records::ReleaseReason;
use ampora_history::event::DisconnectReason;
use ampora_ids::{Fence, InstanceUid};
use ampora_proto::identity::Sender;
use ampora_proto::session::ConnectionKey;

use super::Owner;
use super::barred::barred_in;
use crate::offers::{delivery, desired};
use crate::reports::{Reports, recorder};
use crate::sessions::Sessions;
use crate::sessions::agent::{Agent, ConnectionState, OTHER_NODE, POLLS};
use crate::sessions::ownership::{OwnershipAction as Action, OwnershipEvent, SessionEnd};

/// Passes an event to the ownership state machine and performs its actions. Returns `true` if the caller must start a
/// claim, which only `ClaimWanted` and `SessionEnded` can require.
pub(crate) fn apply(owner: &Owner, uid: InstanceUid, state: &mut ConnectionState, event: OwnershipEvent) -> bool {
    // A panic in the middle of a transition could leave this node acting for an agent that it does not own, so it must
    // end the process.
    critical("session ownership", || transition(owner, uid, state, event))
}

fn transition(owner: &Owner, uid: InstanceUid, state: &mut ConnectionState, event: OwnershipEvent) -> bool {
    let actions = state.ownership.handle(event);
    if !state.ownership.is_owned() {
        state.session.set_owned(false);
    }
    for action in &actions {
        perform(owner, uid, state, *action);
    }
    // Have the agent's missing bodies collected (see `reports::body_nodes`). That is unnecessary if the claim created
    // the record with its first report, which stored the bodies, unless the disk refused them.
    if let OwnershipEvent::Granted(grant) = event
        && state.ownership.fence() == Some(grant.fence)
        && (!grant.created || !grant.reported || owner.reports.bodies.is_dropping())
    {
        owner.reports.awaiting_bodies.lock().insert(uid);
    }
    if !state.ownership.is_connected() {
        state.last_seen = state.silent_since();
        state.socket = None;
        state.pending_description = None;
    }
    actions.contains(&Action::Claim)
}

fn perform(owner: &Owner, uid: InstanceUid, state: &mut ConnectionState, action: Action) {
    match action {
        // A claim has to wait for a commit, so the caller starts it after releasing the agent's lock.
        Action::Claim => {}
        Action::SettleClaim => {
            let record = || owner.node.consensus.view().fleet.agent_record(uid).cloned();
            owner.reports.batches.finish_claim(uid, record);
        }
        Action::Begin(fence) => begin_session(&owner.reports, uid, state, fence),
        Action::RecordConnect(fence) => {
            let view = owner.node.consensus.view();
            let record = view.fleet.agent_record(uid).map(|record| &**record);
            recorder::record_connected(&owner.reports, uid, state, fence, record);
        }
        Action::RecordDisconnect(fence, reason) => {
            let reason = DisconnectReason::from_release(reason, owner.node.id);
            recorder::record_disconnected(&owner.reports, uid, state, fence, reason);
        }
        Action::RecordEnd(fence, end) => {
            let reason = match end {
                SessionEnd::Taken | SessionEnd::Vacant => DisconnectReason::Moved,
                SessionEnd::Forgotten => DisconnectReason::Forgotten,
            };
            recorder::record_disconnected(&owner.reports, uid, state, fence, reason);
        }
        Action::Release(fence, reason) => {
            let last_sequence = state.session.resumable_sequence();
            owner.reports.batches.release(uid, &state.quota_key(&owner.node, None), fence, reason, last_sequence);
        }
        Action::ConnectionLost(connection) => {
            state.holder.connection_gone(connection);
            state.session.connection_lost(connection);
            owner.sessions.schedule(uid, state);
        }
        Action::Displace => {
            let now = owner.node.clock.boot_time();
            // The agent at the other node now holds the uid. An answer to the ping shows that this socket is alive too.
            state.holder.message(Sender::on(OTHER_NODE), now);
            state.ping();
        }
        Action::DismissPolls => state.holder.connection_gone(POLLS),
        Action::Detach => {
            if let Some(socket) = &state.socket {
                socket.detach(uid);
            }
        }
        Action::DiscardReports => {
            state.last_reported.discard_held();
            if owner.reports.batches.discard_pending_report(uid) {
                state.session.request_full_state();
            }
        }
        Action::RequestFullState => state.session.request_full_state(),
        Action::AbandonDeliveries { moved } => {
            let events = state.session.abandon_deliveries(moved);
            delivery::finish(&owner.offers, uid, state, events);
        }
        Action::ResetLastReported => state.last_reported.clear(),
        Action::ResetBaseline => state.last_reported.reset_baseline(),
        Action::RecordAllReports => state.last_reported.treat_all_as_changed(),
    }
}

fn begin_session(reports: &Reports, uid: InstanceUid, state: &mut ConnectionState, fence: Fence) {
    let view = reports.node.consensus.view();
    let record = view.fleet.agent_record(uid).map(|record| &**record);
    recorder::record_connected(reports, uid, state, fence, record);
    state.session.set_owned(true);
    // Another node may have made later offers.
    state.pending_offer = None;
    if let Some(record) = record {
        desired::update_session(&reports.sessions, &view.fleet, record, state);
    }
    reports.sessions.schedule(uid, state);
    if let Some(socket) = &state.socket {
        socket.wake_for(uid);
    }
    reports.node.changes.agent_arrived(uid);
}

/// Handles a disconnect. Releases the session unless the agent already uses another connection.
pub fn leave(owner: &Owner, agent: &Agent, connection: ConnectionKey, reason: ReleaseReason) {
    agent.with(|state| {
        state.holder.connection_gone(connection);
        // A rollout counts a lost agent against its revision, but not one that an operator has locked out.
        let is_barred = |principal| barred_in(&owner.node.consensus.view().fleet, principal, agent.uid).is_some();
        let is_revoked = reason == ReleaseReason::Lost && state.principal.as_ref().is_some_and(is_barred);
        let event = OwnershipEvent::Disconnected(connection, if is_revoked { ReleaseReason::Revoked } else { reason });
        apply(owner, agent.uid, state, event);
    });
    drop_if_idle(&owner.sessions, agent.uid);
}

/// Removes an idle agent from the registry once its release is committed. An agent that reconnects before then keeps
/// its session state. The caller must not hold the agent's lock.
pub(crate) fn drop_if_idle(sessions: &Sessions, uid: InstanceUid) {
    sessions.registry.remove_if(uid, |state| {
        if !state.is_idle() {
            return false;
        }
        let awaits_release = sessions.node.recorded_fence(uid).is_some();
        if awaits_release {
            sessions.schedule(uid, state);
        }
        !awaits_release
    });
}

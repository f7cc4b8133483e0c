//! Selects an agent's desired configuration from its latest description.
//!
//! The description holds the labels that decide which group, and so which configuration, an agent gets. Committing it
//! to the replicated log takes milliseconds, or seconds if it changes often. In the meantime, the agent must not get an
//! offer based on its old labels. An agent without a description gets no offer. Likewise, the last offer that was sent
//! to the agent is taken into account before it is committed.

use std::borrow::Cow;

use ampora_fleet::records::{Admission, AgentRecord};
use ampora_fleet::state::{Basis, Desired, Fleet};
use ampora_rollouts::schedule::Schedule;

use super::own_telemetry;
use crate::node::LocalNode;
use crate::reports::convert::LargeParts;
use crate::reports::scrub;
use crate::sessions::Sessions;
use crate::sessions::agent::{Agent, ConnectionState};

/// A change window that opens this soon counts as open if the planner has opened it, because the planner's clock may be ahead.
const WINDOW_TOLERANCE_MS: u64 = 60_000;

/// Updates the desired configuration from the description in a message, before that description is committed. If the
/// agent changes groups, the reply already carries the new offer (C-138).
pub fn apply_description(sessions: &Sessions, agent: &Agent, parts: &LargeParts) {
    let Some(latest) = parts.description.clone() else {
        return;
    };
    let view = sessions.node.consensus.view();
    let Some(record) = view.fleet.agent_record(agent.uid) else {
        return;
    };
    let mut record = Cow::Borrowed(&**record);
    if let Some(effective) = &parts.effective
        && record.effective.is_none()
    {
        // Whether the agent gets a group's first version depends on whether it already runs a
        // configuration.
        record.to_mut().effective = Some(effective.hash);
    }
    agent.with(|state| {
        state.pending_description = Some(latest);
        state.record_is_foreign = false;
        update_session(sessions, &view.fleet, &record, state);
    });
}

/// Sets the session's desired configuration and telemetry if the agent's description is known. Returns `true` if the
/// description is known but no configuration is assigned to the agent.
pub fn update_session(sessions: &Sessions, fleet: &Fleet, record: &AgentRecord, state: &mut ConnectionState) -> bool {
    if state.record_is_foreign {
        return false;
    }
    scrub::request_withheld(sessions, record.uid, state);
    if scrub::request_hidden_labels(sessions, fleet, record, state) {
        return false;
    }
    let offered = state
        .pending_offer
        .as_ref()
        .and_then(|offer| fleet.with_offer(sessions.node.consensus.fleet_time(), record, offer));
    if offered.is_none() {
        state.pending_offer = None;
    }
    let record = offered.as_ref().unwrap_or(record);
    // The description is no longer pending once the record contains it.
    state.pending_description.take_if(|latest| **latest == *record.description);
    let latest = match &state.pending_description {
        Some(latest) => {
            let mut updated_record = AgentRecord { description: latest.clone(), ..record.clone() };
            // After a restore, an agent that the backup lacks may run a newer revision. That is known only once its
            // report is committed.
            let is_restored =
                fleet.group_of(&updated_record).is_some_and(|group| group.admission == Admission::Restored);
            if is_restored && !record.is_described() {
                return false;
            }
            fleet.note_own_move(record, &mut updated_record);
            Cow::Owned(updated_record)
        }
        None if record.is_described() => Cow::Borrowed(record),
        None => return false,
    };
    let mut desired = desired_now(&sessions.node, fleet, &latest);
    let stuck_queue = sessions.stuck_queues.read().get(&record.uid).copied();
    if let Some(queue) = stuck_queue
        && let Some(open) = fleet.rollout_sparing_queues(&latest)
        && desired.basis == Basis::Rollout(open.id)
        && queue.altered_by != Some(open.id)
    {
        let current = latest.rollout_history.spec.and_then(|id| fleet.revision_spec(id));
        desired.version = current.map(|spec| spec.reference.clone());
        desired.basis = Basis::Kept;
    }
    let is_unassigned = desired.has_nothing_to_offer();
    super::packages::update_session(sessions, fleet, &latest, &mut desired, state);
    let desired_hash = desired.version.as_ref().map(|spec| latest.hash_of(spec));
    // A new rollout retries files that failed on the agent in an earlier rollout. `retried_for` limits this to one
    // retry, because the record shows the old failure until the new offer is committed.
    if let (Basis::Rollout(id), Some(hash)) = (desired.basis, desired_hash)
        && !desired.has_failed()
        && record.config.failed_hash == Some(hash)
        && record.attempt().is_some_and(|attempt| fleet.is_given_up(record, attempt))
        && std::mem::replace(&mut state.retried_for, id) != id
    {
        state.session.forget_failure(hash.0);
    }
    let telemetry = own_telemetry::desired(&sessions.node, fleet, record.uid, state, desired.version.as_ref());
    state.session.set_telemetry(telemetry);
    state.session.set_desired_shared(desired_hash.map(|hash| sessions.intern_hash(hash)));
    is_unassigned
}

/// Returns what the fleet gives an agent, with the change window checked against this node's clock.
fn desired_now(node: &LocalNode, fleet: &Fleet, record: &AgentRecord) -> Desired {
    let desired = fleet.desired(record);
    let Basis::Rollout(id) = desired.basis else { return desired };
    let plan = fleet.rollout(id).and_then(|rollout| rollout.staged_plan()).filter(|plan| plan.window.is_some());
    let is_closed = plan.is_some_and(|plan| {
        let now = node.clock.wall_time();
        Schedule::of(plan, now).held_until().is_some_and(|opens_at| opens_at > now + WINDOW_TOLERANCE_MS)
    });
    if is_closed { fleet.desired_outside_window(record) } else { desired }
}

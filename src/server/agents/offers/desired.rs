//! Selects an agent's desired configuration from its latest description.
//!
//! The description holds the labels that decide which group, and so which configuration, an agent gets. Committing it
//! to the replicated log takes milliseconds, or seconds if it changes often. In the meantime, the agent must not get an
//! offer based on its old labels. An agent without a description gets no offer.

use std::borrow::Cow;

use ampora_fleet::records::{Admission, AgentRecord, AgentUpdate};
use ampora_fleet::state::{Basis, Desired, Fleet};
use ampora_proto::session::Report;
use ampora_proto::wire;

use super::agent::{Agent, ConnectionState};
use super::convert::{self, LargeParts};
use super::server::AgentServer;
use super::source::MessageSource;
use super::{components, scrub};
use crate::flow;

/// Updates the desired configuration from the description in a message, before that description is committed. If the
/// agent changes groups, the reply already carries the new offer (C-138).
pub fn apply_description(server: &AgentServer, agent: &Agent, parts: &LargeParts) {
    let Some(latest) = parts.description.clone() else {
        return;
    };
    let view = server.consensus.view();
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
        update_session(server, &view.fleet, &record, state);
    });
}

/// Sets the session's desired configuration and telemetry if the agent's description is known. Returns `true` if the
/// description is known but no configuration is assigned to the agent.
pub fn update_session(server: &AgentServer, fleet: &Fleet, record: &AgentRecord, state: &mut ConnectionState) -> bool {
    if state.record_is_foreign {
        return false;
    }
    scrub::request_withheld(server, record.uid, state);
    // The description is no longer pending once the record contains it.
    state.pending_description.take_if(|latest| **latest == *record.description);
    let latest = match &state.pending_description {
        Some(latest) => {
            let mut updated_record = AgentRecord { description: latest.clone(), ..record.clone() };
            // An agent that the backup lacks may run a newer release, which only the commit of its report can tell.
            let is_restored = fleet.group_of(&updated_record).is_some_and(|it| it.admission == Admission::Restored);
            if is_restored && !record.is_described() {
                return false;
            }
            fleet.note_own_move(record, &mut updated_record);
            Cow::Owned(updated_record)
        }
        None if record.is_described() => Cow::Borrowed(record),
        None => return false,
    };
    let Desired { version, basis, has_failed, .. } = fleet.desired(&latest);
    let desired = version.as_ref().map(|release| latest.hash_of(release));
    // A rollout tries files again that have failed on the agent in an earlier one. It does so once, although the record
    // shows the old failure until the new offer is in the log.
    if let (Basis::Rollout(id), Some(hash)) = (basis, desired)
        && !has_failed
        && record.config.failed_hash == Some(hash)
        && record.attempt().is_some_and(|attempt| fleet.is_given_up(attempt))
        && std::mem::replace(&mut state.retried_for, id) != id
    {
        state.session.forget_failure(hash.0);
    }
    let own_telemetry = flow::offer::desired(server, fleet, (record.uid, state), version.as_ref());
    state.session.set_telemetry(own_telemetry);
    state.session.set_desired(desired.map(|hash| hash.0));
    desired.is_none() && !record.rollout_history.is_unverified
}

/// Builds the report that is committed with this node's claim of an agent, so that a new agent and its data are added
/// to the fleet in one step.
///
/// Returns `None` if the message has no description, or if the fleet already has a description of the agent. Otherwise,
/// leaves the converted parts of the message in `parts`.
pub fn first_report(
    server: &AgentServer,
    source: &MessageSource,
    agent: &Agent,
    message: &wire::AgentToServer,
    parts: &mut Option<Box<LargeParts>>,
) -> Option<Box<AgentUpdate>> {
    message.agent_description.as_ref()?;
    let uid = agent.uid;
    let view = server.consensus.view();
    if view.fleet.agent(uid).is_some() {
        return None;
    }
    let report = Report {
        capabilities: Some(message.capabilities).filter(|bits| *bits != 0),
        remote_config_status: message.remote_config_status.clone(),
        package_statuses: message.package_statuses.clone(),
        custom_capabilities: message.custom_capabilities.clone(),
        available_components: message.available_components.clone(),
        ..Report::default()
    };
    let (mut reporter, wall_time) = (server.body_reporter(uid), server.clock.wall_time());
    // The fleet may lack the agent for many messages, because it is full or has no quorum. These must be rate limited.
    let has_room = view.fleet.agent_records_len() < server.proposer.agents_max as usize;
    reporter.is_new_agent = has_room && agent.with(|state| state.session.last_sequence().is_none());
    let parts = parts.insert(LargeParts::of_message(uid, message));
    parts.compact(&server.bodies, || server.body_scope(uid, source));
    let mut update = convert::to_update(&reporter, &report, parts, &server.bodies, wall_time);
    components::share(server, source, uid, &mut update);
    Some(Box::new(update))
}

//! Tells the sessions of agents that a restart would discard a *stuck queue* (an in-memory queue from which an exporter
//! sends nothing), so that they withhold a rollout's offer.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_collector::topology::Topology;
use ampora_fleet::records::AgentRecord;
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_index::flow::FlowStatus;

use super::Flow;
use crate::offers::desired;
use crate::sessions::StuckQueue;

/// Returns the flow status and the `StuckQueue` of an agent whose `stuck` exporters have in-memory queues.
///
/// Until the files of the open rollout have been read, the offer is withheld, but the status is `Stuck` and not `Held`,
/// so the rollout planner does not know of it.
pub(super) fn stuck_status(
    flow: &Flow,
    fleet: &Fleet,
    agent: &AgentRecord,
    topology: &Topology,
    stuck: &[&Arc<str>],
) -> (FlowStatus, StuckQueue) {
    let compared = fleet.rollout_sparing_queues(agent).and_then(|open| {
        let new = flow.outlets.get_or_request(&open.to, agent)?;
        let secrets = open.renewed_secrets();
        Some((open.id, stuck.iter().any(|exporter| topology.alters_exporter(&new.topology, &secrets, exporter))))
    });
    let status = if compared.is_some_and(|(_, is_altered)| !is_altered) { FlowStatus::Held } else { FlowStatus::Stuck };
    (status, StuckQueue { altered_by: compared.and_then(|(id, is_altered)| is_altered.then_some(id)) })
}

/// Replaces the stuck queues of this node's agents. Updates the session of each agent whose entry has changed, because
/// its offer may now be released or withheld.
pub(super) fn tell_sessions(flow: &Flow, queues: &BTreeMap<InstanceUid, StuckQueue>) {
    let before = std::mem::replace(&mut *flow.sessions.stuck_queues.write(), queues.clone());
    let changed = before.keys().chain(queues.keys()).filter(|uid| before.get(uid) != queues.get(uid));
    for agent in changed.filter_map(|uid| flow.sessions.registry.get(*uid)) {
        agent.with(|state| {
            let fleet = &flow.node.consensus.view().fleet;
            fleet.agent_record(agent.uid).map(|record| desired::update_session(&flow.sessions, fleet, record, state))
        });
        agent.wake();
    }
}

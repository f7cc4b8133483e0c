//! Tells the sessions of agents that a restart would discard a stuck queue, so that they withhold a rollout's offer.

use std::sync::Arc;

use ampora_collector::topology::Topology;
use ampora_fleet::records::AgentRecord;
use ampora_fleet::state::Fleet;
use ampora_index::flow::Standing;

use super::Flow;
use crate::offers::desired;
use crate::sessions::agent::StuckQueue;

/// Returns the standing and the queue of an agent whose `stuck` exporters hold queues in memory.
///
/// Until the files of the open rollout have been read, the offer is withheld, but the planner is not told so.
pub(super) fn judge(
    flow: &Flow,
    fleet: &Fleet,
    agent: &AgentRecord,
    topology: &Topology,
    stuck: &[&Arc<str>],
) -> (Standing, StuckQueue) {
    let compared = fleet.rollout_sparing_queues(agent).and_then(|open| {
        let (new, secrets) = (flow.outlets.get_or_request(&open.to, agent)?, open.renewed_secrets());
        Some((open.id, stuck.iter().any(|exporter| topology.alters_exporter(&new.topology, &secrets, exporter))))
    });
    let standing = if compared.is_some_and(|(_, is_altered)| !is_altered) { Standing::Held } else { Standing::Stuck };
    (standing, StuckQueue { altered_by: compared.and_then(|(id, is_altered)| is_altered.then_some(id)) })
}

/// Sets the queue in the session of an agent. If that changes it, an offer may be due or no longer be.
pub(super) fn tell_session(flow: &Flow, record: &AgentRecord, queue: Option<StuckQueue>) {
    let Some(agent) = flow.sessions.registry.get(record.uid) else { return };
    let has_changed = agent.with(|state| {
        let has_changed = state.stuck_queue.as_deref().copied() != queue;
        if has_changed {
            state.stuck_queue = queue.map(Box::new);
            let fleet = &flow.node.consensus.view().fleet;
            desired::update_session(
                &flow.sessions,
                fleet,
                fleet.agent_record(record.uid).map_or(record, |it| it),
                state,
            );
        }
        has_changed
    });
    if has_changed {
        agent.wake();
    }
}

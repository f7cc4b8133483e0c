//! The invariant `liveness`: after faults have ended, the cluster recovers without help.
//!
//! Recovery means:
//! - All nodes are voters and follow one leader.
//! - Every agent is owned by the node to which it is connected, and its record matches its state.
//! - Every agent runs its desired configuration.
//! - All dispatches have finished, and all rollouts have settled or ended.
//!
//! Recovery may take a minute, so the check cannot be made at a single moment. A run continues until no problem is
//! left. A problem that remains at the end of the recovery period is a violation. If the check is too strict, runs
//! never finish. If it is too lax, deliberately injected bugs (mutants) are not found.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, DispatchState, Obstacle};
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_raft::View;

use super::describe;
use crate::clients::AgentState;

/// The state that is checked.
#[derive(Debug)]
pub struct ClusterState<'a> {
    /// Number of nodes.
    pub nodes: usize,
    /// The fleets of running nodes.
    pub views: &'a [(NodeId, Arc<View>)],
    /// The leaders that the nodes report.
    pub leaders: &'a BTreeSet<Option<NodeId>>,
    /// The actual state of the agents.
    pub agents: &'a [AgentState],
    /// Configurations that fail on every agent.
    pub bad: &'a BTreeSet<Vec<u8>>,
}

/// Returns a description of the first problem, or `None` if everything has recovered.
pub fn first_problem(state: &ClusterState<'_>) -> Option<String> {
    if state.views.len() < state.nodes {
        return Some("a node has not started".to_owned());
    }
    if state.leaders.len() != 1 || state.leaders.contains(&None) {
        return Some(format!("leaders {:?}", state.leaders));
    }
    let views = state.views.iter().map(|(_, view)| view);
    let fleet = &views.max_by_key(|view| view.applied_index)?.fleet;
    let mut agents = state.agents.iter();
    agents
        .find_map(|agent| agent_problem(fleet, agent, state.bad))
        .or_else(|| unfinished_dispatch(fleet))
        .or_else(|| unfinished_rollout(fleet, state.agents))
        .or_else(|| index_mismatch(state))
}

/// Reports nodes with different applied indices.
///
/// This is checked last, because nodes always apply an entry at slightly different times.
fn index_mismatch(state: &ClusterState<'_>) -> Option<String> {
    let indices: BTreeSet<_> = state.views.iter().map(|(_, v)| v.applied_index).collect();
    (indices.len() > 1).then(|| format!("applied {indices:?}"))
}

fn agent_problem(fleet: &Fleet, agent: &AgentState, bad: &BTreeSet<Vec<u8>>) -> Option<String> {
    let uid = agent.uid;
    let Some(record) = fleet.agent_record(uid) else {
        return Some(format!("{uid} is not in the fleet"));
    };
    let owner = fleet.valid_session(record).map(|session| session.node);
    if agent.node.is_none() || owner != agent.node {
        return Some(format!("{uid} is connected to {:?} but owned by {owner:?}", agent.node));
    }
    let reported = record.config.reported_hash.as_deref().unwrap_or_default();
    if reported != agent.applied {
        return Some(format!("{uid} runs {} but its record has {}", hex(&agent.applied), hex(reported)));
    }
    let healthy = record.health.as_ref().map(|health| health.healthy);
    if healthy != Some(agent.healthy) {
        return Some(format!("{uid} is healthy: {}, but its record has {healthy:?}", agent.healthy));
    }
    configuration_problem(fleet, record, agent, bad)
}

/// Checks that an agent runs the desired version. A version that failed on this agent is not offered again, so the
/// agent may keep another one.
fn configuration_problem(
    fleet: &Fleet,
    record: &AgentRecord,
    agent: &AgentState,
    bad: &BTreeSet<Vec<u8>>,
) -> Option<String> {
    let desired = fleet.desired(record).version?.hash.0;
    let failed = record.config.failed_hash.is_some_and(|f| f.0 == desired);
    if agent.applied == desired || failed && bad.contains(&desired[..]) {
        return None;
    }
    Some(format!("{} runs {} but should run {}", agent.uid, hex(&agent.applied), hex(&desired)))
}

fn unfinished_dispatch(fleet: &Fleet) -> Option<String> {
    let mut dispatches = fleet.dispatches(None);
    let unfinished = dispatches.find(|dispatch| {
        dispatch.counts.queued + dispatch.counts.sent > 0 || matches!(dispatch.state, DispatchState::Expanding { .. })
    });
    unfinished.map(|dispatch| format!("dispatch {} is {:?}", dispatch.id, dispatch.counts))
}

/// Finds a rollout that has neither settled nor ended, and that does not wait for an operator. It may wait if its working
/// agents are outnumbered, or if it suspects an outage while agents really are unhealthy.
fn unfinished_rollout(fleet: &Fleet, agents: &[AgentState]) -> Option<String> {
    let has_unhealthy_agent = agents.iter().any(|agent| !agent.healthy);
    let may_wait = |obstacle| obstacle == Obstacle::Outnumbered || obstacle == Obstacle::Outage && has_unhealthy_agent;
    let mut unsettled =
        fleet.open_rollouts().filter(|open| open.settled_at.is_none() && *open.group != *super::UPGRADED_GROUP);
    let rollout = unsettled.find(|open| !open.progress.obstacle.is_some_and(may_wait))?;
    Some(describe(rollout))
}

fn hex(hash: &[u8]) -> String {
    let mut text = String::new();
    for byte in hash.iter().take(4) {
        text.push_str(&format!("{byte:02x}"));
    }
    if text.is_empty() { "nothing".to_owned() } else { text }
}

//! `GET /cluster`: reports this node's view of the cluster, even without a leader.

pub(crate) mod join;
mod join_tokens;
mod leader;
mod leases;
mod members;
#[cfg(test)]
mod membership_tests;
#[cfg(test)]
mod ownership_tests;
mod sessions;
mod snapshots;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_changes::scan::STRIDE;
use ampora_raft::ids::NodeId;
use ampora_raft::records::{self, AgentRecord, ConfigStatus};
use ampora_rest::agents::AgentState;
use ampora_rest::cluster::{AgentCounts, Cluster, ClusterNode, NodeRole, SHOW_CLUSTER};
pub(crate) use ampora_rest::paging::NoQuery;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::backend::{Progress, RaftStatus, View};
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{Route, VIEWER};
use crate::resources::agents::AgentPresenter;

pub(super) const RESOURCE: Resource = Resource {
    tag: "cluster",
    text: "Membership, leadership and snapshots.",
    team_routes: &[],
    routes: &[
        routes,
        join::routes,
        join_tokens::routes,
        leader::routes,
        leases::routes,
        members::routes,
        sessions::routes,
        snapshots::routes,
        super::capacity::routes,
    ],
    parameters: &[
        PathParameter::TOKEN_ID,
        PathParameter::number("members/{id}", "The ID of a node.", "1"),
        PathParameter::opaque("snapshots/{id}", "The id of a snapshot.", "61837aca579a60801368d3910a08c60e"),
    ],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_CLUSTER, VIEWER, show)
            .description("Also works without a leader.")
            .returns(200, "The responding node's view of the cluster"),
    ]
}

async fn show(State(api): State<Api>, QueryParams(NoQuery {}): QueryParams<NoQuery>) -> Result<Json<Cluster>, Problem> {
    let view = api.backend.view();
    let status = api.backend.status();
    let presenter = AgentPresenter::new(&api, &view);
    let (counts, progress) = tokio::join!(count_agents(&view, &presenter), api.backend.progress());
    let (sessions_by_node, agents_by_state) = counts;
    let unreachable = api.backend.unreachable();
    let progress = progress.unwrap_or_default();
    let ids = member_ids(&view, &status);
    let nodes = ids.into_iter().map(|id| {
        let sessions = sessions_by_node.get(&id).copied().unwrap_or(0);
        let mut node = describe_node(&view, &status, &progress, id, sessions);
        // Without a quorum, node failures cannot be recorded in the fleet, so use this node's own observations.
        node.live &= status.quorum || !unreachable.contains(&id);
        node
    });
    Ok(Json(Cluster {
        agents: view.fleet.agents_len(),
        agents_by_state,
        applied_index: view.applied_index,
        cluster_id: format!("{:032x}", view.fleet.meta().lineage),
        feature_level: view.fleet.meta().feature_level,
        last_log_index: status.last_log_index,
        leader_contact_ms: status.leader_contact_ms,
        leader_id: status.leader.map(|leader| leader.0),
        node_id: status.node.0,
        nodes: nodes.collect(),
        quorum: status.quorum,
        snapshot_index: status.snapshot_index,
        term: status.term,
    }))
}

/// Returns the IDs of all live nodes, peers and Raft members.
///
/// After a restore from a backup, the fleet still has records of the old cluster's nodes. Those are excluded.
pub(crate) fn member_ids(view: &View, status: &RaftStatus) -> BTreeSet<NodeId> {
    let live_nodes = view.fleet.nodes().filter(|node| node.live);
    let live_ids = live_nodes.map(|node| node.id);
    let peers = view.fleet.peers().map(|peer| peer.id);
    let members = status.voters.iter().chain(&status.learners).copied();
    live_ids.chain(peers).chain(members).collect()
}

/// Builds the API representation of the node `id`, which owns `sessions` agent sessions.
pub(crate) fn describe_node(
    view: &View,
    status: &RaftStatus,
    progress: &Progress,
    id: NodeId,
    sessions: usize,
) -> ClusterNode {
    let record = view.fleet.node(id);
    let peer = view.fleet.peer(id);
    let node_text =
        |field: fn(&records::Node) -> &Arc<str>| record.map_or_else(|| Arc::from(""), |node| field(node).clone());
    ClusterNode {
        admin_address: node_text(|node| &node.admin_address),
        feature_level: peer.map(|peer| peer.level),
        held: view.fleet.is_demoted(id),
        id: id.0,
        lag: lag(view, status, progress, id),
        live: record.is_some_and(|node| node.live),
        name: node_text(|node| &node.name),
        opamp_address: node_text(|node| &node.opamp_address),
        peer_address: peer.map(|peer| peer.address.clone()),
        role: if status.voters.contains(&id) { NodeRole::Voter } else { NodeRole::Learner },
        sessions,
        version: node_text(|node| &node.version),
    }
}

/// Returns the number of committed entries that the node `id` lacks, or `None` if its progress is unknown.
fn lag(view: &View, status: &RaftStatus, progress: &Progress, id: NodeId) -> Option<u64> {
    let committed = progress.committed_index.max(status.committed_index);
    let node_index = if id == status.node {
        view.applied_index
    } else {
        let mut reached = progress.reached.iter();
        reached.find(|(node, _)| *node == id)?.1
    };
    Some(committed.saturating_sub(node_index))
}

/// Counts valid sessions by node and agents by state, yielding periodically.
async fn count_agents(view: &View, presenter: &AgentPresenter<'_>) -> (BTreeMap<NodeId, usize>, AgentCounts) {
    let (mut sessions_by_node, mut agents_by_state) = (BTreeMap::new(), AgentCounts::default());
    let mut after = None;
    loop {
        let mut visited = 0;
        for record in view.fleet.agent_records(after).take(STRIDE) {
            visited += 1;
            after = Some(record.uid);
            count_agent(&mut agents_by_state, view, record, presenter.state(record));
            if let Some(session) = record.session
                && view.fleet.session_valid(record)
            {
                *sessions_by_node.entry(session.node).or_default() += 1;
            }
        }
        if visited < STRIDE {
            return (sessions_by_node, agents_by_state);
        }
        tokio::task::yield_now().await;
    }
}

/// Adds an agent to the counts.
fn count_agent(counts: &mut AgentCounts, view: &View, record: &AgentRecord, state: AgentState) {
    if !record.is_described() {
        return;
    }
    let is_healthy = record.health.as_ref().map(|health| health.healthy);
    let count = match (state, is_healthy) {
        (AgentState::Connected, Some(true)) => &mut counts.healthy,
        (AgentState::Connected, Some(false)) => &mut counts.unhealthy,
        (AgentState::Connected, None) => &mut counts.unknown,
        (AgentState::Stale, _) => &mut counts.stale,
        (AgentState::Disconnected, _) => &mut counts.disconnected,
    };
    *count += 1;
    // The latest status is not enough: a supervisor also reports APPLIED after it has rolled back, and while its
    // collector crashes. So also check whether the desired version failed earlier.
    let is_desired = |hash| view.fleet.desired(record).version.is_some_and(|release| record.hash_of(&release) == hash);
    let has_failed = record.config.status == ConfigStatus::Failed || record.config.failed_hash.is_some_and(is_desired);
    counts.config_failed += usize::from(has_failed);
}

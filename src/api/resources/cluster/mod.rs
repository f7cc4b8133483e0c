//! `GET /cluster`: reports this node's view of the cluster, even without a leader.

pub(crate) mod join;
pub(crate) mod join_tokens;
pub(crate) mod leader;
pub(crate) mod leases;
pub(crate) mod members;
#[cfg(test)]
mod membership_tests;
#[cfg(test)]
mod ownership_tests;
pub(crate) mod sessions;
pub(crate) mod snapshots;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_live::state::AgentState;
use ampora_raft::ids::NodeId;
use ampora_raft::records::{self, AgentRecord, ConfigStatus};
pub(crate) use ampora_rest::paging::NoQuery;
use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Api;
use crate::http::backend::{Progress, RaftStatus, View};
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::resources::agents::{AgentPresenter, STRIDE};
use crate::router::legacy::Operation;

/// The responding node's view of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Cluster {
    /// The number of agents in the fleet.
    agents: usize,
    agents_by_state: AgentCounts,
    applied_index: u64,
    /// The random identity (lineage) of the cluster. A restored cluster gets a new one.
    cluster_id: String,
    /// The feature level that every node supports, as finalized after the last upgrade.
    feature_level: u16,
    last_log_index: u64,
    /// Milliseconds since the responding node last heard from the leader. On the leader, since it heard from a quorum.
    leader_contact_ms: Option<u64>,
    leader_id: Option<u64>,
    /// The ID of the responding node.
    node_id: u64,
    nodes: Vec<ClusterNode>,
    /// Whether the cluster has a quorum and accepts changes.
    quorum: bool,
    snapshot_index: u64,
    term: u64,
}

/// Agent counts by state. Apart from `config_failed`, each agent is counted exactly once.
#[derive(Clone, Copy, Debug, Default, Serialize, ToSchema)]
pub(crate) struct AgentCounts {
    /// Connected agents that report being healthy.
    healthy: usize,
    /// Connected agents that report being unhealthy.
    unhealthy: usize,
    /// Connected agents that do not report health.
    unknown: usize,
    stale: usize,
    disconnected: usize,
    /// Agents whose latest configuration status is `failed`.
    config_failed: usize,
}

/// A member of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ClusterNode {
    /// Empty until the node has registered.
    admin_address: Arc<str>,
    /// The highest feature level that the node supports; null unless it is registered as a peer.
    feature_level: Option<u16>,
    /// Whether an operator made the node a learner, which prevents automatic promotion.
    held: bool,
    id: u64,
    /// The number of committed entries that the node lacks, according to the leader. If the leader
    /// is unavailable, this is null for every node except the responding one.
    lag: Option<u64>,
    live: bool,
    name: Arc<str>,
    opamp_address: Arc<str>,
    peer_address: Option<Arc<str>>,
    /// `voter` or `learner`.
    role: &'static str,
    /// The number of agent sessions that the node owns.
    sessions: usize,
    version: Arc<str>,
}

impl AgentCounts {
    fn add(&mut self, view: &View, record: &AgentRecord, state: AgentState) {
        if !record.is_described() {
            return;
        }
        let is_healthy = record.health.as_ref().map(|health| health.healthy);
        let count = match (state, is_healthy) {
            (AgentState::Connected, Some(true)) => &mut self.healthy,
            (AgentState::Connected, Some(false)) => &mut self.unhealthy,
            (AgentState::Connected, None) => &mut self.unknown,
            (AgentState::Stale, _) => &mut self.stale,
            (AgentState::Disconnected, _) => &mut self.disconnected,
        };
        *count += 1;
        // The latest status is not enough: a supervisor also reports APPLIED after it has rolled back, and while its
        // collector crashes. So also check whether the desired version failed earlier.
        let is_desired = |hash| {
            let desired = view.fleet.desired(record).version;
            desired.is_some_and(|version| version.hash == hash)
        };
        let has_failed =
            record.config.status == ConfigStatus::Failed || record.config.failed_hash.is_some_and(is_desired);
        self.config_failed += usize::from(has_failed);
    }
}

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    let mut operations = snapshots::operations();
    operations.extend(join::operations());
    operations.extend(join_tokens::operations());
    operations.extend(members::operations());
    operations.extend(leader::operations());
    operations.push(leases::operation());
    operations.push(sessions::operation());
    operations.push(
        Operation::get("/api/v1/cluster", "show_cluster", "Get the cluster status")
            .description("Also works without a leader.")
            .query::<NoQuery>()
            .response::<Cluster>(200, "The responding node's view of the cluster"),
    );
    operations
}

/// `GET /cluster`.
pub(crate) async fn show(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<Cluster>, Problem> {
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
        role: if status.voters.contains(&id) { "voter" } else { "learner" },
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
            agents_by_state.add(view, record, presenter.state(record));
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

//! `GET /cluster`: reports this node's view of the cluster, even without a leader.

mod backups;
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
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::agents::{Condition, ConfigCondition};
use ampora_api_types::cluster::{AgentCounts, Cluster, ClusterNode, NodeRole, SHOW_CLUSTER};
pub(crate) use ampora_api_types::paging::NoQuery;
use ampora_fleet::records;
use ampora_ids::NodeId;
use ampora_index::index::AgentIndex;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::backend::{Progress, RaftStatus, View};
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{Route, VIEWER};

pub(super) const RESOURCE: Resource = Resource {
    tag: "cluster",
    text: "Membership, leadership and backups.",
    routes_open_to_teams: &[],
    routes_denied_to_teams: &[
        routes,
        join::routes,
        join_tokens::routes,
        leader::routes,
        leases::routes,
        members::routes,
        sessions::routes,
        backups::routes,
        super::capacity::routes,
    ],
    parameters: &[
        PathParameter::TOKEN_ID,
        PathParameter::number("members/{id}", "The ID of a node.", "1"),
        PathParameter::opaque("backups/{id}", "The id of a backup.", "61837aca579a60801368d3910a08c60e"),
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
    let index = api.index().await?;
    let view = api.backend.view();
    let status = api.backend.status();
    let progress = api.backend.progress().await;
    let unreachable = api.backend.unreachable_members();
    let progress = progress.unwrap_or_default();
    let ids = member_ids(&view, &status);
    let nodes = ids.into_iter().map(|id| {
        let mut node = describe_node(&view, &status, &progress, id, count_sessions(&index, id));
        // Without a quorum, node failures cannot be recorded in the fleet, so use this node's own observations.
        node.live &= status.quorum || !unreachable.contains(&id);
        node
    });
    Ok(Json(Cluster {
        agents: index.total(),
        agents_by_state: count_agents(&index),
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
        demoted: view.fleet.is_demoted(id),
        feature_level: peer.map(|peer| peer.level),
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
    let node_index = if id == status.node { view.applied_index } else { progress.index_of(id)? };
    Some(committed.saturating_sub(node_index))
}

/// Counts the sessions of a node, including those of agents that have not sent an `AgentDescription` and so are not in
/// the index.
fn count_sessions(index: &AgentIndex, node: NodeId) -> usize {
    let undescribed = index.fleet.undescribed_agents().filter_map(|record| index.fleet.valid_session(record));
    index.count_owned(node) + undescribed.filter(|session| session.node == node).count()
}

fn count_agents(index: &AgentIndex) -> AgentCounts {
    AgentCounts {
        healthy: index.count(Condition::Healthy),
        unhealthy: index.count(Condition::Unhealthy),
        unknown: index.count(Condition::Unknown),
        stale: index.count(Condition::Stale),
        // An agent has *left* if it announced its disconnection.
        disconnected: index.count(Condition::Disconnected),
        left: index.count(Condition::Left),
        config_failed: index.count_config(ConfigCondition::Failed),
    }
}

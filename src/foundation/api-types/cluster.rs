//! `/cluster`: the nodes, their roles, and what each of them owns.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::OrOther;
use crate::agents::Transport;
use crate::paging::NoQuery;

endpoints! {
    /// Get the cluster status
    SHOW_CLUSTER = GET "/api/v1/cluster" query(NoQuery) -> Cluster;
    /// Promote or demote a member
    SET_MEMBER_ROLE = POST "/api/v1/cluster/members" body(NewNodeRole) -> Membership;
    /// Remove a node permanently
    REMOVE_MEMBER = DELETE "/api/v1/cluster/members/{id}" -> Membership;
    /// Transfer leadership
    TRANSFER_LEADER = POST "/api/v1/cluster/leader" body(NewLeader) -> Leader;
    /// Raise the feature level after upgrading all nodes
    SET_FEATURE_LEVEL = POST "/api/v1/cluster/feature-level" query(FinalizeQuery) body(NewFeatureLevel) -> FeatureLevel;
    /// List named leases
    LIST_LEASES = GET "/api/v1/cluster/leases" query(NoQuery) -> LeaseList;
    /// List agent sessions
    LIST_SESSIONS = GET "/api/v1/cluster/sessions" query(SessionQuery) -> AgentSessionList;
}

named_enum! {
    /// Whether a member votes.
    NodeRole {
        Voter = "voter",
        Learner = "learner",
    }
}

/// The responding node's view of the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// The number of agents in the fleet.
    pub agents: usize,
    pub agents_by_state: AgentCounts,
    pub applied_index: u64,
    /// The random identity of the cluster. A restored cluster gets a new one.
    pub cluster_id: String,
    /// The feature level that every node supports, as finalized after the last upgrade.
    pub feature_level: u16,
    pub last_log_index: u64,
    /// Milliseconds since the responding node last heard from the leader. On the leader, since it heard from a quorum.
    pub leader_contact_ms: Option<u64>,
    pub leader_id: Option<u64>,
    /// The ID of the responding node.
    pub node_id: u64,
    pub nodes: Vec<ClusterNode>,
    /// Whether the cluster has a quorum and accepts changes.
    pub quorum: bool,
    pub snapshot_index: u64,
    pub term: u64,
}

/// Agent counts by state. Apart from `config_failed`, each agent is counted exactly once.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AgentCounts {
    /// Connected agents that report being healthy.
    pub healthy: usize,
    /// Connected agents that report being unhealthy.
    pub unhealthy: usize,
    /// Connected agents that do not report health.
    pub unknown: usize,
    pub stale: usize,
    pub disconnected: usize,
    /// Agents that have announced their shutdown with `AgentDisconnect`. They are not in `disconnected`.
    pub left: usize,
    /// Agents that match the filter `config_reason=failed`.
    pub config_failed: usize,
}

/// A member of the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterNode {
    /// Empty until the node has registered.
    pub admin_address: Arc<str>,
    /// Whether an operator made the node a learner, which prevents automatic promotion.
    pub demoted: bool,
    /// The highest feature level that the node supports; null unless it is registered as a peer.
    pub feature_level: Option<u16>,
    pub id: u64,
    /// The number of committed entries that the node lacks, according to the leader. If the leader
    /// is unavailable, this is null for every node except the responding one.
    pub lag: Option<u64>,
    pub live: bool,
    pub name: Arc<str>,
    pub opamp_address: Arc<str>,
    pub peer_address: Option<Arc<str>>,
    pub role: NodeRole,
    /// The number of agent sessions that the node owns.
    pub sessions: usize,
    pub version: Arc<str>,
}

/// A request to change a member's role.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewNodeRole {
    pub node_id: u64,
    pub role: NodeRole,
}

/// The voters and learners of the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Membership {
    pub leader_id: Option<u64>,
    pub learners: Vec<u64>,
    pub voters: Vec<u64>,
}

/// A request to transfer leadership.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLeader {
    /// The new leader. Defaults to any other voter.
    pub node_id: Option<u64>,
}

/// The current leader.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Leader {
    pub leader_id: Option<u64>,
}

/// The parameters of `POST /cluster/feature-level`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct FinalizeQuery {
    /// Reports the consequences without raising the level.
    pub dry_run: Option<bool>,
}

/// A request to raise the feature level.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewFeatureLevel {
    /// The new level. Defaults to the highest that every node supports.
    #[schema(minimum = 1)]
    pub level: Option<u16>,
}

/// The feature level of the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct FeatureLevel {
    pub feature_level: u16,
    /// The feature level before this request.
    pub previous_level: u16,
    /// The consequences that cannot be undone, one sentence each. Empty if the level stays the same.
    pub irreversible: Vec<String>,
    /// Whether the request was a dry run, which changes nothing.
    pub dry_run: bool,
}

/// All named leases.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LeaseList {
    pub applied_index: u64,
    pub items: Vec<NamedLease>,
}

/// The lease of a singleton task, which only one node runs at a time.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct NamedLease {
    /// The holder's epoch when it acquired the lease. A node gets a new epoch each time it registers.
    pub epoch: u64,
    /// Milliseconds of fleet time until the lease expires, if it is not renewed. Null if the lease is
    /// not held or does not expire, as on a standalone node.
    pub expires_in_ms: Option<u64>,
    /// The fencing number, which increases with each new holder.
    pub fence: u64,
    /// Whether the holder is still live in that epoch.
    pub held: bool,
    pub name: Arc<str>,
    pub node_id: u64,
}

/// The query of `GET /cluster/sessions`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct SessionQuery {
    /// Lists only the sessions of this node.
    #[param(pattern = "^[0-9]{1,19}$", example = "1")]
    pub node: Option<String>,
    /// The page size, from 1 to 1000.
    pub limit: Option<String>,
    /// The token from the previous page.
    pub r#continue: Option<String>,
}

page!(AgentSessionList of AgentSession: "A page of sessions, in uid order.");

/// An agent's session and its owner.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentSession {
    /// The instance uid.
    pub agent: String,
    /// The owner's epoch when it claimed the session. A node gets a new epoch each time it registers.
    pub epoch: u64,
    /// The fencing number, which increases with each claim.
    pub fence: u64,
    pub node_id: u64,
    pub node_name: Option<Arc<str>>,
    #[schema(value_type = Transport)]
    pub transport: OrOther<Transport>,
    /// Whether the owner is still live in that epoch. If not, the agent has no owner.
    pub valid: bool,
}

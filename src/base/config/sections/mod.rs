//! The typed configuration. Each file defines a few related sections and their keys.

mod backup;
mod fleet;
mod history;
mod listeners;
mod network;
mod node;
mod opamp;

pub use self::{
    backup::{BackupSection, S3Section},
    fleet::{AgentsSection, ClusterSection, DispatchSection, JOIN_TOKEN_PREFIX, JoinBy, RolloutSection},
    history::{AuditSection, HistorySection, LiveSection, PostgresSection, PostgresTls},
    listeners::{AdminSection, MetricsSection, PeerSection, TlsSection},
    network::IpNetwork,
    node::{LogFormat, LogSection, NodeSection},
    opamp::{Auth, OpampSection},
};
use super::key::ConfigKey;

/// The complete configuration of one node, validated.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Config {
    /// Keys under `node`.
    pub node: NodeSection,
    /// Keys under `opamp`: the agents' listener and what is offered to agents.
    pub opamp: OpampSection,
    /// Keys under `admin`: REST, dashboard, health and metrics.
    pub admin: AdminSection,
    /// Keys under `peer`: the listener for other nodes.
    pub peer: PeerSection,
    /// Keys under `metrics`.
    pub metrics: MetricsSection,
    /// Keys under `agents`: limits on the number of agents and their retention.
    pub agents: AgentsSection,
    /// Keys under `rollout`.
    pub rollout: RolloutSection,
    /// Keys under `cluster`.
    pub cluster: ClusterSection,
    /// Keys under `dispatch`: leases.
    pub dispatch: DispatchSection,
    /// Keys under `postgres`.
    pub postgres: PostgresSection,
    /// Keys under `history`.
    pub history: HistorySection,
    /// Keys under `audit`.
    pub audit: AuditSection,
    /// Keys under `live`: the API's event stream.
    pub live: LiveSection,
    /// Keys under `backup`.
    pub backup: BackupSection,
    /// Keys under `log`.
    pub log: LogSection,
}

/// Returns all keys, in the order of the documentation and of printed configurations.
pub fn keys() -> impl Iterator<Item = &'static ConfigKey> {
    [
        node::NODE_KEYS,
        opamp::KEYS,
        listeners::ADMIN_KEYS,
        listeners::PEER_AND_METRICS_KEYS,
        fleet::KEYS,
        history::POSTGRES_KEYS,
        history::HISTORY_AUDIT_AND_LIVE_KEYS,
        backup::KEYS,
        node::LOG_KEYS,
    ]
    .into_iter()
    .flatten()
}

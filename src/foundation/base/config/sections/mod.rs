//! The typed configuration. Each file defines a few related sections and their keys.

mod backup;
mod fleet;
mod history;
mod listeners;
mod node;
mod notifications;
mod oidc;
mod opamp;
mod packages;
mod replay;
mod secrets;

use std::sync::LazyLock;

pub use self::{
    backup::{BackupSection, S3Section},
    fleet::{AgentsSection, ClusterSection, DispatchSection, JOIN_TOKEN_PREFIX, JoinBy, RolloutSection},
    history::{AuditSection, HistorySection, LiveSection, PostgresSection},
    listeners::{AdminSection, MetricsSection, PeerSection, TlsSection},
    node::{LogFormat, LogSection, NodeSection},
    notifications::NotificationsSection,
    oidc::{OidcSection, check_issuer, is_https_or_loopback},
    opamp::{Auth, OpampSection, USUAL_HEARTBEAT_INTERVAL},
    packages::PackagesSection,
    replay::ReplaySection,
    secrets::SecretsSection,
};
use super::key::{ConfigKey, section};

section! {
    /// The complete configuration of one node, validated.
    Config {
        /// Keys under `node`.
        node: NodeSection => NodeSection::keys();
        /// Keys under `opamp`: the agents' listener and what is offered to agents.
        opamp: OpampSection => OpampSection::keys();
        /// Keys under `admin`: REST, dashboard, health and metrics.
        admin: AdminSection => AdminSection::keys();
        /// Keys under `oidc`: the identity provider.
        oidc: OidcSection => OidcSection::keys();
        /// Keys under `peer`: the listener for other nodes.
        peer: PeerSection => PeerSection::keys();
        /// Keys under `metrics`.
        metrics: MetricsSection => MetricsSection::keys();
        /// Keys under `agents`: limits on the number of agents and their retention.
        agents: AgentsSection => AgentsSection::keys();
        /// Keys under `rollout`.
        rollout: RolloutSection => RolloutSection::keys();
        /// Keys under `cluster`.
        cluster: ClusterSection => ClusterSection::keys();
        /// Keys under `dispatch`: leases.
        dispatch: DispatchSection => DispatchSection::keys();
        /// Keys under `postgres`.
        postgres: PostgresSection => PostgresSection::keys();
        /// Keys under `history`.
        history: HistorySection => HistorySection::keys();
        /// Keys under `audit`.
        audit: AuditSection => AuditSection::keys();
        /// Keys under `live`: the API's event stream.
        live: LiveSection => LiveSection::keys();
        /// Keys under `backup`.
        backup: BackupSection => BackupSection::keys();
        /// Keys under `secrets`.
        secrets: SecretsSection => SecretsSection::keys();
        /// Keys under `notifications`.
        notifications: NotificationsSection => NotificationsSection::keys();
        /// Keys under `packages`.
        packages: PackagesSection => PackagesSection::keys();
        /// Keys under `replay`.
        replay: ReplaySection => ReplaySection::keys();
        /// Keys under `log`.
        log: LogSection => LogSection::keys();
    }
}

/// Returns all keys, in the order of the documentation and of printed configurations.
pub fn keys() -> impl Iterator<Item = &'static ConfigKey> {
    static KEYS: LazyLock<Vec<ConfigKey>> = LazyLock::new(|| {
        let without_dot = |key: ConfigKey| ConfigKey { name: key.name.trim_start_matches('.').to_owned(), ..key };
        Config::keys().into_iter().map(without_dot).collect()
    });
    KEYS.iter()
}

/// Returns the names of all keys, in the same order.
pub(super) fn key_names() -> impl Iterator<Item = &'static str> {
    keys().map(|key| key.name.as_str())
}

//! Settings and limits of the admin listener.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::config::Config;
use ampora_notifications::Sender;
use ampora_oidc::OwnCluster;
pub use ampora_oidc::RelyingParty;
use ampora_replay::Collectors;

use crate::Dashboard;
use crate::http::hosts::Hosts;

/// Settings of the REST API.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `cluster.name`.
    pub cluster_name: Option<Arc<str>>,
    /// `live.coalesce_ms`: the time between two batches of events.
    pub event_batch_interval: Duration,
    /// Whether `opamp.auth` is `token`, in which case agents enroll and get labels from their tokens.
    pub agents_enroll: bool,
    /// Whether `opamp.tls.client_ca_file` is set.
    pub requires_client_certificates: bool,
    /// `agents.certificate_lifetime_seconds`.
    pub certificate_lifetime_ms: u64,
    /// `agents.collector_image`.
    pub collector_image: Option<String>,
    /// The Kubernetes cluster in which the node may run.
    pub own_cluster: OwnCluster,
    /// `dispatch.ownership_ttl_seconds`.
    pub ownership_ttl_ms: u64,
    /// The age at which the last backup is considered too old; `None` if no backups are scheduled.
    pub backup_age_max: Option<Duration>,
    /// `cluster.voters`.
    pub voters_max: u32,
    /// `opamp.max_connections`.
    pub max_connections: u32,
    /// Whether `metrics.auth` is `token`.
    pub metrics_need_token: bool,
    /// `admin.hosts` and the node's other host names.
    pub hosts: Hosts,
    /// `admin.public_url`, without a trailing slash.
    pub public_url: Option<String>,
    /// `admin.proxy_auth`.
    pub proxy_auth: bool,
    /// `oidc.*`; `None` if no identity provider is configured.
    pub relying_party: Option<RelyingParty>,
    /// `opamp.path`.
    pub opamp_path: String,
    /// `opamp.public_url`, unless `opamp.advertise` names the address for new agents.
    pub opamp_url: Option<String>,
    /// Whether the OpAMP listener uses TLS.
    pub opamp_tls: bool,
    /// Checks the URLs of notifications, and sends their test messages.
    pub sender: Sender,
    /// `replay.collectors`.
    pub collectors: Arc<Collectors>,
    /// The files served at `/`.
    pub dashboard: Dashboard,
    /// Limits of one listener.
    pub limits: Limits,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            cluster_name: None,
            event_batch_interval: Duration::from_millis(250),
            agents_enroll: false,
            requires_client_certificates: false,
            certificate_lifetime_ms: 30 * 86_400_000,
            collector_image: None,
            own_cluster: OwnCluster::default(),
            ownership_ttl_ms: 10_000,
            backup_age_max: None,
            voters_max: 5,
            max_connections: 100_000,
            metrics_need_token: false,
            hosts: Hosts::default(),
            public_url: None,
            proxy_auth: false,
            relying_party: None,
            opamp_path: "/v1/opamp".to_owned(),
            opamp_url: None,
            opamp_tls: false,
            sender: Sender::new(&Config::default()),
            collectors: Arc::default(),
            dashboard: Dashboard::default(),
            limits: Limits::default(),
        }
    }
}

/// Limits of one admin listener.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum request body size. It is enough for the largest configuration (1 MiB) as base64 in JSON.
    pub body_bytes: usize,
    /// Maximum size of path and query. A 4 KiB selector can triple when it is percent-encoded, but
    /// proxies rarely accept more than 8 KiB.
    pub uri_bytes: usize,
    /// Maximum number of concurrent API requests; others fail with `overloaded`. Each request may hold a
    /// body in memory.
    pub concurrent_calls: usize,
    /// Maximum number of open event streams.
    pub streams: usize,
    /// Memory for recent events, in bytes.
    pub event_bytes: usize,
    /// Timeout for receiving a request body.
    pub body_timeout: Duration,
    /// Maximum number of retained backups; the oldest is evicted. A backup keeps its copy of a
    /// record in memory even after the record has changed.
    pub backups: usize,
    /// The time for which a backup is retained.
    pub backup_lifetime: Duration,
    /// Maximum number of concurrent backup downloads. Each uses a thread.
    pub backup_downloads: usize,
    /// A backup download is aborted if the client reads nothing for this long.
    pub backup_stall_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            body_bytes: 2 * 1024 * 1024,
            uri_bytes: 8 * 1024,
            concurrent_calls: 64,
            streams: 1000,
            event_bytes: 48 * 1024 * 1024,
            body_timeout: Duration::from_secs(30),
            backups: 2,
            backup_lifetime: Duration::from_secs(600),
            backup_downloads: 2,
            backup_stall_timeout: Duration::from_secs(60),
        }
    }
}

//! The REST API, health probes and metrics, served from a [`backend::Backend`].
//!
//! The *fleet* is the state machine that Raft replicates, and a *proposal* is a requested change to it.
//!
//! A handler validates the request, submits a proposal and converts the outcome to a response. Handlers do not depend
//! on the consensus adapter, sled or OpAMP messages. All durable state and decisions belong to the fleet.

use std::sync::Arc;

use ampora_base::access::attempts::FailedAttempts;
use ampora_base::telemetry::log_limiter::LogLimiter;
use ampora_live::Journal;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

mod activity;
mod agents;
mod apply;
mod audit;
pub mod auth;
pub mod backend;
mod backup_age;
mod body_limiter;
mod browser;
mod capacity;
mod cluster;
mod configurations;
mod dashboard;
mod dispatches;
mod enrollment_tokens;
mod events;
mod extract;
mod findings;
mod freshness;
mod gauges;
mod groups;
pub mod hosts;
pub mod idempotency;
mod live;
mod onboarding;
mod openapi;
pub mod paging;
#[cfg(test)]
mod paging_tests;
mod precondition;
mod probes;
mod probing;
pub mod problem;
mod refusals;
mod regions;
mod reject;
mod request_layer;
mod rollouts;
mod router;
#[cfg(test)]
mod secrets_tests;
mod serve;
mod session;
pub mod settings;
mod summary;
#[cfg(test)]
mod testing;
mod tokens;

pub use configurations::check_files;
pub use dashboard::Dashboard;
pub use openapi::{document as openapi_document, reference};
pub use router::{admin, admin_and_metrics};
pub use serve::serve;

/// The state shared by all handlers.
#[derive(Clone)]
pub struct Api {
    backend: Arc<dyn backend::Backend>,
    settings: Arc<settings::Settings>,
    /// One permit per request in progress, up to `concurrent_calls`.
    request_permits: Arc<Semaphore>,
    /// One permit per event stream.
    stream_permits: Arc<Semaphore>,
    /// If set, lets only one query scan the agents at a time. Used for counts and for requests from other clusters.
    scan_limiter: Option<Arc<Semaphore>>,
    regions: Arc<regions::RegionRegistry>,
    snapshots: Arc<cluster::snapshots::Snapshots>,
    /// Failed authentication attempts by client.
    failed_attempts: Arc<FailedAttempts>,
    gauge_sampler: Arc<gauges::Sampler>,
    live: Arc<live::LiveState>,
    /// The objects that recent log entries have changed.
    journal: Arc<Journal>,
    /// Limits the number of request bodies that are received at the same time.
    body_limiter: Arc<body_limiter::BodyLimiter>,
    /// Limits the number of concurrent sign-ins per client address.
    sign_in_limiter: Arc<body_limiter::BodyLimiter>,
    local_sessions: Arc<session::LocalSessions>,
    /// Rate-limits log lines about rejected requests.
    refusal_log_limiter: Arc<LogLimiter>,
}

impl Api {
    /// Creates the API for a node.
    #[must_use]
    pub fn new(backend: Arc<dyn backend::Backend>, settings: settings::Settings, journal: Arc<Journal>) -> Api {
        let request_permits = Arc::new(Semaphore::new(settings.limits.concurrent_calls));
        let snapshots = Arc::new(cluster::snapshots::Snapshots::new(&settings.limits));
        Api {
            backend,
            live: Arc::new(live::LiveState::new()),
            stream_permits: Arc::new(Semaphore::new(settings.limits.streams)),
            scan_limiter: None,
            regions: Arc::default(),
            journal,
            settings: Arc::new(settings),
            request_permits,
            snapshots,
            failed_attempts: Arc::default(),
            gauge_sampler: Arc::default(),
            body_limiter: Arc::default(),
            sign_in_limiter: Arc::default(),
            local_sessions: Arc::default(),
            refusal_log_limiter: Arc::default(),
        }
    }

    /// Periodically drops expired snapshots until `stop` is cancelled.
    pub async fn sweep_snapshots(self, stop: CancellationToken) {
        cluster::snapshots::sweep(self, stop).await;
    }
}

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

pub mod http;
mod resources;
mod router;
#[cfg(test)]
mod testing;

pub use self::http::dashboard::Dashboard;
use self::http::{backend, body_limiter, settings};
pub use self::resources::configurations::check_files;
use self::resources::{cluster, gauges, live, regions, session};
pub use self::router::openapi::{document as openapi_document, reference};
pub use self::router::serve::serve;
pub use self::router::{admin, admin_and_metrics};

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

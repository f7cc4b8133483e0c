//! The state that all handlers share.

use std::sync::Arc;

use ampora_base::access::attempts::FailedAttempts;
use ampora_base::telemetry::log_limiter::LogLimiter;
use ampora_live::Journal;
use http::Extensions;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::auth::sessions::LocalSessions;
use super::backend::Backend;
use super::body_limiter::BodyLimiter;
use super::index::SharedIndex;
use super::settings::Settings;

/// The API of one node. Clones share their state.
#[derive(Clone)]
pub struct Api {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) settings: Arc<Settings>,
    /// The objects that recent log entries have changed.
    pub(crate) journal: Arc<Journal>,
    pub(crate) shared_index: Arc<SharedIndex>,
    /// One permit per request in progress, up to `concurrent_calls`.
    pub(crate) request_permits: Arc<Semaphore>,
    /// One permit per event stream.
    pub(crate) stream_permits: Arc<Semaphore>,
    /// One permit per download of a snapshot.
    pub(crate) download_permits: Arc<Semaphore>,
    /// If set, lets only one query scan the agents at a time. Used for counts and for requests from other clusters.
    pub(crate) scan_limiter: Option<Arc<Semaphore>>,
    /// Limits the number of request bodies that are received at the same time.
    pub(crate) body_limiter: Arc<BodyLimiter>,
    /// Limits the number of concurrent sign-ins per client address.
    pub(crate) sign_in_limiter: Arc<BodyLimiter>,
    /// Failed authentication attempts by client.
    pub(crate) failed_attempts: Arc<FailedAttempts>,
    pub(crate) local_sessions: Arc<LocalSessions>,
    /// Rate-limits log lines about rejected requests.
    pub(crate) refusal_log_limiter: Arc<LogLimiter>,
    /// See [`Self::state`].
    pub(crate) resource_states: Arc<Mutex<Extensions>>,
}

impl Api {
    /// Creates the API for a node.
    #[must_use]
    pub fn new(backend: Arc<dyn Backend>, settings: Settings, journal: Arc<Journal>) -> Api {
        Api {
            backend,
            journal,
            shared_index: Arc::default(),
            request_permits: Arc::new(Semaphore::new(settings.limits.concurrent_calls)),
            stream_permits: Arc::new(Semaphore::new(settings.limits.streams)),
            download_permits: Arc::new(Semaphore::new(settings.limits.snapshot_readers)),
            settings: Arc::new(settings),
            scan_limiter: None,
            body_limiter: Arc::default(),
            sign_in_limiter: Arc::default(),
            failed_attempts: Arc::default(),
            local_sessions: Arc::default(),
            refusal_log_limiter: Arc::default(),
            resource_states: Arc::default(),
        }
    }

    /// Returns this node's only value of the type `T`, which the first call creates. A resource keeps what it holds in
    /// memory in a type of its own.
    pub(crate) fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        Arc::clone(self.resource_states.lock().get_or_insert_default::<Arc<T>>())
    }
}

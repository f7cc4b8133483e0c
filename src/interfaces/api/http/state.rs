//! The state that all handlers share.

use std::sync::Arc;

use ampora_base::access::attempts::FailedAttempts;
use ampora_base::net::limits::{ConnectionSlots, SharedLimit};
use ampora_index::Journal;
use http::Extensions;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::auth::sessions::LocalSessions;
use super::backend::Backend;
use super::index::SharedIndex;
use super::settings::Settings;
use super::teams::TeamScope;

/// A token's share of the requests and of the event streams.
const SHARE_PERCENT: usize = 90;

/// The maximum number of bodies, of up to 2 MiB each, that are received at once.
const BODIES_MAX: usize = 256;

/// A token's share of [`BODIES_MAX`]. It is low because a body holds much memory.
const BODIES_PERCENT: usize = 12;

/// The maximum number of requests that wait before they can be authenticated. Above it, an older one is evicted.
pub(crate) const ANONYMOUS_WAITS_MAX: usize = 256;

/// The limits that authenticated callers share.
#[derive(Debug)]
pub(crate) struct CallerLimits {
    /// The requests in progress.
    pub(crate) requests: SharedLimit,
    /// The open event streams.
    pub(crate) streams: SharedLimit,
    /// The requests whose body is being received. They do not count as `requests`, so a slow client blocks no others.
    pub(crate) bodies: SharedLimit,
}

impl CallerLimits {
    /// Creates the limits. `percent` is a token's share of the requests and streams.
    pub(crate) fn new(requests: usize, streams: usize, percent: usize) -> Arc<Self> {
        Arc::new(Self {
            requests: SharedLimit::new(requests, percent),
            streams: SharedLimit::new(streams, percent),
            bodies: SharedLimit::new(BODIES_MAX, BODIES_PERCENT),
        })
    }
}

/// The API of one node. Clones share their state.
#[derive(Clone)]
pub struct Api {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) settings: Arc<Settings>,
    /// The objects that recent Raft log entries have changed.
    pub(crate) journal: Arc<Journal>,
    pub(crate) shared_index: Arc<SharedIndex>,
    pub(crate) caller_limits: Arc<CallerLimits>,
    /// One permit per download of a backup.
    pub(crate) download_permits: Arc<Semaphore>,
    /// If set, lets only one query scan the agents at a time. Used for counts and for requests from other clusters.
    pub(crate) scan_limiter: Option<Arc<Semaphore>>,
    /// The requests that have to wait before they can be authenticated.
    pub(crate) anonymous_slots: Arc<ConnectionSlots>,
    /// Failed authentication attempts by client.
    pub(crate) failed_attempts: Arc<FailedAttempts>,
    pub(crate) local_sessions: Arc<LocalSessions>,
    /// See [`Self::state`].
    pub(super) resource_states: Arc<Mutex<Extensions>>,
    /// Cancelled to end all event streams.
    pub(crate) streams_closed: CancellationToken,
    /// Set if this handle is [narrowed](Self::narrowed) to a team.
    pub(super) scope: Option<Arc<TeamScope>>,
}

impl Api {
    /// Creates the API for a node.
    #[must_use]
    pub fn new(backend: Arc<dyn Backend>, settings: Settings, journal: Arc<Journal>) -> Api {
        Api {
            backend,
            journal,
            shared_index: Arc::default(),
            caller_limits: CallerLimits::new(settings.limits.concurrent_calls, settings.limits.streams, SHARE_PERCENT),
            download_permits: Arc::new(Semaphore::new(settings.limits.backup_downloads)),
            settings: Arc::new(settings),
            scan_limiter: None,
            anonymous_slots: ConnectionSlots::new("admin", ANONYMOUS_WAITS_MAX),
            failed_attempts: Arc::default(),
            local_sessions: Arc::default(),
            resource_states: Arc::default(),
            streams_closed: CancellationToken::new(),
            scope: None,
        }
    }

    /// Returns this node's only value of the type `T`, which the first call creates. Each resource defines a type for
    /// its in-memory state, and gets it here. Each team has separate values.
    pub(crate) fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        Arc::clone(self.resource_states.lock().get_or_insert_default::<Arc<T>>())
    }
}

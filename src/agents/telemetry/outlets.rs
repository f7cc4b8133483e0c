//! A cache of the outlets of releases: the destinations of their exporters, and their settings for own metrics.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::destinations::{self, Outlets};
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::ReleaseId;
use lru::LruCache;
use parking_lot::Mutex;

use crate::offers::read_files;
use crate::server::AgentServer;

/// The maximum number of cached releases. A group runs one or two at a time.
const RELEASES_MAX: NonZeroUsize = NonZeroUsize::new(2048).expect("the number is not zero");

/// The outlets by release.
#[derive(Debug)]
pub(super) struct OutletCache {
    cached: Mutex<LruCache<ReleaseId, Arc<Outlets>>>,
    /// The releases that [`load_requested`] will load.
    requested: Mutex<BTreeSet<ReleaseId>>,
}

impl Default for OutletCache {
    fn default() -> Self {
        Self { cached: Mutex::new(LruCache::sparse(RELEASES_MAX)), requested: Mutex::default() }
    }
}

impl OutletCache {
    /// Returns the outlets of a release if they are cached, and requests them otherwise.
    pub(super) fn get_or_request(&self, id: ReleaseId) -> Option<Arc<Outlets>> {
        let cached = self.cached.lock().get(&id).cloned();
        self.requested.lock().extend(cached.is_none().then_some(id));
        cached
    }
}

/// Loads the outlets that were requested since the last call.
pub(super) async fn load_requested(server: &AgentServer, fleet: &Fleet) {
    let requested = std::mem::take(&mut *server.telemetry.outlets.requested.lock());
    for id in requested {
        load(server, fleet, Some(id)).await;
    }
}

/// Returns the outlets of a release. They are empty if its files are gone or cannot be read.
pub(super) async fn load(server: &AgentServer, fleet: &Fleet, id: Option<ReleaseId>) -> Arc<Outlets> {
    let Some(id) = id else { return Arc::default() };
    let cache = &server.telemetry.outlets.cached;
    if let Some(outlets) = cache.lock().get(&id) {
        return Arc::clone(outlets);
    }
    let reading = async {
        let hash = fleet.release(id)?.reference.hash;
        let files = read_files(hash, &server.consensus).await.ok()?;
        heavy(move || destinations::outlets(&files)).await.ok()
    };
    let Some(outlets) = reading.await.map(Arc::new) else { return Arc::default() };
    cache.lock().put(id, Arc::clone(&outlets));
    outlets
}

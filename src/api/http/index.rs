//! Maintains the in-memory index of agents that the handlers and the event stream query.

use std::sync::Arc;

use ampora_live::index::AgentIndex;
use ampora_live::state::StateContext;
use futures_util::future::OptionFuture;
use tokio::sync::Semaphore;

use crate::Api;
use crate::http::blocking::blocking;
use crate::http::problem::Problem;

/// The maximum number of queries that scan the index at the same time. This leaves the other cores for serving agents.
const SCANS_MAX: usize = 2;

/// The latest index, and the limits on its use.
pub(crate) struct SharedIndex {
    index: Arc<tokio::sync::Mutex<Arc<AgentIndex>>>,
    scan_permits: Arc<Semaphore>,
    /// Lets only one count or suggestion query run at a time, so that one of `scan_permits` remains for list queries.
    count_limiter: Arc<Semaphore>,
}

impl Default for SharedIndex {
    fn default() -> Self {
        Self {
            index: Arc::default(),
            scan_permits: Arc::new(Semaphore::new(SCANS_MAX)),
            count_limiter: Arc::new(Semaphore::new(1)),
        }
    }
}

impl Api {
    /// Returns the current context for deriving agent states.
    pub(crate) fn state_context(&self) -> StateContext {
        let now = self.backend.now();
        StateContext {
            fleet_time: now.fleet_time,
            wall_time: now.wall_time,
            ttl_ms: self.settings.ownership_ttl_ms,
            starting_node: (!self.backend.health().started).then(|| self.backend.status().node),
        }
    }

    /// Returns the agent index, updated with every log entry that this node had applied before the call.
    pub(crate) async fn index(&self) -> Result<Arc<AgentIndex>, Problem> {
        let whole = self.whole().whole_index().await?;
        Ok(match self.team() {
            Some(team) => Arc::new(whole.narrowed(team)),
            None => whole,
        })
    }

    async fn whole_index(&self) -> Result<Arc<AgentIndex>, Problem> {
        let min_applied_index = self.backend.view().applied_index;
        let mut index = Arc::clone(&self.shared_index.index).lock_owned().await;
        let context = self.state_context();
        let standings = self.backend.flow().standings.clone();
        if index.is_current(min_applied_index, context, &standings) {
            return Ok(Arc::clone(&index));
        }
        let view = self.backend.view();
        // The blocking thread owns the lock guard, so the updated index is stored even if the request is cancelled.
        blocking(move || {
            *index = Arc::new(index.advance(&view.fleet, view.applied_index, context, &standings));
            Arc::clone(&index)
        })
        .await
    }

    /// Returns a handle whose scans run one at a time, so that count queries cannot block list queries.
    pub(crate) fn for_counts(mut self) -> Self {
        let limiter = || Arc::clone(&self.shared_index.count_limiter);
        self.scan_limiter.get_or_insert_with(limiter);
        self
    }

    /// Runs a query over the current index on a blocking thread.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        query: impl FnOnce(Arc<AgentIndex>) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let limiter_permit = OptionFuture::from(self.scan_limiter.clone().map(Semaphore::acquire_owned)).await;
        let permit = Arc::clone(&self.shared_index.scan_permits).acquire_owned().await;
        let index = self.index().await?;
        blocking(move || {
            let _permits = (limiter_permit, permit);
            query(index)
        })
        .await
    }
}

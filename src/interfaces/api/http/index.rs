//! Maintains the in-memory index of agents that the handlers and the event stream query.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ampora_index::index::AgentIndex;
use ampora_index::state::StateContext;
use futures_util::future::OptionFuture;
use tokio::sync::Semaphore;

use crate::Api;
use crate::http::blocking::blocking;
use crate::http::problem::Problem;

/// The maximum number of queries that scan the index at the same time. This leaves the other cores for serving agents.
const SCANS_MAX: usize = 2;

/// The time for which an ordinary read waits for the index.
const READ_WAIT_MAX: Duration = Duration::from_secs(5);
/// Replaces `READ_WAIT_MAX` in a large fleet, if the index already includes every change by an operator. During a
/// rollout, updating a large index takes long, and that is when operators need to see the fleet.
const LARGE_READ_WAIT_MAX: Duration = Duration::from_millis(30);
/// The number of agents from which a fleet is large.
const LARGE_FLEET: usize = 20_000;

/// The number of slots in `SharedIndex::writes`. Callers that hash to the same slot wait for each other's writes.
const WRITE_SLOTS: usize = 256;

/// A read that does not wait long for the index.
#[derive(Clone, Copy)]
struct BoundedRead {
    /// The Raft log position that the agent index must have reached, so that the caller sees its own last write.
    own_write: u64,
    /// The last log entry of the first outdated index that the request has used.
    outdated_at: Option<u64>,
}

tokio::task_local! {
    /// Set during [`Api::with_bounded_wait`].
    static READ: Cell<BoundedRead>;
}

/// The latest index, and the limits on its use.
pub(crate) struct SharedIndex {
    /// `None` until the first update has ended.
    latest: parking_lot::Mutex<Option<Arc<AgentIndex>>>,
    update_lock: Arc<tokio::sync::Mutex<()>>,
    scan_permits: Arc<Semaphore>,
    /// Lets only one count or suggestion query run at a time, so that one of `scan_permits` remains for list queries.
    count_limiter: Arc<Semaphore>,
    /// The last log entry that this node had applied when it answered a write, by a hash of the caller.
    writes: [AtomicU64; WRITE_SLOTS],
}

impl Default for SharedIndex {
    fn default() -> Self {
        Self {
            latest: parking_lot::Mutex::default(),
            update_lock: Arc::default(),
            scan_permits: Arc::new(Semaphore::new(SCANS_MAX)),
            count_limiter: Arc::new(Semaphore::new(1)),
            writes: [const { AtomicU64::new(0) }; WRITE_SLOTS],
        }
    }
}

impl Api {
    fn last_write_of(&self, actor: &str) -> &AtomicU64 {
        let hash = actor.bytes().fold(0, |hash: usize, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        &self.shared_index.writes[hash % WRITE_SLOTS]
    }

    /// Records a write of a caller, so that its later reads wait for the index to include the write, however long that
    /// takes.
    pub(super) fn note_write(&self, actor: &str) {
        self.last_write_of(actor).fetch_max(self.backend.view().applied_index, Ordering::Relaxed);
    }

    /// Runs a read that uses an outdated index rather than waiting long for an update. If the read did use an outdated
    /// index, also returns the last log entry that this index includes.
    pub(super) async fn with_bounded_wait<T>(&self, actor: &str, read: impl Future<Output = T>) -> (T, Option<u64>) {
        let bounds = BoundedRead { own_write: self.last_write_of(actor).load(Ordering::Relaxed), outdated_at: None };
        READ.scope(Cell::new(bounds), async { (read.await, READ.with(Cell::get).outdated_at) }).await
    }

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

    /// Returns the agent index, updated with every log entry that this node had applied before the call. Inside
    /// [`Self::with_bounded_wait`], the index may be older.
    pub(crate) async fn index(&self) -> Result<Arc<AgentIndex>, Problem> {
        Ok(self.visible_part(self.unfiltered().whole_index().await?))
    }

    /// Returns the index of all agents and its context, unless this node is starting or may be behind the others.
    pub async fn index_for_alerts(self) -> Option<(Arc<AgentIndex>, StateContext)> {
        let is_current = self.backend.health().started && self.backend.status().quorum;
        Some((is_current.then(|| self.update_index())?.await.ok()?, self.state_context()))
    }

    fn visible_part(&self, whole: Arc<AgentIndex>) -> Arc<AgentIndex> {
        match self.team() {
            Some(team) => Arc::new(whole.narrowed(team)),
            None => whole,
        }
    }

    async fn whole_index(&self) -> Result<Arc<AgentIndex>, Problem> {
        let mut update = std::pin::pin!(self.update_index());
        if let Ok(read) = READ.try_with(Cell::get) {
            let latest = || self.shared_index.latest.lock().clone();
            let wait = {
                // Every change of an operator leaves an audit record, through whichever node it was made.
                let fleet = &self.backend.view().fleet;
                let has_all_operator_changes =
                    latest().is_some_and(|index| index.fleet.audit().last >= fleet.audit().last);
                if has_all_operator_changes && fleet.agent_records_len() >= LARGE_FLEET {
                    LARGE_READ_WAIT_MAX
                } else {
                    READ_WAIT_MAX
                }
            };
            if let Ok(updated) =
                tokio::time::timeout(read.outdated_at.map_or(wait, |_| Duration::ZERO), &mut update).await
            {
                return updated;
            }
            if let Some(index) = latest().filter(|index| index.applied_index >= read.own_write) {
                let outdated_at = read.outdated_at.or(Some(index.applied_index));
                READ.with(|cell| cell.set(BoundedRead { outdated_at, ..read }));
                return Ok(index);
            }
        }
        update.await
    }

    async fn update_index(&self) -> Result<Arc<AgentIndex>, Problem> {
        let min_applied_index = self.backend.view().applied_index;
        let shared = Arc::clone(&self.shared_index);
        let guard = Arc::clone(&shared.update_lock).lock_owned().await;
        let index = shared.latest.lock().clone().unwrap_or_default();
        let context = self.state_context();
        let statuses = self.backend.flow().statuses.clone();
        if index.is_current(min_applied_index, context, &statuses) {
            return Ok(index);
        }
        let view = self.backend.view();
        // The blocking thread owns the lock guard, so the updated index is stored even if the request is cancelled.
        blocking(move || {
            let updated = Arc::new(index.advance(&view.fleet, view.applied_index, context, &statuses));
            *shared.latest.lock() = Some(Arc::clone(&updated));
            drop(guard);
            updated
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
        // A query holds no permit while it waits for the index, and no old index while it waits for a permit.
        self.unfiltered().whole_index().await?;
        let limiter_permit = OptionFuture::from(self.scan_limiter.clone().map(Semaphore::acquire_owned)).await;
        let permit = Arc::clone(&self.shared_index.scan_permits).acquire_owned().await;
        let latest = self.shared_index.latest.lock().clone();
        let index = self.visible_part(latest.unwrap_or_default());
        blocking(move || {
            let _permits = (limiter_permit, permit);
            query(index)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestApp;

    #[tokio::test]
    async fn only_a_consistent_read_waits_for_a_long_update() {
        let app = TestApp::new();
        let before = app.get("/summary").await.ok(200);
        let long_update = app.api.shared_index.update_lock.lock().await;
        app.add_agent(1, &[]);
        let lists = futures_util::future::join_all((0..SCANS_MAX).map(|_| app.get("/agents?consistent=true")));
        let ordinary = async {
            let reads = async { tokio::join!(app.get("/summary"), app.get("/agents")) };
            let (response, list) = tokio::time::timeout(10 * READ_WAIT_MAX, reads).await.unwrap();
            list.ok(200);
            drop(long_update);
            response
        };
        let (_, consistent, ordinary) = tokio::join!(lists, app.get("/summary?consistent=true"), ordinary);
        assert_eq!([&ordinary, &consistent].map(|response| response.ok(200)["agents"]["total"].clone()), [0, 1]);
        assert_eq!(ordinary.header("ampora-applied-index"), before["applied_index"].to_string());
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_waits_for_a_write_of_its_caller() {
        let app = TestApp::new();
        let uid = app.add_agent(1, &[]);
        app.release(uid, ampora_fleet::records::ReleaseReason::Lost);
        app.get("/summary").await.ok(200);
        let long_update = app.api.shared_index.update_lock.lock().await;
        app.write(http::Method::DELETE, &format!("/agents/{uid}")).send().await;
        assert_eq!(app.api.backend.view().fleet.agents_len(), 0);
        let end_update = async {
            tokio::time::sleep(2 * READ_WAIT_MAX).await;
            drop(long_update);
        };
        let (summary, ()) = tokio::join!(app.write(http::Method::GET, "/summary").send(), end_update);
        assert_eq!(summary.ok(200)["agents"]["total"], 0);
    }
}

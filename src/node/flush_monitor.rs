//! Measures the flushes of the store, and notices one that does not end.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::observability::names;
use ampora_storage::flush::FlushTimer;
use parking_lot::Mutex;

/// Holds the start of the running flush, in microseconds of boot time. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct FlushMonitor(Arc<Mutex<Option<u64>>>);

impl FlushMonitor {
    /// Returns the wrapper through which the store runs its flushes, one at a time.
    pub(super) fn timer(&self) -> FlushTimer {
        let running_since = Arc::clone(&self.0);
        Arc::new(move |flush| {
            let started_us = SystemClock.micros();
            *running_since.lock() = Some(started_us);
            let flushed = flush();
            *running_since.lock() = None;
            metrics::histogram!(names::RAFT_APPEND_DURATION).record(SystemClock.elapsed(started_us));
            flushed
        })
    }

    /// Returns how long the running flush has taken so far; zero if none runs.
    pub(super) fn running_for(&self) -> Duration {
        self.0.lock().map_or(Duration::ZERO, |started_us| SystemClock.elapsed(started_us))
    }
}

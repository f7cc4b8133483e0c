//! Tracks whether this node has applied the committed Raft log. A starting node waits to catch up, and a
//! node that lags for too long becomes unready.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_raft::{Consensus, ProposeError};
use ampora_time::{BootTime, Clock};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The interval between checks during startup.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of startup checks between two warnings.
const POLLS_PER_WARNING: u32 = 100;

/// The interval between checks after startup.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A node becomes unready if a committed entry remains unapplied for longer than this.
const LAG_MAX_MS: u64 = 30_000;

/// The reason why this node is behind its cluster, if it is. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(super) struct LagStatus(Arc<Mutex<Option<String>>>);

impl LagStatus {
    /// Returns the reason, or `None` if the node has caught up.
    pub(super) fn reason(&self) -> Option<String> {
        self.0.lock().clone()
    }

    /// Sets or clears the reason.
    pub(super) fn set(&self, reason: Option<String>) {
        *self.0.lock() = reason;
    }
}

/// Waits without a time limit until this node has applied the entries committed so far.
///
/// # Errors
/// Fails if the log has stopped.
pub(super) async fn wait_until_caught_up(consensus: &Consensus, lag: &LagStatus) -> Result<(), ProposeError> {
    let goal = loop {
        match consensus.committed_index().await {
            Ok(index) => break index,
            Err(ProposeError::Stopped) => return Err(ProposeError::Stopped),
            Err(error) => tracing::debug!(%error, "the commit index is not known yet"),
        }
        tokio::time::sleep(STARTUP_POLL_INTERVAL).await;
    };
    let mut polls = 0_u32;
    loop {
        let applied = consensus.view().applied_index;
        if applied >= goal {
            lag.set(None);
            return Ok(());
        }
        lag.set(Some(format!(
            "this node has applied {applied} of the {goal} entries that were committed when it started"
        )));
        polls += 1;
        if polls.is_multiple_of(POLLS_PER_WARNING) {
            tracing::warn!(applied, goal, "this node has not caught up with its cluster yet");
        }
        tokio::time::sleep(STARTUP_POLL_INTERVAL).await;
    }
}

/// Measures how long a commit index waits to be applied, from the time at which it was first seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LagTimer {
    committed_index: u64,
    seen_at: BootTime,
}

impl LagTimer {
    /// Returns how many milliseconds the stored commit index has been waiting to be applied. If that index has been
    /// applied, replaces it with `committed` and returns 0.
    fn observe(&mut self, now: BootTime, committed: u64, applied: u64) -> u64 {
        if applied >= self.committed_index {
            *self = Self { committed_index: committed, seen_at: now };
            return 0;
        }
        now.ms_since(self.seen_at)
    }
}

/// Updates `lag` until `stop` is cancelled. The status does not change while there is no leader.
pub(super) async fn watch(consensus: Consensus, lag: LagStatus, stop: CancellationToken) {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut timer = LagTimer { committed_index: 0, seen_at: BootTime::ZERO };
    loop {
        let committed = tokio::select! {
            committed = async { tick.tick().await; consensus.committed_index().await } => committed,
            () = stop.cancelled() => return,
        };
        let Ok(committed) = committed else {
            continue;
        };
        let applied = consensus.view().applied_index;
        let lag_ms = timer.observe(SystemClock.boot_time(), committed, applied);
        let was_behind = lag.reason().is_some();
        if lag_ms <= LAG_MAX_MS {
            if was_behind && lag_ms == 0 {
                tracing::info!(applied, "this node has caught up with its cluster");
                lag.set(None);
            }
            continue;
        }
        if !was_behind {
            tracing::error!(applied, committed, "this node has fallen behind its cluster and reports not ready");
        }
        let entries = committed.saturating_sub(applied);
        let seconds = lag_ms / 1_000;
        lag.set(Some(format!("this node is {entries} entries behind its cluster, for {seconds} s")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_node_lags_and_a_busy_one_does_not() {
        let mut timer = LagTimer { committed_index: 0, seen_at: BootTime::ZERO };
        // The arguments are the time in milliseconds, the commit index and the applied index.
        assert_eq!(timer.observe(BootTime::from_ms(1_000), 50, 40), 0);
        assert_eq!(
            timer.observe(BootTime::from_ms(2_000), 90, 60),
            0,
            "there is no lag, because index 50 has been applied"
        );
        // Index 90 was first seen at 2 000 ms, and is not applied until 13 000 ms.
        assert_eq!(timer.observe(BootTime::from_ms(7_000), 200, 80), 5_000);
        assert_eq!(timer.observe(BootTime::from_ms(12_000), 300, 89), 10_000);
        assert_eq!(timer.observe(BootTime::from_ms(13_000), 400, 90), 0);
        assert_eq!(timer.observe(BootTime::from_ms(43_001), 400, 90), 30_001);
    }
}

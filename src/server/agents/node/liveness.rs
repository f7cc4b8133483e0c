//! This node's liveness lease and epoch. [`crate::ownership::renewal`] maintains them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ampora_fleet::time::{LeaseClock, RenewalStart};
use ampora_ids::Epoch;
use ampora_time::BootTime;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The lease expiry time of a standalone node, which no other node could declare dead.
pub(crate) const NEVER_EXPIRES: BootTime = BootTime::MAX;

/// How long after the loss of the lease the first connections are closed. With default settings, that is up to about 27 s after
/// the fault: a leader that nobody can call renews its own lease for six more seconds, and a lease lasts for ten.
const SHED_AFTER_MS: u64 = 10_000;

/// The longest time for which a connection is kept without a lease.
const KEPT_MS_MAX: u64 = 600_000;

/// This node's epoch and lease, checked before every action on an agent.
#[derive(Debug)]
pub struct LocalLiveness {
    pub(crate) ttl: Duration,
    epoch: AtomicU64,
    /// Boot time at which the lease expires.
    valid_until_ms: AtomicU64,
    /// Boot time at which the lease was first seen to be lost; 0 while it is valid.
    lost_at_ms: AtomicU64,
    lease: Mutex<LeaseClock>,
    wake: Notify,
}

impl LocalLiveness {
    /// Creates the state for a newly registered epoch. The node may act after the first renewal, or
    /// immediately if it is alone.
    pub fn new(epoch: Epoch, ttl: Duration) -> Self {
        Self {
            ttl,
            epoch: AtomicU64::new(epoch.0),
            valid_until_ms: AtomicU64::new(0),
            lost_at_ms: AtomicU64::new(0),
            lease: Mutex::default(),
            wake: Notify::new(),
        }
    }

    /// Returns the current epoch.
    pub fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::Acquire))
    }

    /// Whether the lease is valid at this boot time, so that the node may send offers and deliveries.
    pub fn may_act(&self, now: BootTime) -> bool {
        now < self.valid_until()
    }

    /// Returns the boot time since which the lease has been lost; `None` while it is valid. It lags by up to a second.
    pub fn lost_at(&self) -> Option<BootTime> {
        Some(BootTime::from_ms(self.lost_at_ms.load(Ordering::Relaxed))).filter(|at| !at.is_zero())
    }

    /// Updates [`Self::lost_at`], and returns it.
    pub(crate) fn note_outage(&self, now: BootTime) -> Option<BootTime> {
        let lost_at = (!self.may_act(now)).then(|| self.lost_at().unwrap_or(now));
        self.lost_at_ms.store(lost_at.map_or(0, BootTime::as_ms), Ordering::Relaxed);
        lost_at
    }

    /// Whether a connection should be closed, so that its agents try another node. One that keeps coming back is closed 10,
    /// 40, 130 and 400 seconds after the loss of the lease, and then every ten minutes.
    pub(crate) fn should_shed(&self, opened_at: BootTime, now: BootTime) -> bool {
        self.lost_at().is_some_and(|lost_at| {
            let kept_ms = (SHED_AFTER_MS + 2 * opened_at.ms_since(lost_at)).min(KEPT_MS_MAX);
            now >= opened_at.max(lost_at) + kept_ms && !self.may_act(now)
        })
    }

    /// Whether this is the only node of the cluster.
    pub fn is_alone(&self) -> bool {
        self.valid_until() == NEVER_EXPIRES
    }

    /// Triggers a lease check after a proposal from `epoch` was rejected because that epoch has ended.
    pub fn recheck(&self, epoch: Epoch) {
        if self.epoch() == epoch {
            self.wake.notify_one();
        }
    }

    /// Waits for a call of [`Self::recheck`].
    pub(crate) async fn next_recheck(&self) {
        self.wake.notified().await;
    }

    pub(crate) fn valid_until(&self) -> BootTime {
        BootTime::from_ms(self.valid_until_ms.load(Ordering::Acquire))
    }

    pub(crate) fn set_valid_until(&self, until: BootTime) {
        self.valid_until_ms.store(until.as_ms(), Ordering::Release);
    }

    pub(crate) fn start_renewal(&self, now: BootTime) -> RenewalStart {
        self.lease.lock().start_renewal(now)
    }

    pub(crate) fn record_renewal(&self, renewal_start: RenewalStart, ttl_ms: u64) {
        let mut lease = self.lease.lock();
        lease.extend(renewal_start, ttl_ms);
        self.set_valid_until(lease.valid_until());
    }

    pub(crate) fn set_alone(&self) {
        self.set_valid_until(NEVER_EXPIRES);
    }

    /// Invalidates the lease until the next successful renewal.
    pub(crate) fn invalidate(&self) {
        let mut lease = self.lease.lock();
        lease.invalidate();
        self.set_valid_until(BootTime::ZERO);
    }

    pub(crate) fn set_epoch(&self, epoch: Epoch) {
        self.epoch.store(epoch.0, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_that_keeps_returning_is_shed_at_growing_intervals() {
        let liveness = LocalLiveness::new(Epoch(1), Duration::from_secs(10));
        let lost_at = BootTime::from_ms(100_000);
        liveness.set_valid_until(lost_at);
        let mut opened_at = BootTime::from_ms(1);
        let mut shed_after_seconds = Vec::new();
        for now in (1..=2_000).map(|second| BootTime::from_ms(second * 1_000)) {
            liveness.note_outage(now);
            if liveness.should_shed(opened_at, now) {
                shed_after_seconds.push(now.ms_since(lost_at) / 1_000);
                opened_at = now;
            }
        }
        assert_eq!(shed_after_seconds, [10, 40, 130, 400, 1_000, 1_600]);
        liveness.set_valid_until(BootTime::MAX);
        assert!(!liveness.should_shed(BootTime::from_ms(1), opened_at), "the lease is back");
    }
}

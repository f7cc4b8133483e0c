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

/// This node's epoch and lease, checked before every action on an agent.
#[derive(Debug)]
pub struct LocalLiveness {
    pub(crate) ttl: Duration,
    epoch: AtomicU64,
    /// Boot time at which the lease expires.
    valid_until_ms: AtomicU64,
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

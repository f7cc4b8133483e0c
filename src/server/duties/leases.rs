//! Named leases, which let one node at a time run a singleton task (a cluster-wide background task).
//!
//! The holder checks its lease before each step. Its proposals carry a fence, a number that grows with each new holder.
//! The fleet rejects proposals with an outdated fence, so a former holder cannot write.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::node::LocalNode;
use ampora_base::observability::names;
use ampora_base::tasks::{TaskName, Tasks};
use ampora_cluster::origin;
use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::outcome::{AcquiredLease, Outcome, Rejection};
use ampora_fleet::proposal::{AcquireLease, Command, CommandResult, Proposal, ReleaseLease};
use ampora_ids::{Epoch, Fence};
use ampora_raft::{Committed, ProposeError};
use ampora_storage_history::postgres;
use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;

/// The interval between checks of a lease in the local copy of the fleet.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The pause after a failed attempt to acquire or release a lease.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The lease for scheduled backups.
pub const BACKUP: &str = "backup";
/// The lease for advancing rollouts.
pub const ROLLOUT: &str = "rollout";
/// The lease for expanding dispatches, expiring overdue deliveries and finishing those of failed nodes.
pub const DELIVERIES: &str = "deliveries";
/// The lease for delivering the messages of notifications.
pub const NOTIFICATIONS: &str = "notifications";
/// The lease for removing expired data from the fleet.
pub const RETENTION: &str = "retention";
/// The lease for exporting audit records and finished deliveries to Postgres.
pub const HISTORY_EXPORT: &str = "history-export";
/// The lease for removing expired data from Postgres.
pub const HISTORY_RETENTION: &str = "history-retention";

/// A lease that this node holds.
#[derive(Clone, Debug)]
pub struct LeaseGuard {
    node: Arc<LocalNode>,
    name: &'static str,
    fence: Fence,
    epoch: Epoch,
    /// Cancelled when the fleet rejects a proposal because the lease is stale.
    revoked: CancellationToken,
}

impl LeaseGuard {
    /// Returns the node that holds the lease.
    pub fn node(&self) -> &Arc<LocalNode> {
        &self.node
    }

    /// Returns the fence of the lease.
    pub fn fence(&self) -> Fence {
        self.fence
    }

    /// Returns the lease in the form that Postgres checks before a write.
    pub(crate) fn for_postgres(&self) -> postgres::lease::LeaseFence {
        postgres::lease::LeaseFence {
            lineage: self.node.consensus.view().fleet.meta().lineage,
            name: self.name,
            fence: self.fence.0,
        }
    }

    /// Returns whether this node may still act under the lease.
    pub fn is_held(&self) -> bool {
        if mutants::is_active(Mutant::HolderSure) {
            return !self.revoked.is_cancelled();
        }
        !self.revoked.is_cancelled() && self.node.liveness.epoch() == self.epoch && self.node.may_act()
    }

    /// Makes a proposal that is fenced by the lease, and returns its output.
    ///
    /// # Errors
    /// Fails like any proposal, and with `Unavailable` if the lease is not held.
    pub async fn propose<C: Command>(&self, command: C) -> Result<CommandResult<C>, ProposeError> {
        Ok(self.submit(command.into()).await?.outcome.into_result())
    }

    /// Like [`Self::propose`], for a proposal of any kind. Also returns the index of the entry.
    ///
    /// # Errors
    /// See [`Self::propose`].
    pub async fn submit(&self, proposal: Proposal) -> Result<Committed, ProposeError> {
        if !self.is_held() {
            return Err(ProposeError::Unavailable(format!("the lease {} is not held at the moment", self.name)));
        }
        let proposal = proposal.under_lease(self.name.into(), self.fence);
        let origin = origin::of_node(self.node.id);
        let committed = self.node.consensus.submit(origin, proposal).await?;
        if matches!(committed.outcome, Outcome::Rejected(Rejection::StaleLease(_))) {
            self.revoked.cancel();
            return Err(ProposeError::Unavailable(format!("the lease {} was lost", self.name)));
        }
        Ok(committed)
    }

    /// Releases the lease, so that other nodes can acquire it without waiting for `lock_delay`. Retries until that is
    /// committed.
    async fn release(&self) {
        self.revoked.cancel();
        loop {
            let proposal = ReleaseLease { name: self.name.into(), fence: self.fence };
            match self.node.consensus.propose(origin::of_node(self.node.id), proposal).await {
                Ok(_) => return,
                Err(error) => tracing::debug!(lease = self.name, %error, "cannot release a lease"),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits until the lease is permanently lost.
    async fn wait_until_lost(&self) {
        loop {
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                () = self.revoked.cancelled() => return,
            }
            let is_ours = self.node.consensus.view().fleet.holds(self.name, self.fence);
            if !is_ours || self.node.liveness.epoch() != self.epoch {
                return;
            }
        }
    }
}

/// Runs [`hold`] until `tasks` is stopped. After a panic, this node competes for the lease again only when the task's
/// backoff has passed.
pub fn spawn<F>(
    tasks: &Tasks,
    node: &Arc<LocalNode>,
    task: TaskName,
    name: &'static str,
    lock_delay: Duration,
    work: impl Fn(LeaseGuard) -> F + Clone + Send + Sync + 'static,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let node = Arc::clone(node);
    tasks.spawn_restarting(task, move |stop| hold(node.clone(), name, lock_delay, stop, work.clone()));
}

/// Acquires the lease whenever possible and runs `work` while it is held, until `stop` is cancelled.
///
/// If the holder fails, other nodes must wait for `lock_delay` before they can acquire the lease.
///
/// # Panics
/// Passes on a panic of `work`, after it has released the lease.
pub async fn hold<F>(
    node: Arc<LocalNode>,
    name: &'static str,
    lock_delay: Duration,
    stop: CancellationToken,
    work: impl Fn(LeaseGuard) -> F,
) where
    F: Future<Output = ()>,
{
    let held_gauge = metrics::gauge!(names::LEADER_LEASE_HELD, "lease" => name);
    held_gauge.set(0.0);
    // Create the series at 0, because Prometheus detects no increase in a series that starts at 1.
    metrics::counter!(names::LEADER_LEASE_ACQUISITIONS, "lease" => name).increment(0);
    loop {
        let lease = tokio::select! {
            lease = acquire(&node, name, lock_delay) => lease,
            () = stop.cancelled() => return,
        };
        held_gauge.set(1.0);
        tracing::debug!(lease = name, fence = ?lease.fence, "acquired a lease");
        let performing = AssertUnwindSafe(async { work(lease.clone()).await }).catch_unwind();
        let panic = tokio::select! {
            result = performing => result.err(),
            () = lease.wait_until_lost() => None,
            () = stop.cancelled() => None,
        };
        held_gauge.set(0.0);
        if let Some(panic) = panic {
            stop.run_until_cancelled(lease.release()).await;
            resume_unwind(panic);
        }
        if stop.is_cancelled() {
            // Do not release the lease here: the shutdown releases all leases of the node in one Raft log entry.
            return;
        }
        tracing::debug!(lease = name, fence = ?lease.fence, "lost a lease");
    }
}

/// Waits until this node has acquired the lease.
async fn acquire(node: &Arc<LocalNode>, name: &'static str, lock_delay: Duration) -> LeaseGuard {
    loop {
        let epoch = node.liveness.epoch();
        if !node.may_act() || !is_available(node, name, epoch) {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        let proposal = AcquireLease {
            name: name.into(),
            node: node.id,
            epoch,
            lock_delay_ms: u64::try_from(lock_delay.as_millis()).unwrap_or(u64::MAX),
        };
        let origin = origin::of_node(node.id);
        match node.consensus.propose(origin, proposal).await {
            Ok(Ok(AcquiredLease { fence })) => {
                count_acquisition(name);
                return LeaseGuard { node: node.clone(), name, fence, epoch, revoked: CancellationToken::new() };
            }
            Ok(Err(rejection)) => {
                if matches!(rejection, Rejection::Fenced(_)) {
                    node.liveness.recheck(epoch);
                }
                tracing::debug!(lease = name, %rejection, "a lease was not granted");
            }
            Err(error) => tracing::debug!(lease = name, %error, "a lease request failed"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns whether the lease appears to be available to this node.
fn is_available(node: &LocalNode, name: &str, epoch: Epoch) -> bool {
    let view = node.consensus.view();
    let Some(lease) = view.fleet.lease(name) else {
        return true;
    };
    let is_own = lease.node == node.id;
    if view.fleet.is_lease_held(lease) {
        return is_own && lease.epoch == epoch;
    }
    // The lock delay does not apply if this node held the lease itself, in an earlier epoch.
    is_own || node.consensus.fleet_time() >= lease.not_before
}

fn count_acquisition(name: &'static str) {
    metrics::counter!(names::LEADER_LEASE_ACQUISITIONS, "lease" => name).increment(1);
    metrics::counter!(names::LEADER_LEASE_ACQUISITIONS_OLD, "leader" => name).increment(1);
}

#[cfg(test)]
mod tests;

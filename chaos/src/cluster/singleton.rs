//! A singleton task (a background task that only the holder of a lease may run) that exists only in the simulation.
//!
//! It writes as often as possible, so that two simultaneous lease holders are detected.

use std::time::Duration;

use ampora_duties::leases::LeaseGuard;
use ampora_fleet::proposal::{ExpireDeliveries, Proposal};

use crate::handle::NodeHandle;
use crate::invariants::Oracle;

/// The name of the lease.
pub(super) const NAME: &str = "simulated";

/// Interval between writes.
const PAUSE: Duration = Duration::from_millis(150);

/// Writes while the lease is held.
pub(super) async fn perform(lease: LeaseGuard, handle: NodeHandle, oracle: Oracle) {
    handle.with(|process| process.lease = Some(lease.clone()));
    loop {
        // this proposal changes nothing if no delivery has expired
        let proposal = Proposal::ExpireDeliveries(ExpireDeliveries { limit: 1 });
        if lease.is_held()
            && let Ok(committed) = lease.submit(proposal).await
        {
            oracle.wrote_under_lease(handle.node, lease.fence(), committed.index);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

//! The `notifications` task: delivers notices, removes the spent ones, and records incidents.
//!
//! A *notice* is an event that waits to be sent. It is *spent* once it is delivered to all receivers, or is too old.
//!
//! All progress is in the fleet, so the next holder of the lease continues with the first message whose delivery has
//! not been recorded.

mod courier;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow::Flow;
use ampora_fleet::proposal::DropNotices;
use ampora_fleet::state::limits::NOTICES_STEP;
use ampora_notifications::Sender;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::incidents;
use crate::leases::LeaseGuard;

/// The interval between checks of the local copy of the fleet.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval between two searches for spent notices.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Runs the task while the lease is held.
pub async fn perform(lease: LeaseGuard, sender: Sender, flow: Arc<Flow>) {
    tokio::join!(run_couriers(&lease, &sender), sweep(&lease), incidents::record(&lease, &flow));
}

/// Runs one courier for each notification, so that no receiver waits for another.
async fn run_couriers(lease: &LeaseGuard, sender: &Sender) {
    let mut names = BTreeSet::new();
    let mut couriers = FuturesUnordered::new();
    loop {
        for notification in lease.node().consensus.view().fleet.notifications(None) {
            if names.insert(Arc::clone(&notification.name)) {
                couriers.push(courier::run(lease, sender, Arc::clone(&notification.name)));
            }
        }
        if let Ok(ended) = tokio::time::timeout(POLL_INTERVAL, couriers.next()).await {
            match ended {
                Some(name) => drop(names.remove(&name)),
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

async fn sweep(lease: &LeaseGuard) {
    let consensus = &lease.node().consensus;
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let spent: Vec<_> = {
            let fleet = &consensus.view().fleet;
            let now = consensus.fleet_time();
            fleet.notices(0).filter(|notice| fleet.is_spent(notice, now)).map(|notice| notice.seq).collect()
        };
        for notices in spent.chunks(NOTICES_STEP) {
            if let Err(error) = lease.propose(DropNotices { notices: notices.to_vec() }).await {
                tracing::debug!(%error, "cannot remove spent notices");
                break;
            }
        }
    }
}

//! The `deliveries` task: advances dispatches and their deliveries (one per agent).
//!
//! It runs on the node that holds the `deliveries` lease. It creates the deliveries of dispatches that have a selector,
//! expires overdue deliveries, and finishes deliveries whose sending node has failed.

mod bulk;

use std::time::Duration;

use ampora_agents::offers::delivery::{MARKS_MAX, infer_outcome};
use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::{ExpandDispatch, ExpireDeliveries, Mark, MarkDeliveries};
use ampora_fleet::records::DispatchState;
use ampora_fleet::state::Fleet;
use ampora_ids::{DispatchId, InstanceUid};

use crate::leases::LeaseGuard;

/// The interval between expiry checks. Deadlines have a resolution of seconds.
const EXPIRY_PERIOD: Duration = Duration::from_secs(1);

/// The maximum number of deliveries expired per Raft log entry.
const EXPIRED_PER_ENTRY_MAX: u16 = 256;

/// Runs the task while the lease is held.
pub async fn perform(lease: LeaseGuard) {
    let node = lease.node().clone();
    let mut tick = tokio::time::interval(EXPIRY_PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // The previous lease holder may have left work unfinished.
    let mut has_work = true;
    let mut bulk_dispatches = bulk::BulkDispatches::default();
    loop {
        if has_work {
            has_work = !(expand(&lease).await && finish_orphaned(&lease).await);
        }
        expire(&lease).await;
        bulk_dispatches.advance(&lease).await;
        tokio::select! {
            () = node.changes.next_deliveries_work() => has_work = true,
            _ = tick.tick() => {}
        }
    }
}

/// Creates the deliveries of all dispatches with a selector, one log entry at a time. Returns `false` on failure.
async fn expand(lease: &LeaseGuard) -> bool {
    loop {
        let view = lease.node().consensus.view();
        let Some(dispatch) = view.fleet.expanding_dispatches().next() else {
            return true;
        };
        let Some(record) = view.fleet.dispatch(dispatch) else {
            return true;
        };
        let DispatchState::Expanding { cursor } = record.state else {
            return true;
        };
        let step = ExpandDispatch { dispatch, cursor };
        if let Err(error) = lease.propose(step).await {
            tracing::debug!(%error, %dispatch, "a dispatch could not be expanded");
            return false;
        }
    }
}

/// Expires the deliveries whose deadline has passed.
async fn expire(lease: &LeaseGuard) {
    loop {
        let consensus = &lease.node().consensus;
        let view = consensus.view();
        let now = view.fleet.trusted_deadline_time(consensus.fleet_time());
        if view.fleet.next_expiry().is_none_or(|due| due > now) {
            return;
        }
        let step = ExpireDeliveries { limit: EXPIRED_PER_ENTRY_MAX };
        match lease.propose(step).await {
            Ok(Ok(expired)) if expired.more => {}
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(%error, "deliveries could not be expired");
                return;
            }
        }
    }
}

/// Finishes sent deliveries whose sending node has since died or started a new epoch. Returns `false` on failure.
///
/// The outcome of such a restart is unknown, and the restart is never resent. The outcome of a configuration
/// push is inferred from the agent's last report.
async fn finish_orphaned(lease: &LeaseGuard) -> bool {
    let node = lease.node();
    loop {
        let view = node.consensus.view();
        let marks = marks_for_orphans(&view.fleet, view.fleet.sent_deliveries());
        if marks.is_empty() || mutants::is_active(Mutant::DeadUnfinished) {
            return true;
        }
        let step = MarkDeliveries { node: node.id, epoch: node.liveness.epoch(), marks };
        match lease.propose(step).await {
            Ok(Ok(changed)) if !changed.taken.is_empty() => {}
            Ok(outcome) => {
                tracing::debug!(?outcome, "cannot finish the deliveries of a failed node");
                return false;
            }
            Err(error) => {
                tracing::debug!(%error, "cannot finish the deliveries of a failed node");
                return false;
            }
        }
    }
}

/// Returns the state changes that finish the deliveries in `sent` whose sender is gone, at most `MARKS_MAX`.
fn marks_for_orphans(fleet: &Fleet, sent: impl Iterator<Item = (DispatchId, InstanceUid)>) -> Vec<Mark> {
    let orphaned = sent.filter_map(|(dispatch, agent)| {
        let delivery = fleet.delivery(dispatch, agent)?;
        let (node, epoch, _) = delivery.sent_by?;
        let sender = fleet.node(node);
        let is_alive = sender.is_some_and(|node| node.live && node.epoch == epoch);
        (!is_alive).then(|| Mark { dispatch, agent, to: infer_outcome(fleet, delivery) })
    });
    orphaned.take(MARKS_MAX).collect()
}

#[cfg(test)]
mod tests;

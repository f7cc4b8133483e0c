//! Removes expired data from the fleet (the replicated state).
//!
//! This duty only proposes what to remove. `Fleet::apply` makes the final decision when it applies the log entry.
//!
//! Each pass scans the collections in bounded steps. It makes no proposal if nothing has expired.

mod planner;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ampora_base::observability::history::DropReason;
use ampora_fleet::outcome::Removal;
use ampora_fleet::proposal::Retention;

pub use self::planner::RetentionRules;
use self::planner::{RetentionPlanner, RetentionStep};
use crate::duties::leases::LeaseGuard;
use crate::duties::retention::exported::ExportProgress;
use crate::recorder::record_dead_owners;

/// The pause between proposals, so that proposals from operators and agents take priority.
const ENTRY_PAUSE: Duration = Duration::from_millis(100);

/// Performs the duty while the lease is held.
pub async fn perform(lease: LeaseGuard, rules: RetentionRules, export_progress: ExportProgress) {
    let mut planner = RetentionPlanner::new(rules, export_progress);
    let mut tick = tokio::time::interval(rules.period());
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        run_pass(&lease, &mut planner).await;
    }
}

/// Scans the whole fleet once. A failed proposal ends the pass, and the next pass starts over.
async fn run_pass(lease: &LeaseGuard, planner: &mut RetentionPlanner) {
    let consensus = &lease.server().consensus;
    planner.begin();
    loop {
        let view = consensus.view();
        let now = consensus.fleet_time();
        let removal = match planner.next(&view.fleet, view.applied_index, now) {
            RetentionStep::Done => return,
            RetentionStep::Continue => {
                tokio::task::yield_now().await;
                continue;
            }
            RetentionStep::Propose(removal) => removal,
        };
        let Some(must_repeat) = propose(lease, removal.clone()).await else {
            return;
        };
        let after = consensus.view();
        DropReason::Overdue.count(planner.unexported_removals(&view.fleet, &after.fleet, &removal));
        planner.record_applied(removal, must_repeat);
        tokio::time::sleep(ENTRY_PAUSE).await;
    }
}

/// Submits a proposal. Returns whether it must be repeated, or `None` if it failed.
async fn propose(lease: &LeaseGuard, removal: Retention) -> Option<bool> {
    let what = removal_label(&removal);
    let server = lease.server();
    let before = server.consensus.view();
    match lease.propose(removal.clone()).await {
        Ok(verdict) => {
            record_dead_owners(server, &before.fleet, &removal);
            let Removal { count, more } =
                verdict.inspect_err(|rejection| tracing::warn!(%rejection, what, "retention was refused")).ok()?;
            if count > 0 {
                tracing::info!(what, count, "removed expired data from the fleet");
            }
            Some(more)
        }
        Err(error) => {
            tracing::debug!(%error, what, "retention was not committed");
            None
        }
    }
}

fn removal_label(removal: &Retention) -> &'static str {
    match removal {
        Retention::ForgetAgents { .. } => "agents",
        Retention::TrimVersions { .. } => "versions",
        Retention::RetireDispatches { .. } => "dispatches",
        Retention::ExpireKeys => "idempotency keys",
        Retention::DropStaged { .. } => "unused uploads",
        Retention::ChangeRequests => "change requests",
    }
}

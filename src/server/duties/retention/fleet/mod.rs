//! Removes expired data from the fleet (the replicated state).
//!
//! This task only proposes what to remove. `Fleet::apply` makes the final decision when it applies the Raft log entry.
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
use crate::leases::LeaseGuard;
use crate::retention::exported::ExportProgress;
use ampora_agents::reports::recorder::record_dead_owners;
use ampora_history::queue::HistoryQueue;

/// The pause between proposals, so that proposals from operators and agents take priority.
const ENTRY_PAUSE: Duration = Duration::from_millis(100);

/// Runs the task while the lease is held.
pub async fn perform(lease: LeaseGuard, history: HistoryQueue, rules: RetentionRules, export_progress: ExportProgress) {
    let mut planner = RetentionPlanner::new(rules, export_progress);
    let mut tick = tokio::time::interval(rules.period());
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        run_pass(&lease, &history, &mut planner).await;
    }
}

/// Scans the whole fleet once. A failed proposal ends the pass, and the next pass starts over.
async fn run_pass(lease: &LeaseGuard, history: &HistoryQueue, planner: &mut RetentionPlanner) {
    let consensus = &lease.node().consensus;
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
        let Some(must_repeat) = propose(lease, history, removal.clone()).await else {
            return;
        };
        let after = consensus.view();
        DropReason::Overdue.count(planner.unexported_removals(&view.fleet, &after.fleet, &removal));
        planner.record_applied(removal, must_repeat);
        tokio::time::sleep(ENTRY_PAUSE).await;
    }
}

/// Submits a proposal. Returns whether it must be repeated, or `None` if it failed.
async fn propose(lease: &LeaseGuard, history: &HistoryQueue, removal: Retention) -> Option<bool> {
    let what = removal_label(&removal);
    let node = lease.node();
    let before = node.consensus.view();
    match lease.propose(removal.clone()).await {
        Ok(verdict) => {
            record_dead_owners(node, history, &before.fleet, &removal);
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

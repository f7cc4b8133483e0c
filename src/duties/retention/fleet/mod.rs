//! Removes expired data from the fleet. This duty proposes candidates, and `apply` makes the final
//! decision.
//!
//! Each pass scans the collections in bounded steps. It makes no proposal if nothing has expired.

mod duty;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{Proposal, Retention};

pub(crate) use self::duty::Rules;
use self::duty::{Duty, Step};
use crate::duties::leases::LeaseGuard;
use crate::duties::retention::exported::ExportProgress;
use crate::telemetry::history::Dropped;

/// The pause between proposals, which gives operators and agents priority.
const ENTRY_PAUSE: Duration = Duration::from_millis(100);

/// Performs the duty while the lease is held.
pub(crate) async fn perform(lease: LeaseGuard, rules: Rules, exported: ExportProgress) {
    let mut duty = Duty::new(rules, exported);
    let mut tick = tokio::time::interval(rules.period());
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        pass(&lease, &mut duty).await;
    }
}

/// Scans the whole fleet once. A failed proposal ends the pass, and the next one starts over.
async fn pass(lease: &LeaseGuard, duty: &mut Duty) {
    let consensus = &lease.server().consensus;
    duty.begin();
    loop {
        let view = consensus.view();
        let now_ms = consensus.fleet_time_ms();
        let given = match duty.next(&view.fleet, view.applied_index, now_ms) {
            Step::Done => return,
            Step::Looked => {
                tokio::task::yield_now().await;
                continue;
            }
            Step::Propose(given) => given,
        };
        let Some(more) = propose(lease, given.clone()).await else {
            return;
        };
        let after = consensus.view();
        Dropped::Overdue.count(duty.overdue(&view.fleet, &after.fleet, &given));
        duty.answered(given, more);
        tokio::time::sleep(ENTRY_PAUSE).await;
    }
}

/// Submits a proposal. Returns whether it must be repeated, or `None` if it failed.
async fn propose(lease: &LeaseGuard, given: Retention) -> Option<bool> {
    let what = name(&given);
    let server = lease.server();
    let before = server.consensus.view();
    let proposal = Proposal::Retention(given.clone());
    match lease.propose(proposal).await {
        Ok(committed) => {
            server.owners_died(&before.fleet, &given);
            let Outcome::Removed { count, more } = committed.outcome else {
                tracing::warn!(outcome = ?committed.outcome, what, "retention was refused");
                return None;
            };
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

fn name(given: &Retention) -> &'static str {
    match given {
        Retention::ForgetAgents { .. } => "agents",
        Retention::TrimVersions { .. } => "versions",
        Retention::RetireDispatches { .. } => "dispatches",
        Retention::ExpireKeys => "idempotency keys",
        Retention::DropStaged { .. } => "unused uploads",
    }
}

//! Removes expired tokens and the enrollments of agents whose token was revoked.

use std::time::Duration;

use ampora_fleet::proposal::SweepTokens;
use ampora_fleet::state::limits::SWEEP_STEP;

use crate::leases::LeaseGuard;

/// The interval between two checks for expired tokens.
const SWEEP_PERIOD: Duration = Duration::from_secs(60);

/// Removes expired tokens from the fleet while the lease is held.
pub async fn perform(lease: LeaseGuard) {
    let mut tick = tokio::time::interval(SWEEP_PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = lease.node().changes.next_token_sweep() => {}
            _ = tick.tick() => {}
        }
        sweep(&lease).await;
    }
}

/// Removes tokens until none is due. Each entry removes at least one record, so the loop ends.
async fn sweep(lease: &LeaseGuard) {
    let node = lease.node();
    let has_work = || node.consensus.view().fleet.has_tokens_to_sweep(node.consensus.fleet_time());
    while has_work() {
        let limit = u16::try_from(SWEEP_STEP).unwrap_or(u16::MAX);
        let proposal = SweepTokens { limit };
        if let Err(error) = lease.propose(proposal).await {
            tracing::debug!(%error, "failed to remove expired tokens");
            return;
        }
    }
}

//! Retention in Postgres. One node runs it under a lease, whose fence Postgres checks too.

use std::time::Duration;

use ampora_storage::postgres::Error;
use ampora_storage::postgres::retention::{Kept, sweep};

use crate::duties::leases::LeaseGuard;
use crate::history::postgres::pause::Pause;
use crate::history::postgres::{External, Part};

/// The interval between passes. Retention periods are days, so it can be long.
const PERIOD: Duration = Duration::from_secs(600);

/// The maximum number of steps per pass.
const STEPS_MAX: usize = 1_000;

/// The retention periods in days.
#[derive(Clone, Copy, Debug)]
pub struct Days {
    /// `history.retention_days`.
    pub history: u32,
    /// `audit.retention_days`.
    pub audit: u32,
}

/// Performs the duty while the lease is held.
pub async fn perform(lease: LeaseGuard, external: External, days: Days) {
    let _performs = external.performs(Part::Upkeep);
    let mut pause = Pause::new();
    loop {
        external.prepared().await;
        let again = match pass(&lease, &external, days).await {
            Ok(()) => {
                external.goes(Part::Upkeep);
                pause.reset();
                PERIOD
            }
            Err(error) => {
                // The exporter already reports an unreachable server.
                if !error.is_away() {
                    external.fails(Part::Upkeep, error.reason());
                }
                pause.take()
            }
        };
        tokio::time::sleep(again).await;
    }
}

async fn pass(lease: &LeaseGuard, external: &External, days: Days) -> Result<(), Error> {
    let held = lease.for_postgres();
    let mut connection = external.servers.primary().await?;
    let mut busy = 0;
    for _ in 0..STEPS_MAX {
        if !lease.holds() {
            return Ok(());
        }
        let kept = Kept {
            now_ms: lease.server().clock.wall_ms(),
            history_days: days.history.into(),
            audit_days: days.audit.into(),
        };
        let swept = sweep(&mut connection, held, kept).await?;
        if swept.partitions + swept.audit + swept.deliveries > 0 {
            tracing::info!(?swept, "deleted expired data from Postgres");
        }
        busy = swept.busy;
        if !swept.more {
            break;
        }
    }
    if busy > 0 {
        tracing::warn!(
            days = busy,
            "cannot drop expired partitions while long queries read them; retrying later"
        );
    }
    Ok(())
}

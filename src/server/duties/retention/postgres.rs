//! Deletes expired history, audit records and deliveries from Postgres.
//!
//! Only the node that holds the lease does this. Postgres rejects writes from a former holder.

use std::time::Duration;

use ampora_history::postgres::backoff::Backoff;
use ampora_history::postgres::{PostgresHandle, PostgresTask};
use ampora_storage_history::postgres::retention::{RetentionPeriods, sweep};
use ampora_storage_history::postgres::{Error, lineage};

use crate::leases::LeaseGuard;

/// The interval between passes. It can be long, because retention periods are measured in days.
const PERIOD: Duration = Duration::from_secs(600);

/// The maximum number of steps per pass.
const STEPS_MAX: usize = 1_000;

/// The retention periods in days.
#[derive(Clone, Copy, Debug)]
pub struct RetentionDays {
    /// `history.retention_days`.
    pub history: u32,
    /// `audit.retention_days`.
    pub audit: u32,
}

/// Runs the task while the lease is held.
pub async fn perform(lease: LeaseGuard, postgres: PostgresHandle, days: RetentionDays) {
    let _guard = postgres.task_guard(PostgresTask::Retention);
    let mut backoff = Backoff::default();
    loop {
        postgres.wait_for_schema().await;
        let delay = match run_pass(&lease, &postgres, days).await {
            Ok(()) => {
                postgres.report_success(PostgresTask::Retention);
                backoff.reset();
                PERIOD
            }
            Err(error) => {
                // Transient errors, such as an unreachable server, are already reported by the exporter.
                if !error.is_transient() {
                    postgres.report_failure(PostgresTask::Retention, error.reason());
                }
                backoff.next_delay()
            }
        };
        tokio::time::sleep(delay).await;
    }
}

async fn run_pass(lease: &LeaseGuard, postgres: &PostgresHandle, days: RetentionDays) -> Result<(), Error> {
    let mut connection = postgres.servers.primary().await?;
    let mut fence = lease.for_postgres();
    // A restored disk has lower fences than the database knows, so the export has begun another lineage for it.
    fence.lineage = lineage::current(&mut connection, fence.lineage).await?;
    let mut busy_partitions = 0;
    for _ in 0..STEPS_MAX {
        if !lease.is_held() {
            return Ok(());
        }
        let periods = RetentionPeriods {
            now: lease.node().consensus.trusted_time(),
            history_days: days.history.into(),
            audit_days: days.audit.into(),
        };
        let swept = sweep(&mut connection, fence, periods).await?;
        if swept.partitions + swept.audit + swept.deliveries > 0 {
            tracing::info!(?swept, "deleted expired data from Postgres");
        }
        busy_partitions = swept.busy;
        if !swept.more {
            break;
        }
    }
    if busy_partitions > 0 {
        tracing::warn!(
            days = busy_partitions,
            "cannot drop expired partitions while long queries read them; retrying later"
        );
    }
    Ok(())
}

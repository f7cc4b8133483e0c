//! Removes audit records after their retention period, oldest first and in bounded steps.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::proposal::TrimAudit;
use ampora_fleet::records::AuditRecord;
use ampora_fleet::state::limits::AUDIT_TRIM_MAX;
use ampora_raft::Consensus;
use ampora_time::DeadlineTime;

use crate::leases::LeaseGuard;
use crate::retention::exported::ExportProgress;

/// The interval between checks. It can be long, because retention periods are measured in days.
const PERIOD: Duration = Duration::from_secs(600);

const DAY_MS: u64 = 86_400_000;

/// Runs the task while the lease is held.
pub async fn perform(lease: LeaseGuard, retention_days: u32, export_progress: ExportProgress) {
    let retention_ms = u64::from(retention_days).saturating_mul(DAY_MS);
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        while let Some((first, count)) = next_expired(&lease.node().consensus, retention_ms, &export_progress).await {
            let step = TrimAudit { first, count };
            if let Err(error) = lease.propose(step).await {
                tracing::debug!(%error, "old audit records were not dropped");
                break;
            }
            if count < AUDIT_TRIM_MAX {
                break;
            }
        }
    }
}

/// Returns the first sequence number and the count of the next records to remove.
async fn next_expired(
    consensus: &Consensus,
    retention_ms: u64,
    export_progress: &ExportProgress,
) -> Option<(u64, u16)> {
    let view = consensus.view();
    let head = view.fleet.audit();
    let first = head.first.max(1);
    if head.last < first {
        return None;
    }
    let last = head.last.min(first + u64::from(AUDIT_TRIM_MAX) - 1);
    // Records stay until they are exported to Postgres, regardless of age.
    let last = (first..=last).rfind(|seq| export_progress.may_delete_audit(*seq))?;
    let records = consensus.read_audit(first..=last).await;
    let now = view.fleet.trusted_deadline_time(consensus.fleet_time());
    let count = count_expired(&records, now - retention_ms);
    (count > 0).then_some((first, count))
}

/// Counts the leading records older than `before`. An unreadable record counts as expired if a later record has expired. A
/// record that a slow clock has dated too early waits for those before it.
fn count_expired(records: &[io::Result<Option<Arc<AuditRecord>>>], before: DeadlineTime) -> u16 {
    let readable =
        (1..=AUDIT_TRIM_MAX).zip(records).filter_map(|(count, read)| Some((count, read.as_ref().ok()?.as_ref()?)));
    readable.take_while(|(_, record)| record.deadline_time < before).last().map_or(0, |(count, _)| count)
}

#[cfg(test)]
mod tests;

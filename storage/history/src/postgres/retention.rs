//! Deletes history that is older than its retention.
//!
//! Each step is short and bounded, and first checks that no newer holder of the retention lease has written.

use ampora_time::WallTime;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::days::{self, Day};
use super::lease::{self, LeaseFence};
use super::partitions::{self, Partitions, UTC_SETTINGS};
use super::rows::Parameter;
use super::{Error, PooledConnection, Purpose, Transaction};

/// Maximum number of partitions that one call drops.
const PARTITIONS_MAX: usize = 8;

/// Maximum number of rows of one table that one call deletes. This keeps each transaction to a few milliseconds.
const ROWS_MAX: u64 = 5_000;

/// Days beyond the history retention for which the cursor of an inactive stream is kept.
///
/// A node that returns after its cursor was deleted exports the events that remain in its spool a second time.
const CURSOR_EXTRA_DAYS: u64 = 400;

/// The retention times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPeriods {
    /// The time that the cluster trusts. The database server's time is used if it is earlier.
    pub now: WallTime,
    /// Retention of status history, in days.
    pub history_days: u64,
    /// Retention of audit records and finished deliveries, in days.
    pub audit_days: u64,
}

/// Counts of the data that one call deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeletedCounts {
    /// Partitions of status history.
    pub partitions: u64,
    /// Partitions that could not be dropped because they were in use. The next call tries again.
    pub busy: u64,
    /// Documents that no remaining event refers to.
    pub documents: u64,
    /// Disconnected agents without history.
    pub agents: u64,
    /// Audit records.
    pub audit: u64,
    /// Finished deliveries.
    pub deliveries: u64,
    /// Cursors of inactive streams.
    pub cursors: u64,
    /// Whether another call would delete more.
    pub more: bool,
}

/// Deletes documents that were last referenced by an expired event, unless they are an agent's current configuration.
const DELETE_DOCUMENTS: &str = "\
DELETE FROM history_documents WHERE hash IN (
    SELECT hash FROM history_documents AS d
    WHERE last_at < $1::timestamptz - interval '1 day'
      AND NOT EXISTS (SELECT FROM agent_latest AS a WHERE a.document = d.hash)
    LIMIT $2 FOR UPDATE SKIP LOCKED)";

/// Deletes agents whose last event is an expired disconnect. An agent that is still connected is kept, because it may
/// just have nothing to report.
const DELETE_AGENTS: &str = "\
DELETE FROM agent_latest WHERE instance_uid IN (
    SELECT instance_uid FROM agent_latest WHERE at < $1 AND kind = 'disconnected'
    LIMIT $2 FOR UPDATE SKIP LOCKED)";

const DELETE_AUDIT: &str = "\
DELETE FROM audit_events WHERE hash IN (
    SELECT hash FROM audit_events WHERE at < $1 ORDER BY at LIMIT $2)";

const DELETE_DELIVERIES: &str = "\
DELETE FROM dispatch_envelopes WHERE ctid = ANY (ARRAY (
    SELECT ctid FROM dispatch_envelopes WHERE finished_at < $1 ORDER BY finished_at LIMIT $2))";

/// Deletes the cursors of inactive streams. `updated_at` comes from the database server's clock.
const DELETE_CURSORS: &str = "\
DELETE FROM history_cursor WHERE stream IN (
    SELECT stream FROM history_cursor
    WHERE updated_at < $1 AND (stream LIKE 'events:%' OR stream LIKE 'latest:%')
    LIMIT $2 FOR UPDATE SKIP LOCKED)";

/// Deletes a bounded part of the expired data.
///
/// # Errors
/// Fails if a query fails, or with [`Error::StaleFence`] if a newer holder of the lease has written. Earlier steps
/// stay applied.
pub async fn sweep(
    connection: &mut PooledConnection,
    lease_fence: LeaseFence,
    periods: RetentionPeriods,
) -> Result<DeletedCounts, Error> {
    let tx = begin_fenced(connection, lease_fence).await?;
    let existing = Partitions::read(&tx).await?;
    tx.commit().await?;
    // deleted data cannot be restored, so use the earlier of the node's and the database server's time
    let now = periods.now.min(existing.now);
    let mut counts = DeletedCounts::default();
    let oldest = Day::of(now).before(periods.history_days);
    drop_partitions(connection, lease_fence, &existing, oldest, &mut counts).await?;
    let cutoff = |days: u64| now - days.saturating_mul(days::DAY_MS);
    let history_cutoff = cutoff(periods.history_days);
    let audit_cutoff = cutoff(periods.audit_days);
    let cursor_cutoff = cutoff(periods.history_days.saturating_add(CURSOR_EXTRA_DAYS));
    let steps = [
        (DELETE_AGENTS, history_cutoff, &mut counts.agents),
        (DELETE_DOCUMENTS, history_cutoff, &mut counts.documents),
        (DELETE_AUDIT, audit_cutoff, &mut counts.audit),
        (DELETE_DELIVERIES, audit_cutoff, &mut counts.deliveries),
        (DELETE_CURSORS, cursor_cutoff, &mut counts.cursors),
    ];
    for (sql, before, deleted) in steps {
        *deleted = delete(connection, lease_fence, sql, before).await?;
        counts.more |= *deleted == ROWS_MAX;
    }
    Ok(counts)
}

async fn delete(
    connection: &mut PooledConnection,
    lease_fence: LeaseFence,
    sql: &str,
    before: WallTime,
) -> Result<u64, Error> {
    let before = days::to_system_time(before);
    let rows_max = ROWS_MAX.cast_signed();
    let tx = begin_fenced(connection, lease_fence).await?;
    let parameters: [Parameter<'_>; 2] = [(&before, Type::TIMESTAMPTZ), (&rows_max, Type::INT8)];
    let deleted = tx.execute("retention", sql, &parameters).await?;
    tx.commit().await?;
    Ok(deleted)
}

async fn begin_fenced(connection: &mut PooledConnection, lease_fence: LeaseFence) -> Result<Transaction<'_>, Error> {
    let tx = connection.begin(Purpose::Maintenance).await?;
    tx.batch("settings", UTC_SETTINGS).await?;
    lease::record_fence(&tx, lease_fence).await?;
    Ok(tx)
}

/// Drops the partitions of complete days before the oldest day that is kept.
async fn drop_partitions(
    connection: &mut PooledConnection,
    lease_fence: LeaseFence,
    existing: &Partitions,
    oldest: Day,
    counts: &mut DeletedCounts,
) -> Result<(), Error> {
    let mut expired_days = existing.iter().filter_map(|range| range.day()).filter(|day| *day < oldest);
    for day in expired_days.by_ref().take(PARTITIONS_MAX) {
        let tx = begin_fenced(connection, lease_fence).await?;
        match partitions::drop_day(&tx, day).await {
            Ok(()) => {
                tx.commit().await?;
                counts.partitions += 1;
            }
            Err(error) if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => counts.busy += 1,
            // the lease holder of another cluster may have dropped it
            Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => {}
            Err(error) => return Err(error),
        }
    }
    // if every partition was busy, do not ask for an immediate retry: its lock waits would block other queries
    counts.more |= counts.partitions > 0 && expired_days.next().is_some();
    Ok(())
}

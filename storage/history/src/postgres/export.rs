//! Writes the events of a stream to `agent_status_history`: one transaction for each batch, exactly once.
//!
//! ```text
//! lock the cursor ─▶ skip stored events ─▶ binary COPY ─▶ move the cursor ─▶ commit
//! ```
//! If the result of a transaction is unknown, the caller reads the cursor before it continues.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::SystemTime;

use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use tokio_postgres::types::{ToSql, Type};

use super::data_errors::bigint;
use super::days::{self, Day};
use super::jsonb::Jsonb;
use super::partitions::{self, AHEAD_DAYS, Partitions, UTC_SETTINGS};
use super::pool::CopyRow;
use super::repair::BatchBodies;
use super::{Error, PooledConnection, Purpose, Transaction, cursor, documents};
use crate::event::SpooledEvent;
use crate::export::Batch;
use crate::spool::Stream;

/// Prevents partitions from being attached or detached until the end of the transaction.
const LOCK_TABLE: &str = "LOCK TABLE agent_status_history IN ROW EXCLUSIVE MODE";

const COPY: &str = "COPY agent_status_history (at, stream, seq, node_id, instance_uid, kind, \
                    fence, document, body) FROM STDIN (FORMAT binary)";

const TYPES: [Type; 9] = [
    Type::TIMESTAMPTZ,
    Type::UUID,
    Type::INT8,
    Type::INT8,
    Type::UUID,
    Type::TEXT,
    Type::INT8,
    Type::BYTEA,
    Type::JSONB,
];

/// The result of one attempt.
enum ExportAttempt {
    /// The cursor is now at this position. The batch was written, or it was skipped.
    Finished(u64),
    /// Nothing was written, because these days need a partition first.
    MissingPartitions(BTreeSet<Day>),
}

/// Writes those events of a batch that the cursor has not passed yet, with the documents that they refer to. Returns
/// the new position of the cursor.
///
/// Missing partitions are created for the last `kept_days` days. Events of other days, or of days whose partition
/// cannot be created, go to the nearest partition with their real time in the body. `lineage_number` is the
/// number that this database has assigned to the cluster; see [`super::lineage::number`].
///
/// # Errors
/// Fails if a query fails. The batch was then written completely or not at all.
pub async fn write_events(
    connection: &mut PooledConnection,
    batch: &Batch<'_>,
    kept_days: u64,
    lineage_number: u64,
) -> Result<u64, Error> {
    documents::put(connection, batch.events, batch.documents).await?;
    let mut bodies = BatchBodies::of(batch.events);
    let mut create_within_days = Some(kept_days);
    loop {
        match try_write(connection, batch, &bodies, create_within_days, lineage_number).await {
            Ok(ExportAttempt::Finished(seq)) => return Ok(seq),
            Ok(ExportAttempt::MissingPartitions(days)) => {
                create_within_days = None;
                if let Err(error) = partitions::ensure(connection, days).await {
                    if error.is_transient() {
                        return Err(error);
                    }
                    tracing::warn!(
                        error = error.reason(),
                        "cannot create the partition of a day; its events go to the nearest partition"
                    );
                }
            }
            Err(error) => bodies.repair(connection, error).await?,
        }
    }
}

/// Tries to write a batch in one transaction. Missing partitions are only reported if `create_within_days` is set.
async fn try_write(
    connection: &mut PooledConnection,
    batch: &Batch<'_>,
    bodies: &BatchBodies<'_>,
    create_within_days: Option<u64>,
    lineage_number: u64,
) -> Result<ExportAttempt, Error> {
    let key = cursor::events_key(batch.stream.id);
    let tx = connection.begin(Purpose::Write).await?;
    tx.batch("lock", &format!("{UTC_SETTINGS}; {LOCK_TABLE}")).await?;
    let position = cursor::lock(&tx, &key).await?;
    if cursor::should_skip_batch(position, batch) {
        return Ok(ExportAttempt::Finished(position));
    }
    let first_new = batch.events.partition_point(|spooled| spooled.seq <= position);
    let existing_partitions = Partitions::read(&tx).await?;
    if let Some(kept_days) = create_within_days {
        let missing = missing_days(&existing_partitions, &batch.events[first_new..], kept_days);
        if !missing.is_empty() {
            return Ok(ExportAttempt::MissingPartitions(missing));
        }
    }
    copy(&tx, batch, first_new, &existing_partitions, bodies).await?;
    cursor::advance(&tx, &key, batch.upto, Some(lineage_number)).await?;
    tx.commit().await?;
    Ok(ExportAttempt::Finished(batch.upto))
}

/// Returns the days of `events` that have no partition yet.
///
/// Only days from the start of the retention period to `AHEAD_DAYS` after today count. The database server's clock
/// defines today.
fn missing_days(existing_partitions: &Partitions, events: &[SpooledEvent], kept_days: u64) -> BTreeSet<Day> {
    let today = Day::of(existing_partitions.now);
    let oldest = today.before(kept_days.max(1));
    let newest = today.after(AHEAD_DAYS);
    let times = events.iter().map(|spooled| spooled.event.at);
    // if there is no partition at all, create one for today, which also takes events of other days
    let now = existing_partitions.is_empty().then_some(existing_partitions.now);
    times
        .chain(now)
        .filter(|at| !existing_partitions.accepts_time(*at))
        .map(Day::of)
        .filter(|day| (oldest..=newest).contains(day))
        .collect()
}

/// A row, in the order of the columns of `COPY`.
struct ExportRow<'a> {
    at: SystemTime,
    stream: uuid::Uuid,
    seq: i64,
    node: i64,
    agent: InstanceUid,
    kind: &'static str,
    fence: i64,
    document: Option<&'a [u8]>,
    body: Jsonb<Cow<'a, str>>,
}

impl<'a> ExportRow<'a> {
    fn of(stream: Stream, spooled: &'a SpooledEvent, row_time: WallTime, body: Cow<'a, str>) -> Result<Self, Error> {
        let event = &spooled.event;
        Ok(Self {
            at: days::to_system_time(row_time),
            stream: uuid::Uuid::from_u128(stream.id.0),
            seq: bigint(spooled.seq)?,
            node: stream.node.0.cast_signed(),
            agent: event.agent,
            kind: event.kind.as_str(),
            fence: bigint(event.fence.0)?,
            document: event.document.as_ref().map(|hash| &hash.0[..]),
            body: Jsonb(body),
        })
    }
}

impl CopyRow for ExportRow<'_> {
    fn columns(&self) -> Vec<&(dyn ToSql + Sync)> {
        vec![
            &self.at,
            &self.stream,
            &self.seq,
            &self.node,
            &self.agent,
            &self.kind,
            &self.fence,
            &self.document,
            &self.body,
        ]
    }
}

async fn copy(
    tx: &Transaction<'_>,
    batch: &Batch<'_>,
    first_new: usize,
    existing_partitions: &Partitions,
    bodies: &BatchBodies<'_>,
) -> Result<(), Error> {
    let mut rows = Vec::with_capacity(batch.events.len() - first_new);
    for (index, spooled) in batch.events.iter().enumerate().skip(first_new) {
        let row_time = existing_partitions.clamp_time(spooled.event.at).ok_or(Error::NoPartition)?;
        let body = bodies.body(index, row_time);
        rows.push(ExportRow::of(batch.stream, spooled, row_time, body)?);
    }
    tx.copy("events", COPY, &TYPES, &rows).await?;
    Ok(())
}

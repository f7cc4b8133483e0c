//! Export cursors: rows of `history_cursor` that hold the sequence number of the last row exported from each stream.
//!
//! One transaction both inserts the rows and advances the cursor, so each row is written exactly once.

use tokio_postgres::types::Type;

use super::data_errors::bigint;
use super::rows::{Parameter, get};
use super::{Error, PooledConnection, Purpose, Transaction};
use crate::event::StreamId;
use crate::export::Batch;

/// Returns `true` if the batch must be skipped. Either the cursor is already past the batch, or the database has lost
/// earlier rows, which must be written first.
pub(super) fn should_skip_batch(position: u64, batch: &Batch<'_>) -> bool {
    position < batch.from || position >= batch.upto
}

/// Returns the cursor key for the events of a stream.
pub fn events_key(stream: StreamId) -> String {
    format!("events:{stream}")
}

/// Returns the key of the cursor that tracks how far a stream is reflected in `agent_latest`.
pub fn latest_key(stream: StreamId) -> String {
    format!("latest:{stream}")
}

/// Returns the cursor key for the audit records of a lineage.
pub fn audit_key(lineage: u128) -> String {
    format!("audit:{lineage:032x}")
}

/// Returns the cursor key for the finished deliveries of a lineage.
pub fn dispatch_key(lineage: u128) -> String {
    format!("dispatch:{lineage:032x}")
}

/// Returns the key of the cursor that counts how often a cluster was restarted from an older copy of its disk.
pub(super) fn reset_count_key(lineage: u128) -> String {
    format!("set-back:{lineage:032x}")
}

/// Returns the position of a cursor, or 0 if the cursor does not exist.
///
/// # Errors
/// Fails if the query fails.
pub async fn read(tx: &Transaction<'_>, key: &str) -> Result<u64, Error> {
    let sql = "SELECT seq FROM history_cursor WHERE stream = $1";
    query_position(tx, sql, key).await.map(Option::unwrap_or_default)
}

/// Reads the position of a cursor in a separate transaction.
///
/// # Errors
/// Fails if the query fails.
pub async fn read_committed(connection: &mut PooledConnection, key: &str) -> Result<u64, Error> {
    let tx = connection.begin(Purpose::Read).await?;
    read(&tx, key).await
}

async fn query_position(tx: &Transaction<'_>, sql: &str, key: &str) -> Result<Option<u64>, Error> {
    let rows = tx.query("cursor", sql, &[(&key, Type::TEXT)]).await?;
    let seq = rows.first().map(|row| get::<i64>(row, 0)).transpose()?;
    Ok(seq.map(i64::cast_unsigned))
}

/// Locks a cursor until the end of the transaction and returns its position. Creates a missing cursor.
pub(super) async fn lock(tx: &Transaction<'_>, key: &str) -> Result<u64, Error> {
    let select = "SELECT seq FROM history_cursor WHERE stream = $1 FOR UPDATE";
    if let Some(seq) = query_position(tx, select, key).await? {
        return Ok(seq);
    }
    let insert = "INSERT INTO history_cursor (stream, seq, updated_at) VALUES ($1, 0, now()) \
                  ON CONFLICT (stream) DO UPDATE SET updated_at = now() RETURNING seq";
    query_position(tx, insert, key).await.map(Option::unwrap_or_default)
}

/// Advances a locked cursor; a lower position is ignored.
///
/// For the cursor of a stream, `lineage_number` identifies the cluster; see [`super::lineage::number`].
pub(super) async fn advance(
    tx: &Transaction<'_>,
    key: &str,
    seq: u64,
    lineage_number: Option<u64>,
) -> Result<(), Error> {
    let sql = "UPDATE history_cursor SET seq = greatest(seq, $2), updated_at = now(), \
               lineage = coalesce($3, lineage) WHERE stream = $1";
    let seq = bigint(seq)?;
    let lineage_number = lineage_number.map(bigint).transpose()?;
    let parameters: [Parameter<'_>; 3] = [(&key, Type::TEXT), (&seq, Type::INT8), (&lineage_number, Type::INT8)];
    tx.execute("advance", sql, &parameters).await?;
    Ok(())
}

//! Cursors: how far each stream was written.
//!
//! A cursor moves in the transaction that writes the rows it counts, so each row is written exactly once.

use tokio_postgres::types::Type;

use super::data_errors::bigint;
use super::rows::{Parameter, get};
use super::{Connection, Error, Purpose, Transaction};
use crate::history::event::StreamId;
use crate::history::export::Batch;

/// Returns whether nothing of a batch is left to write. Either the cursor is past the batch, or it moved back and
/// rows before the batch are missing.
pub(super) fn is_batch_obsolete(done: u64, batch: &Batch<'_>) -> bool {
    done < batch.from || done >= batch.upto
}

/// Returns the key for the events of a stream.
pub fn events_key(stream: StreamId) -> String {
    format!("events:{stream}")
}

/// Returns the key for the latest states that come from a stream.
pub fn latest_key(stream: StreamId) -> String {
    format!("latest:{stream}")
}

/// Returns the key for the audit records of a lineage.
pub fn audit_key(lineage: u128) -> String {
    format!("audit:{lineage:032x}")
}

/// Returns the key for the finished deliveries of a lineage.
pub fn dispatch_key(lineage: u128) -> String {
    format!("dispatch:{lineage:032x}")
}

/// Returns the key that counts how often a fleet was reset to an older copy of its disk.
pub(super) fn set_back_key(lineage: u128) -> String {
    format!("set-back:{lineage:032x}")
}

/// Returns the last written number, or 0.
///
/// # Errors
/// Fails if the query fails.
pub async fn read(tx: &Transaction<'_>, key: &str) -> Result<u64, Error> {
    let sql = "SELECT seq FROM history_cursor WHERE stream = $1";
    query_position(tx, sql, key)
        .await
        .map(Option::unwrap_or_default)
}

/// Returns the last written number in a transaction of its own.
///
/// # Errors
/// Fails if the query fails.
pub async fn read_committed(connection: &mut Connection, key: &str) -> Result<u64, Error> {
    let tx = connection.begin(Purpose::Read).await?;
    read(&tx, key).await
}

async fn query_position(tx: &Transaction<'_>, sql: &str, key: &str) -> Result<Option<u64>, Error> {
    let rows = tx.query("cursor", sql, &[(&key, Type::TEXT)]).await?;
    let seq = rows.first().map(|row| get::<i64>(row, 0)).transpose()?;
    Ok(seq.map(i64::cast_unsigned))
}

/// Locks a cursor until the end of the transaction and returns its position. Creates it if it does not exist.
pub(super) async fn lock(tx: &Transaction<'_>, key: &str) -> Result<u64, Error> {
    let select = "SELECT seq FROM history_cursor WHERE stream = $1 FOR UPDATE";
    if let Some(seq) = query_position(tx, select, key).await? {
        return Ok(seq);
    }
    let insert = "INSERT INTO history_cursor (stream, seq, updated_at) VALUES ($1, 0, now()) \
                  ON CONFLICT (stream) DO UPDATE SET updated_at = now() RETURNING seq";
    query_position(tx, insert, key)
        .await
        .map(Option::unwrap_or_default)
}

/// Moves a locked cursor, but never back. For a stream of events, `lineage` is the number of its cluster.
pub(super) async fn advance(
    tx: &Transaction<'_>,
    key: &str,
    seq: u64,
    lineage: Option<u64>,
) -> Result<(), Error> {
    let sql = "UPDATE history_cursor SET seq = greatest(seq, $2), updated_at = now(), \
               lineage = coalesce(lineage, $3) WHERE stream = $1";
    let seq = bigint(seq)?;
    let lineage = lineage.map(bigint).transpose()?;
    let parameters: [Parameter<'_>; 3] = [
        (&key, Type::TEXT),
        (&seq, Type::INT8),
        (&lineage, Type::INT8),
    ];
    tx.execute("advance", sql, &parameters).await?;
    Ok(())
}

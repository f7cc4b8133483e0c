//! Numbers the clusters that have written to a database.
//!
//! A cluster is identified by its *lineage*, a random ID that changes when the cluster is restored. Fences and clocks
//! of different clusters cannot be compared, so the events of the cluster with the higher number count as newer.

use std::time::SystemTime;

use ampora_time::WallTime;
use sha2::{Digest, Sha256};
use tokio_postgres::types::Type;

use super::rows::{Parameter, get};
use super::{Error, PooledConnection, Purpose, cursor, days, pool};

/// Returns the number of a lineage, starting at 1. A new lineage gets the next number.
///
/// # Errors
/// Fails if a query fails.
pub async fn number(connection: &mut PooledConnection, lineage: u128) -> Result<u64, Error> {
    let lineage = uuid::Uuid::from_u128(lineage);
    let parameters: [Parameter<'_>; 1] = [(&lineage, Type::UUID)];
    let tx = connection.begin(Purpose::Write).await?;
    let select = "SELECT number FROM history_lineage WHERE lineage = $1";
    let mut rows = tx.query("lineage", select, &parameters).await?;
    if rows.is_empty() {
        // With the column named, this fails while a restore has not created the key yet. The row would otherwise be there twice.
        let insert = "INSERT INTO history_lineage (lineage) VALUES ($1) ON CONFLICT (lineage) DO NOTHING";
        tx.execute("lineage", insert, &parameters).await?;
        rows = tx.query("lineage", select, &parameters).await?;
        tx.commit().await?;
    }
    let row = rows.first().ok_or(Error::Empty { name: "lineage" })?;
    Ok(get::<i64>(row, 0)?.cast_unsigned())
}

/// Returns the time at which the first cluster began to write to the database; `None` if none has.
///
/// # Errors
/// Fails if the query fails.
pub async fn first_use(connection: &mut PooledConnection) -> Result<Option<WallTime>, Error> {
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("lineage", "SELECT min(since) FROM history_lineage", &[]).await?;
    Ok(pool::single_value::<Option<SystemTime>>(&rows, "lineage")?.map(days::to_wall_time))
}

/// Returns the lineage under which the records and events of a fleet are written.
///
/// This is the fleet's own lineage, unless the fleet was reset to an older copy of its disk. After a reset, the fleet
/// reuses sequence numbers for different records, so those are written under a derived lineage.
///
/// # Errors
/// Fails if the query fails.
pub async fn current(connection: &mut PooledConnection, lineage: u128) -> Result<u128, Error> {
    let resets = cursor::read_committed(connection, &cursor::reset_count_key(lineage)).await?;
    Ok(lineage_after_resets(lineage, resets))
}

/// Records that a fleet was reset to an older copy of its disk. Returns its new lineage.
///
/// # Errors
/// Fails if a query fails.
pub async fn record_reset(connection: &mut PooledConnection, lineage: u128) -> Result<u128, Error> {
    let key = cursor::reset_count_key(lineage);
    let tx = connection.begin(Purpose::Write).await?;
    let resets = cursor::lock(&tx, &key).await?.saturating_add(1);
    cursor::advance(&tx, &key, resets, None).await?;
    tx.commit().await?;
    Ok(lineage_after_resets(lineage, resets))
}

fn lineage_after_resets(lineage: u128, resets: u64) -> u128 {
    if resets == 0 {
        return lineage;
    }
    let hash = Sha256::new().chain_update(lineage.to_be_bytes()).chain_update(resets.to_be_bytes()).finalize();
    let (first, _) = hash.split_first_chunk::<16>().unwrap_or((&[0; 16], &[]));
    u128::from_be_bytes(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reset_results_in_a_new_lineage() {
        assert_eq!(lineage_after_resets(7, 0), 7);
        let lineages = [
            lineage_after_resets(7, 0),
            lineage_after_resets(7, 1),
            lineage_after_resets(7, 2),
            lineage_after_resets(8, 1),
        ];
        let distinct: std::collections::BTreeSet<_> = lineages.into();
        assert_eq!(distinct.len(), 4);
    }
}

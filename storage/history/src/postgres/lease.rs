//! Checks the fence of a lease in the transaction that writes, so that two holders never write at the same time.
//!
//! The fence is a number that grows with each new holder of the lease, so the check does not depend on clocks.

use tokio_postgres::types::Type;

use super::data_errors::bigint;
use super::rows::Parameter;
use super::{Error, Transaction};

/// Identifies the lease, and its holder, under which a background task writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseFence {
    /// The lineage of the cluster. Fences of different lineages cannot be compared.
    pub lineage: u128,
    /// The name of the lease.
    pub name: &'static str,
    /// The fence of the current holder.
    pub fence: u64,
}

/// Records the fence of the lease. The row stays locked until the end of the transaction, so a newer holder cannot
/// write before then.
///
/// # Errors
/// Fails with [`Error::StaleFence`] if a newer fence was recorded before.
pub(super) async fn record_fence(tx: &Transaction<'_>, lease_fence: LeaseFence) -> Result<(), Error> {
    let sql = "INSERT INTO history_lease AS was (lineage, name, fence) VALUES ($1, $2, $3) \
               ON CONFLICT (lineage, name) DO UPDATE SET fence = excluded.fence \
               WHERE was.fence <= excluded.fence";
    let fence = bigint(lease_fence.fence)?;
    let lineage = uuid::Uuid::from_u128(lease_fence.lineage);
    let parameters: [Parameter<'_>; 3] =
        [(&lineage, Type::UUID), (&lease_fence.name, Type::TEXT), (&fence, Type::INT8)];
    let updated = tx.execute("fence", sql, &parameters).await?;
    if updated == 0 {
        return Err(Error::StaleFence { name: lease_fence.name, fence: lease_fence.fence });
    }
    Ok(())
}

//! Tracks export progress, so that retention only deletes what Postgres already has.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ampora_history::postgres::PostgresHandle;
use ampora_ids::DispatchId;
use ampora_raft::Consensus;
use ampora_storage_history::postgres::{Error, cursor, lineage};
use tokio_util::sync::CancellationToken;

/// The polling interval. It can be long, because retention periods are measured in days.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The export progress known to this node, or `None` if Postgres is not configured. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct ExportProgress(Option<Arc<ExportCursors>>);

/// The last exported audit sequence number and dispatch ID. Both are zero until they have been read from Postgres.
#[derive(Debug, Default)]
struct ExportCursors {
    audit: AtomicU64,
    dispatches: AtomicU64,
}

impl ExportProgress {
    /// Creates the tracker. If Postgres is configured, even incorrectly, retention waits for the
    /// export.
    pub fn new(has_postgres: bool) -> Self {
        Self(has_postgres.then(Arc::default))
    }

    /// Returns whether an audit record may be deleted.
    pub fn may_delete_audit(&self, seq: u64) -> bool {
        self.0.as_ref().is_none_or(|cursors| seq <= cursors.audit.load(Ordering::Relaxed))
    }

    /// Returns whether the deliveries of a finished dispatch may be deleted.
    pub fn may_delete_dispatch(&self, id: DispatchId) -> bool {
        self.0.as_ref().is_none_or(|cursors| id.0 <= cursors.dispatches.load(Ordering::Relaxed))
    }

    /// Polls the cursors until `stop` is cancelled. Runs on every node, because any of them may
    /// take over retention.
    pub async fn poll_cursors(self, consensus: Consensus, postgres: PostgresHandle, stop: CancellationToken) {
        let polling = async {
            loop {
                let lineage = consensus.view().fleet.meta().lineage;
                if let Err(error) = self.refresh(&postgres, lineage).await {
                    tracing::debug!(%error, "cannot read the export progress from Postgres");
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = polling => {}
            () = stop.cancelled() => {}
        }
    }

    /// Reloads the export cursors of a lineage from Postgres. On failure, the previous values remain.
    async fn refresh(&self, postgres: &PostgresHandle, lineage: u128) -> Result<(), Error> {
        let Some(cursors) = &self.0 else {
            return Ok(());
        };
        let mut connection = postgres.servers.primary().await?;
        let lineage = lineage::current(&mut connection, lineage).await?;
        for (cached_cursor, key) in
            [(&cursors.audit, cursor::audit_key(lineage)), (&cursors.dispatches, cursor::dispatch_key(lineage))]
        {
            let seq = cursor::read_committed(&mut connection, &key).await?;
            cached_cursor.store(seq, Ordering::Relaxed);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_waits_for_the_export_only_with_postgres() {
        let without_postgres = ExportProgress::default();
        assert!(without_postgres.may_delete_audit(9) && without_postgres.may_delete_dispatch(DispatchId(9)));
        let cursors = Arc::new(ExportCursors::default());
        let exported = ExportProgress(Some(cursors.clone()));
        assert!(!exported.may_delete_audit(1) && !exported.may_delete_dispatch(DispatchId(1)));
        cursors.audit.store(4, Ordering::Relaxed);
        cursors.dispatches.store(2, Ordering::Relaxed);
        assert!(exported.may_delete_audit(4) && !exported.may_delete_audit(5));
        assert!(exported.may_delete_dispatch(DispatchId(2)) && !exported.may_delete_dispatch(DispatchId(3)));
    }
}

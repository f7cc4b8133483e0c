//! Snapshots of the fleet, the replicated state.
//!
//! Taking one is cheap, because the fleet uses persistent data structures. Rows are only produced when they are read.

use std::io;
use std::sync::Arc;

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;

use crate::ports::RowStore;

/// The content of a snapshot.
#[derive(Clone, Debug)]
pub struct SnapshotData {
    source: SnapshotSource,
}

#[derive(Clone, Debug)]
enum SnapshotSource {
    /// Taken on this node: the fleet, and the store for rows that are only on disk.
    Own { fleet: Box<Fleet>, store: Arc<dyn RowStore> },
    /// Received as rows from another node.
    Rows(Arc<Vec<(RowKey, Row)>>),
}

impl SnapshotData {
    /// Creates a snapshot of this node's fleet. Rows that are only on disk are read from `store` on demand.
    pub(super) fn from_fleet(fleet: Fleet, store: Arc<dyn RowStore>) -> Self {
        Self { source: SnapshotSource::Own { fleet: Box::new(fleet), store } }
    }

    /// Creates a snapshot from received rows.
    pub fn from_rows(rows: Vec<(RowKey, Row)>) -> Self {
        Self { source: SnapshotSource::Rows(Arc::new(rows)) }
    }

    /// Returns the in-memory rows in key order, followed by those that are only on disk.
    ///
    /// # Errors
    /// If a row cannot be read.
    pub fn rows(&self) -> io::Result<Vec<(RowKey, Row)>> {
        let (fleet, store) = match &self.source {
            SnapshotSource::Rows(rows) => return Ok(rows.to_vec()),
            SnapshotSource::Own { fleet, store } => (fleet, store),
        };
        let mut rows: Vec<_> = fleet.rows().collect();
        for (hash, meta) in fleet.bodies() {
            for part in 0..meta.parts {
                let key = RowKey::BodyPart(hash, part);
                // Parts that were not uploaded yet are not in the snapshot.
                if let Some(row) = store.read(&key)? {
                    rows.push((key, row));
                }
            }
        }
        let audit_head = fleet.audit();
        for seq in audit_head.first.max(1)..=audit_head.last {
            let key = RowKey::Audit(seq);
            // Records that were removed in the meantime are not in the snapshot.
            if let Some(row) = store.read(&key)? {
                rows.push((key, row));
            }
        }
        Ok(rows)
    }
}

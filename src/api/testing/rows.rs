//! Lets tests corrupt stored rows.

use std::sync::Arc;

use ampora_raft::records::AuditRecord;
use ampora_raft::rows::{Row, RowKey};

use super::Site;

impl Site {
    /// Modifies or deletes a stored audit record.
    pub(crate) fn tamper(&self, seq: u64, change: impl FnOnce(AuditRecord) -> Option<AuditRecord>) {
        let mut state = self.memory.state.lock();
        let key = RowKey::Audit(seq);
        let Some(Row::Audit(record)) = state.beside.remove(&key) else {
            panic!("no record {seq}");
        };
        if let Some(changed) = change((*record).clone()) {
            state.beside.insert(key, Row::Audit(Arc::new(changed)));
        }
    }

    /// Deletes all stored rows, leaving only the in-memory fleet.
    pub(crate) fn forget_rows_beside_memory(&self) {
        self.memory.state.lock().beside.clear();
    }
}

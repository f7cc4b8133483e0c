//! Lets tests corrupt stored rows.

use std::sync::Arc;

use ampora_fleet::records::AuditRecord;
use ampora_fleet::rows::{Row, RowKey};

use super::TestApp;

impl TestApp {
    /// Replaces a stored audit record with the result of `change`, or deletes it if that is `None`.
    pub(crate) fn tamper(&self, seq: u64, change: impl FnOnce(AuditRecord) -> Option<AuditRecord>) {
        let mut state = self.memory.state.lock();
        let key = RowKey::Audit(seq);
        let Some(Row::Audit(record)) = state.stored_rows.remove(&key) else {
            panic!("no record {seq}");
        };
        if let Some(changed) = change((*record).clone()) {
            state.stored_rows.insert(key, Row::Audit(Arc::new(changed)));
        }
    }

    /// Deletes all stored rows, leaving only the in-memory fleet.
    pub(crate) fn clear_stored_rows(&self) {
        self.memory.state.lock().stored_rows.clear();
    }
}

//! A wrapper around the row store that reports every applied log entry to the invariant checks before storing it.

use std::io;
use std::sync::Arc;

use ampora_fleet::rows::{Row, RowKey};
use ampora_ids::NodeId;
use ampora_raft::{AppliedState, EntryChanges, LoadedState, RowStore};
use ampora_storage::rows::Rows;
use futures_util::future::BoxFuture;

use crate::invariants::Oracle;

/// A row store whose changes are reported to the [`Oracle`].
#[derive(Debug)]
pub(super) struct ObservedRows {
    pub(super) node: NodeId,
    pub(super) rows: Arc<Rows>,
    pub(super) oracle: Oracle,
}

impl RowStore for ObservedRows {
    fn load(&self) -> io::Result<LoadedState> {
        self.rows.load()
    }

    fn stage(&self, change: EntryChanges) {
        self.oracle.on_applied(self.node, &change);
        self.rows.stage(change);
    }

    fn backlog_percent(&self) -> usize {
        self.rows.backlog_percent()
    }

    fn is_overloaded(&self) -> bool {
        self.rows.is_overloaded()
    }

    fn refusal(&self) -> Option<String> {
        self.rows.refusal()
    }

    fn durable_index(&self) -> u64 {
        self.rows.durable_index()
    }

    fn wait_durable(&self, index: u64) -> BoxFuture<'static, io::Result<()>> {
        self.rows.wait_durable(index)
    }

    fn read(&self, key: &RowKey) -> io::Result<Option<Row>> {
        self.rows.read(key)
    }

    fn install(&self, state: &AppliedState, rows: &[(RowKey, Row)]) -> io::Result<()> {
        self.rows.install(state, rows)
    }
}

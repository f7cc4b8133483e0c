//! Reads the fleet (the replicated state) from the store of a stopped node, without running Raft or changing the store.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_raft::RowStore;

use crate::backup::{self, Header};
use crate::log::LogEnd;
use crate::store::Store;

/// A store, and the fleet that results from applying its whole log.
///
/// This includes entries that are not known to be committed, because they may have been acknowledged: the leader
/// acknowledges a change before its followers learn of the commit.
#[derive(Debug)]
pub struct ReplayedStore {
    /// The fleet after the last entry.
    pub fleet: Fleet,
    /// The end of the log.
    pub end: LogEnd,
    /// Changes that the replayed entries made to rows that the fleet does not keep in memory. `None` is a removed row.
    disk_only_rows: BTreeMap<RowKey, Option<Row>>,
    store: Store,
}

impl ReplayedStore {
    /// Loads the rows and applies the rest of the log in memory.
    ///
    /// # Errors
    /// Fails if the rows or the log are damaged.
    pub fn new(store: Store) -> io::Result<Self> {
        let loaded = store.rows().load()?;
        let mut fleet = Fleet::load(loaded.rows.into_iter()).map_err(io::Error::other)?;
        let mut disk_only_rows = BTreeMap::new();
        let end =
            store.log().replay(&loaded.state, |index, entry| disk_only_rows.extend(fleet.apply(index, entry).puts))?;
        Ok(Self { fleet, end, disk_only_rows, store })
    }

    /// Writes the fleet as a backup.
    ///
    /// # Errors
    /// Fails if a row cannot be read or the output cannot be written.
    pub fn export(&self, header: &Header, mut out: impl Write) -> io::Result<()> {
        let rows = self.store.rows();
        let read = |key: &RowKey| self.disk_only_rows.get(key).cloned().map_or_else(|| rows.read(key), Ok);
        backup::export(&self.fleet, header, read, |chunk| out.write_all(&chunk))
    }
}

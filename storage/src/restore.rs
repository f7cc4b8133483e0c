//! Restores a backup into the data directory of a new node.
//!
//! The whole file is checked before the directory is changed. A directory with an unfinished restore cannot be
//! opened.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::{Fleet, LoadError, Restore};
use ampora_ids::{ConfigHash, NodeId};
use ampora_raft::AppliedState;
use ampora_time::WallTime;

use crate::backup::{BackupError, Header, Reader, Summary};
use crate::format;
use crate::store::{OpenError, Store, StoreOptions, check_empty};

/// Identity of the new cluster.
#[derive(Clone, Copy, Debug)]
pub struct NewCluster {
    /// The only node of the new cluster.
    pub node: NodeId,
    /// The lineage of the new cluster: a random ID that distinguishes its log from that of the old cluster.
    pub lineage: u128,
    /// Wall time of the restore, for display.
    pub wall_time: WallTime,
    /// Whether the node was a member of the old cluster and keeps its key; see [`Fleet::recover`].
    pub is_survivor: bool,
}

/// The reason why a backup was not restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The file is not a valid backup.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The rows do not form a valid fleet.
    #[error("its rows do not form a valid fleet")]
    Fleet(#[from] LoadError),
    /// Parts of a configuration body are missing.
    #[error("the body of {0} is incomplete")]
    Incomplete(ConfigHash),
    /// The file was changed while it was read.
    #[error("the file changed while it was read")]
    Changed,
    /// The directory cannot be used.
    #[error(transparent)]
    Directory(#[from] OpenError),
    /// An operation failed.
    #[error("cannot {step}")]
    Io {
        /// The operation.
        step: &'static str,
        source: io::Error,
    },
}

fn io_error(step: &'static str) -> impl Fn(io::Error) -> RestoreError {
    move |source| RestoreError::Io { step, source }
}

/// A backup that was read completely and contains a valid fleet.
#[derive(Debug)]
pub struct VerifiedBackup<F> {
    file: F,
    header: Header,
    summary: Summary,
    fleet: Fleet,
}

/// A restored directory that is still marked as unfinished.
#[derive(Debug)]
pub struct UnfinishedRestore {
    store: Store,
    path: PathBuf,
}

impl<F: Read + Seek> VerifiedBackup<F> {
    /// Reads and checks the whole file.
    ///
    /// # Errors
    /// Fails if the file is not a backup of a fleet that this program can load.
    pub fn read(mut file: F) -> Result<Self, RestoreError> {
        let mut rows = BackupRows::open(&mut file)?;
        let header = rows.reader.header().clone();
        let mut part_masks = BTreeMap::<ConfigHash, u64>::new();
        let mut error = None;
        let in_memory = std::iter::from_fn(|| {
            loop {
                match rows.next()? {
                    Ok((RowKey::BodyPart(hash, part), _)) => {
                        // one bit per part; a body has at most 64 parts, so higher part numbers are ignored
                        *part_masks.entry(hash).or_default() |= 1_u64.checked_shl(part.into()).unwrap_or_default();
                    }
                    Ok((key, row)) if !key.kind().is_disk_only => return Some((key, row)),
                    Ok(_) => {}
                    Err(found) => {
                        error = Some(found);
                        return None;
                    }
                }
            }
        });
        let fleet = Fleet::load(in_memory);
        if let Some(error) = error {
            return Err(error.into());
        }
        let fleet = fleet?;
        let summary = rows.reader.summary()?;
        for (hash, meta) in fleet.bodies() {
            let stored_parts = part_masks.get(&hash).copied().unwrap_or_default();
            if stored_parts.count_ones() != u32::from(meta.parts) {
                return Err(RestoreError::Incomplete(hash));
            }
        }
        Ok(Self { file, header, summary, fleet })
    }

    /// Writes the backup into an empty directory as the start of a new cluster.
    ///
    /// # Errors
    /// Fails if the directory is in use, is not empty or cannot be written, or if the file changed.
    pub fn restore(
        mut self,
        path: &Path,
        cluster: NewCluster,
        options: &StoreOptions,
    ) -> Result<UnfinishedRestore, RestoreError> {
        check_empty(path)?;
        // Unlike `restore`, `recover` keeps the node's key and address, and marks the other members as removed.
        let start_cluster = if cluster.is_survivor { Fleet::recover } else { Fleet::restore };
        let changes = start_cluster(
            &mut self.fleet,
            &Restore {
                node: cluster.node,
                lineage: cluster.lineage,
                index: self.header.applied_index,
                wall_time: cluster.wall_time,
                backup_at: self.header.created_at,
                source: Arc::from(&*self.header.id),
            },
        );
        let state = AppliedState::founded(cluster.node, self.header.applied_index);
        let store = Store::open_to_restore(path, options)?;
        format::write(path, self.fleet.meta().feature_level).map_err(io_error("write the format"))?;
        store.log().begin(cluster.node, &state).map_err(io_error("begin the log"))?;
        self.file.rewind().map_err(io_error("read the file again"))?;
        let mut backup_rows = BackupRows::open(&mut self.file)?;
        let fleet = &self.fleet;
        let in_memory = fleet.rows();
        // `puts` holds the changes to disk-only rows, in which `None` removes a row.
        let (added, removed): (Vec<_>, Vec<_>) = changes.puts.into_iter().partition(|(_, row)| row.is_some());
        let added = added.into_iter().filter_map(|(key, row)| row.map(|row| (key, row)));
        let keep = |key: &RowKey| key.kind().is_disk_only && removed.iter().all(|(removed, _)| removed != key);
        let completed = std::iter::from_fn(|| backup_rows.next_completed(fleet));
        let disk_only = completed.filter(|read| read.as_ref().map_or(true, |(key, _)| keep(key)));
        let all_rows = in_memory.chain(added).map(Ok).chain(disk_only);
        store
            .rows()
            .replace_all(&state, all_rows.map(|read| read.map_err(io::Error::other)))
            .map_err(io_error("write the rows"))?;
        if backup_rows.reader.summary()?.sha256 != self.summary.sha256 {
            return Err(RestoreError::Changed);
        }
        Ok(UnfinishedRestore { store, path: path.to_owned() })
    }
}

impl<F> VerifiedBackup<F> {
    /// Returns the header of the backup.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Returns what the backup contains.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }
}

impl UnfinishedRestore {
    /// Marks the restore as complete, so that a node can start in the directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn finish(self) -> Result<(), RestoreError> {
        let result = self.store.finish_restore(&self.path);
        result.map_err(io_error("end the restore"))
    }
}

/// Iterates over the rows of a backup.
struct BackupRows<R> {
    reader: Reader<R>,
    chunk: std::vec::IntoIter<(RowKey, Row)>,
}

impl<'a, F: Read> BackupRows<BufReader<&'a mut F>> {
    fn open(file: &'a mut F) -> Result<Self, BackupError> {
        Ok(Self { reader: Reader::open(BufReader::new(file))?, chunk: Vec::new().into_iter() })
    }
}

impl<R: Read> BackupRows<R> {
    /// Returns the next row, with the fields that an older format did not store filled in.
    fn next_completed(&mut self, fleet: &Fleet) -> Option<Result<(RowKey, Row), BackupError>> {
        let mut read = self.next()?;
        if let Ok((_, row)) = &mut read {
            self.reader.complete(row, fleet);
        }
        Some(read)
    }
}

impl<R: Read> Iterator for BackupRows<R> {
    type Item = Result<(RowKey, Row), BackupError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.chunk.next() {
                return Some(Ok(row));
            }
            match self.reader.next_rows() {
                Ok(Some(rows)) => self.chunk = rows.into_iter(),
                Ok(None) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

//! The `backup` task: periodically stores a verified backup, and deletes the oldest ones.
//!
//! One node at a time makes backups: the holder of the `backup` lease. Each backup is recorded in the replicated log,
//! so the next holder continues the schedule. Old backups are deleted only after that log entry is committed, which
//! proves that a new backup exists and that the lease was still held.

mod bucket;
mod directory;

use std::fs::File;
use std::io::{self, BufReader, Seek, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::config::BackupSection;
use ampora_base::observability::names;
use ampora_base::tasks::heavy;
use ampora_fleet::proposal::NoteBackup;
use ampora_fleet::records::LastBackup;
use ampora_fleet::state::Fleet;
use ampora_raft::RowStore;
use ampora_storage::backup::{self, Header, Reader};
use ampora_storage::disk::Disk;
use ampora_time::timestamp::rfc3339;
use anyhow::Context;
use sha2::{Digest, Sha256};

use self::bucket::Bucket;
use self::directory::Directory;
use crate::leases::LeaseGuard;

/// The interval between checks of the schedule, and the first pause after a failure.
const PERIOD: Duration = Duration::from_secs(1);

/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// The name suffix of every backup.
const SUFFIX: &str = ".backup";

/// The settings and the data that the task needs.
#[derive(Debug)]
pub struct BackupTask {
    /// The schedule and the destination.
    pub settings: BackupSection,
    /// The directory in which a backup is prepared.
    pub data_dir: PathBuf,
    /// The store that provides the parts of the replicated state that are not held in memory.
    pub rows: Arc<dyn RowStore>,
}

/// A verified backup in an anonymous temporary file, positioned at its start.
struct PreparedBackup {
    file: File,
    bytes: u64,
    sha256: [u8; 32],
}

/// A place that holds backups.
trait Destination {
    /// Stores a backup durably. An incomplete backup is never visible under `name`.
    async fn put(&self, name: &str, backup: PreparedBackup) -> anyhow::Result<()>;

    /// Returns the names that start with `prefix`.
    async fn list(&self, prefix: &str) -> anyhow::Result<Vec<String>>;

    async fn delete(&self, name: &str) -> anyhow::Result<()>;
}

impl BackupTask {
    /// Makes a backup whenever one is due, until the future is dropped.
    pub async fn perform(self: Arc<Self>, lease: LeaseGuard) {
        let consensus = &lease.node().consensus;
        let mut pause = PERIOD;
        let mut failed_backup = None;
        loop {
            tokio::time::sleep(pause).await;
            let age_ms = consensus.view().fleet.backup_age_ms(consensus.deadline_time());
            let is_due = age_ms.is_none_or(|ms| Duration::from_millis(ms) >= self.settings.interval);
            if is_due
                && lease.is_held()
                && let Err(error) = self.attempt(&lease, &mut failed_backup).await
            {
                metrics::counter!(names::BACKUP_FAILURES).increment(1);
                tracing::warn!(error = format!("{error:#}"), "the scheduled backup failed");
                pause = (pause * 2).min(PAUSE_MAX).min(self.settings.interval);
            } else {
                pause = PERIOD;
                failed_backup = None;
            }
        }
    }

    /// Makes one backup attempt. `failed_backup` is the name used by the last failed attempt, whose backup may have
    /// been stored despite the error.
    async fn attempt(self: &Arc<Self>, lease: &LeaseGuard, failed_backup: &mut Option<String>) -> anyhow::Result<()> {
        if let Some(path) = &self.settings.directory {
            return self.save(lease, &Directory(path), failed_backup).await;
        }
        let bucket = Bucket::new(&self.settings.s3, &*lease.node().clock)?;
        self.save(lease, &bucket, failed_backup).await
    }

    /// Prepares a backup, stores it at `destination`, records it in the log, and deletes the oldest backups.
    async fn save(
        self: &Arc<Self>,
        lease: &LeaseGuard,
        destination: &impl Destination,
        failed_backup: &mut Option<String>,
    ) -> anyhow::Result<()> {
        let node = lease.node();
        let view = node.consensus.view();
        let wall_time = node.clock.wall_time();
        // The prefix contains the lineage, so that a new cluster (such as an empty one after the loss of all disks)
        // cannot delete its predecessor's backups.
        let prefix = format!("ampora-{:032x}-", view.fleet.meta().lineage);
        let time = rfc3339(wall_time).replace(['-', ':'], "");
        let name = format!("{prefix}{:012}_{time}{SUFFIX}", view.applied_index);
        let record = LastBackup { index: view.applied_index, taken_at: node.consensus.deadline_time() };
        let header = Header::new(name.clone(), &view.fleet, record.index, node.id, wall_time);
        let task = self.clone();
        let prepared = heavy(move || task.prepare(&view.fleet, &header)).await?;
        let prepared = prepared.context("cannot prepare it in the data directory")?;
        let bytes = prepared.bytes;
        if let Some(failed) = failed_backup.replace(name.clone()) {
            // Delete the backup of the failed attempt, so that retries do not accumulate and displace older backups. It
            // usually does not exist, so errors are ignored.
            drop(destination.delete(&failed).await);
        }
        destination.put(&name, prepared).await?;
        let note = NoteBackup { name: name.as_str().into(), backup: record };
        lease.propose(note).await?.context("it was rejected")?;
        *failed_backup = None;
        tracing::info!(backup.name = name, bytes, "stored a backup");
        let delete_old = async {
            for old in backups_to_delete(destination.list(&prefix).await?, &name, self.settings.keep) {
                destination.delete(&old).await?;
            }
            anyhow::Ok(())
        };
        delete_old.await.context("it is stored, but older ones were not deleted")
    }

    /// Writes a backup and verifies it by reading it back. Fails rather than use up the space that the log needs.
    fn prepare(&self, fleet: &Fleet, header: &Header) -> anyhow::Result<PreparedBackup> {
        let mut file = tempfile::tempfile_in(&self.data_dir)?;
        let disk = Disk::new(&self.data_dir, None);
        let mut sha256 = Sha256::new();
        let write = |chunk: Vec<u8>| {
            if !disk.has_spare_space() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            sha256.update(&chunk);
            file.write_all(&chunk)
        };
        backup::export(fleet, header, |key| self.rows.read(key), write)?;
        file.rewind()?;
        let bytes = Reader::open(BufReader::new(&file))?.summary()?.bytes;
        file.rewind()?;
        Ok(PreparedBackup { file, bytes, sha256: sha256.finalize().into() })
    }
}

/// Returns the backups to delete so that `keep` remain, including `newest`.
///
/// Names sort by log index. Backups that sort after `newest` were made by the next lease holder and are not deleted.
fn backups_to_delete(mut names: Vec<String>, newest: &str, keep: u32) -> Vec<String> {
    names.retain(|name| name.len() == newest.len() && name.ends_with(SUFFIX) && name.as_str() < newest);
    names.sort();
    names.truncate((names.len() + 1).saturating_sub(keep as usize));
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_older_scheduled_backups_are_deleted() {
        let names = ["3.backup", "9.backup", "1.backup", "1-mine.backup", "1.sha256", "4.backup"];
        let backups_to_delete = |keep| backups_to_delete(names.map(str::to_owned).into(), "4.backup", keep);
        assert_eq!(backups_to_delete(1), ["1.backup", "3.backup"]);
        assert_eq!(backups_to_delete(2), ["1.backup"]);
        assert!(backups_to_delete(3).is_empty() && backups_to_delete(900).is_empty());
    }
}

//! Creates a data directory from a backup.

use std::fs::File;
use std::io::{self, Seek};
use std::path::Path;
use std::sync::Arc;

use ampora_base::entropy;
use ampora_fleet::rows::Row;
use ampora_ids::NodeId;
use ampora_storage::backup::{BackupError, Header, Reader, Summary};
use ampora_storage::commit_mark::CommitMarkFile;
use ampora_storage::restore::{NewCluster, VerifiedBackup};
use ampora_storage::store::{StoreOptions, check_empty};
use ampora_time::Clock;

use crate::identity::{FOUNDER_ID, IdentityError, NodeIdentity};

/// The result of a restore.
#[derive(Debug)]
pub struct RestoreReport {
    /// The header of the backup.
    pub header: Header,
    /// A summary of its contents.
    pub summary: Summary,
    /// The lineage (random identity) of the new cluster.
    pub lineage: u128,
    /// The only node of the new cluster.
    pub node: NodeId,
    /// The names of the backup's secrets, each with its team.
    pub secrets: Vec<Arc<str>>,
}

/// An error in restoring a backup.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The backup or the directory cannot be used.
    #[error(transparent)]
    Restore(#[from] ampora_storage::restore::RestoreError),
    /// The node's identity could not be saved.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The file cannot be read a second time.
    #[error("cannot read the file again")]
    Rewind(#[from] io::Error),
    /// The file changed after it was verified.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The configured node ID belongs to a removed node and cannot be reused.
    #[error("node {0} was removed before the backup was saved: leave `node.id` out")]
    Removed(u64),
}

/// Creates the data directory of a new single-node cluster from a backup. The node ID defaults to
/// 1, or to an unused one if node 1 was removed.
///
/// # Errors
/// Fails if the file is not a complete backup of a supported version, or the directory is in use,
/// not empty or not writable.
pub fn restore(
    file: File,
    data_dir: &Path,
    configured_id: Option<u64>,
    clock: &dyn Clock,
) -> Result<RestoreReport, RestoreError> {
    // Check the directory first, because reading a large backup takes a long time.
    check_empty(data_dir).map_err(ampora_storage::restore::RestoreError::from)?;
    let verified = VerifiedBackup::read(&file)?;
    let new_cluster = NewCluster {
        node: choose_node_id(&file, configured_id)?,
        lineage: u128::from_be_bytes(entropy::bytes()),
        wall_time: clock.wall_time(),
        is_survivor: false,
    };
    let secrets = find_secrets(&file)?;
    let summary = verified.summary().clone();
    let header = verified.header().clone();
    let restored = verified.restore(data_dir, new_cluster, &StoreOptions::default())?;
    NodeIdentity::member(new_cluster.node, new_cluster.lineage).write(data_dir)?;
    // A missing mark would only cause a warning at the first start.
    drop(CommitMarkFile::open(data_dir).and_then(|mark| mark.write(new_cluster.lineage, 0)));
    restored.finish()?;
    Ok(RestoreReport { header, summary, lineage: new_cluster.lineage, node: new_cluster.node, secrets })
}

/// Returns the names of a backup's secrets.
fn find_secrets(mut file: &File) -> Result<Vec<Arc<str>>, RestoreError> {
    let mut names = Vec::new();
    file.rewind()?;
    let mut reader = Reader::open(file)?;
    while let Some(rows) = reader.next_rows()? {
        for (_, row) in rows {
            if let Row::Secret(secret) = row {
                names.push(secret.display_name().into());
            }
        }
    }
    Ok(names)
}

/// Chooses the ID of the restored node. A node that was removed refuses to start, so the ID must not be listed as
/// removed in the backup.
fn choose_node_id(mut file: &File, configured_id: Option<u64>) -> Result<NodeId, RestoreError> {
    let wanted = NodeId(configured_id.unwrap_or(FOUNDER_ID));
    file.rewind()?;
    let mut reader = Reader::open(file)?;
    while let Some(rows) = reader.next_rows()? {
        for (_, row) in rows {
            if let Row::ClusterHead(head) = row
                && (wanted.0 <= head.removed_below || head.removed.contains(&wanted))
            {
                return configured_id.map_or(Ok(NodeId(head.next_node)), |id| Err(RestoreError::Removed(id)));
            }
        }
    }
    Ok(wanted)
}

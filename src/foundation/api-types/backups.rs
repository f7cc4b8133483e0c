//! `/cluster/backups`: backups of a running cluster.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::NoQuery;

endpoints! {
    /// Create a backup
    CREATE_BACKUP = POST "/api/v1/cluster/backups" query(NoQuery) -> Backup;
    /// Download a backup
    DOWNLOAD_BACKUP = GET "/api/v1/cluster/backups/{id}" query(NoQuery);
}

/// A backup that can be downloaded.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Backup {
    /// The number of agents in the backup.
    pub agents: usize,
    /// The index of the last Raft log entry in the backup.
    pub applied_index: u64,
    /// The random identity of the cluster that the backup holds.
    pub cluster_id: String,
    pub created_at: String,
    /// The time at which the backup is dropped, unless newer ones evict it earlier.
    pub expires_at: String,
    pub id: String,
    /// The node that holds the backup.
    pub node_id: u64,
    /// Always `ready`.
    pub state: String,
}

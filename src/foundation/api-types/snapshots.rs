//! `/cluster/snapshots`: backups of a running cluster.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::NoQuery;

endpoints! {
    /// Take a snapshot
    TAKE_SNAPSHOT = POST "/api/v1/cluster/snapshots" query(NoQuery) -> Snapshot;
    /// Download a snapshot as a backup
    READ_SNAPSHOT = GET "/api/v1/cluster/snapshots/{id}" query(NoQuery);
}

/// A snapshot that can be downloaded.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Snapshot {
    /// The number of agents in the snapshot.
    pub agents: usize,
    /// The index of the last Raft log entry in the snapshot.
    pub applied_index: u64,
    pub created_at: String,
    /// The time at which the snapshot is dropped, unless newer ones evict it earlier.
    pub expires_at: String,
    pub id: String,
    /// The `cluster_id` of the cluster of which the snapshot was taken.
    pub lineage: String,
    /// The node that holds the snapshot.
    pub node_id: u64,
    /// Always `ready`.
    pub state: String,
}

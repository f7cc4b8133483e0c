//! The settings of openraft.

use openraft::{Config, SnapshotPolicy};

use crate::handle::StartError;

/// Returns the openraft configuration. If `enable_elect` is `false`, the node starts no elections on its own.
///
/// All times are in milliseconds.
pub(super) fn settings(enable_elect: bool) -> Result<Config, StartError> {
    Config {
        cluster_name: "ampora".to_owned(),
        heartbeat_interval: 100,
        election_timeout_min: 300,
        election_timeout_max: 500,
        enable_elect,
        enable_pre_vote: Some(true),
        // A restarted leader must win a new election, because the length of the downtime is unknown.
        enable_leader_restore: Some(false),
        backoff: "50ms 100ms ...1s".to_owned(),
        // Applies to the whole snapshot. Each part has a separate timeout.
        install_snapshot_timeout: 900_000,
        // The log is limited in bytes, but openraft counts only entries. `Consensus::drive_time` therefore takes
        // the snapshots and purges the log.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 256,
        ..Config::default()
    }
    .validate()
    .map_err(|error| StartError::Raft(error.to_string()))
}

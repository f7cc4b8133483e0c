//! The settings of openraft.

use openraft::{Config, SnapshotPolicy};

use super::handle::StartError;

/// Returns the configuration. All times are in milliseconds.
pub(super) fn settings() -> Result<Config, StartError> {
    Config {
        cluster_name: "ampora".to_owned(),
        heartbeat_interval: 100,
        election_timeout_min: 300,
        election_timeout_max: 500,
        enable_pre_vote: Some(true),
        // After an absence of unknown length, a node must be elected again before it leads.
        enable_leader_restore: Some(false),
        backoff: "50ms 100ms ...1s".to_owned(),
        // For a complete snapshot. Its parts have their own limit.
        install_snapshot_timeout: 900_000,
        // `Consensus::drive_time` takes snapshots and purges the log, because it counts bytes.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 256,
        ..Config::default()
    }
    .validate()
    .map_err(|error| StartError::Raft(error.to_string()))
}

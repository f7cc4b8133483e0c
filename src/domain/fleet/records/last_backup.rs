//! The last scheduled backup.

use ampora_time::DeadlineTime;
use serde::{Deserialize, Serialize};

/// The last scheduled backup that was verified and stored. Its name is recorded in the audit log.
///
/// The default value means that there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// The index of the last Raft log entry that the backup includes.
    pub index: u64,
    /// The deadline time of the state in the backup.
    pub taken_at: DeadlineTime,
}

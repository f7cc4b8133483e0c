//! The last scheduled backup.

use serde::{Deserialize, Serialize};

/// The last scheduled backup that was verified and stored. The audit log has its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// The log index of its content.
    pub index: u64,
    /// The deadline time of its content.
    pub taken_ms: u64,
}

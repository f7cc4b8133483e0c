//! The age of the last scheduled backup, as metrics, probes and summaries report it.

use std::time::Duration;

use super::Api;

/// The age of the last scheduled backup, and its limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct BackupAge {
    /// The age of the fleet if there is no backup, so that restarts do not hide a schedule that never worked.
    pub(super) age: Duration,
    pub(super) max: Duration,
}

impl BackupAge {
    /// Returns `None` if no backups are scheduled.
    pub(super) fn of(api: &Api) -> Option<Self> {
        let max = api.settings.backup_age_max?;
        let (fleet, now_ms) = (api.backend.view().fleet, api.backend.now().fleet_ms);
        let age = Duration::from_millis(fleet.backup_age_ms(now_ms).unwrap_or(now_ms));
        Some(Self { age, max })
    }

    /// Returns for how long the backup has been too old.
    pub(super) fn overdue(self) -> Option<Duration> {
        self.age.checked_sub(self.max)
    }
}

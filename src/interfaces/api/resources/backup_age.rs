//! Computes the age of the last scheduled backup for metrics, probes and summaries.

use std::time::Duration;

use ampora_time::FleetTime;

use crate::Api;

/// The age of the last scheduled backup, and the maximum allowed age.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BackupAge {
    /// The backup's age. Without a backup, this is the fleet's age. Unlike the node's uptime, that is not reset by a
    /// restart, so a schedule that never worked still becomes overdue.
    pub(crate) age: Duration,
    pub(crate) max: Duration,
}

impl BackupAge {
    /// Returns `None` if no backups are scheduled.
    pub(crate) fn of(api: &Api) -> Option<Self> {
        let max = api.settings.backup_age_max?;
        let fleet = api.backend.view().fleet;
        let fleet_age_ms = api.backend.now().fleet_time.ms_since(FleetTime::ZERO);
        let age = Duration::from_millis(fleet.backup_age_ms(api.deadline_time()).unwrap_or(fleet_age_ms));
        Some(Self { age, max })
    }

    /// Returns the time by which the backup is overdue, or `None` if it is recent enough.
    pub(crate) fn overdue(self) -> Option<Duration> {
        self.age.checked_sub(self.max)
    }
}

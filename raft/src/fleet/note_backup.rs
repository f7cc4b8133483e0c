//! `NoteBackup`: records a scheduled backup, so that every node can report the age of the last backup and the schedule
//! survives a failover.

use super::Fleet;
use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::KEY_BYTES_MAX;
use crate::outcome::{Outcome, Rejection};
use crate::records::LastBackup;
use crate::rows::RowKey;

impl Fleet {
    /// Returns the age of the last scheduled backup at the fleet time `fleet_ms`. The age includes periods in which the
    /// cluster was stopped.
    pub fn backup_age_ms(&self, fleet_ms: u64) -> Option<u64> {
        Some(
            self.deadline_ms(fleet_ms)
                .saturating_sub(self.last_backup?.taken_ms),
        )
    }

    pub(super) fn note_backup(
        &mut self,
        cx: &mut Context<'_>,
        name: &str,
        backup: LastBackup,
    ) -> Result<Outcome, Rejection> {
        check_length(name, KEY_BYTES_MAX, "name of a backup")?;
        self.last_backup = Some(backup);
        cx.dirty(RowKey::LastBackup);
        let after = Json::object([("index", Json::from(backup.index))]);
        self.record_event(cx, "backup", ("backup.save", name), after);
        Ok(Outcome::Done)
    }
}

//! `NoteBackup`: records a scheduled backup, so that every node can report the age of the last backup and the schedule
//! survives a failover.

use std::sync::Arc;

use ampora_time::DeadlineTime;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, LastBackup};
use crate::state::Fleet;
use crate::state::audit::{AuditedChange, Json};
use crate::state::context::{Context, check_length};
use crate::state::limits::KEY_BYTES_MAX;

/// Records that a scheduled backup was stored under this name. The name has at most 128 bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteBackup {
    /// The name of the backup.
    pub name: Arc<str>,
    pub backup: LastBackup,
}

impl Command for NoteBackup {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { ref name, backup } = *self;
        check_length(name, KEY_BYTES_MAX, "name of a backup")?;
        fleet.last_backup.set(cx, backup);
        let after = Json::object([("index", Json::from(backup.index))]);
        fleet.record_event(cx, "backup", AuditedChange::event(AuditAction::BackupSave, name, after));
        Ok(())
    }
}

impl Fleet {
    /// Returns the age of the last scheduled backup. A backup that a fast clock has dated in the future counts as old, so
    /// that the schedule does not wait for that date.
    pub fn backup_age_ms(&self, now: DeadlineTime) -> Option<u64> {
        (!self.last_backup.is_default()).then(|| now.abs_diff(self.last_backup.taken_at))
    }
}

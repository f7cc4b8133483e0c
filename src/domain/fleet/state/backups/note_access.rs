//! `NoteBackupAccess`: records that an operator creates or downloads a backup. It only writes an audit record.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::KEY_BYTES_MAX;

/// Records that an operator creates or downloads a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteBackupAccess {
    /// The id of the backup, at most 128 bytes.
    pub id: Arc<str>,
    /// The operator's action.
    pub step: BackupStep,
}

/// An operator's action on a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupStep {
    /// Creates the backup.
    Create,
    /// Downloads the backup.
    Download,
}

impl Command for NoteBackupAccess {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        check_length(&self.id, KEY_BYTES_MAX, "id of a backup")?;
        let action = match self.step {
            BackupStep::Create => AuditAction::BackupCreate,
            BackupStep::Download => AuditAction::BackupDownload,
        };
        let cluster_id = format!("{:032x}", fleet.meta.lineage);
        let details = Json::object([("cluster_id", Json::from(&*cluster_id))]);
        cx.audit(action, &self.id, Json::Null, details);
        Ok(())
    }
}

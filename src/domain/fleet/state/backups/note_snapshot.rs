//! `NoteSnapshot`: records that an operator takes or reads a snapshot. Its only effect is an audit record.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::KEY_BYTES_MAX;

/// Records that an operator takes or reads a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteSnapshot {
    /// The id of the snapshot, at most 128 bytes.
    pub id: Arc<str>,
    /// The operator's action.
    pub step: SnapshotStep,
}

/// An operator's action on a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotStep {
    /// Takes the snapshot.
    Take,
    /// Reads the snapshot.
    Read,
}

impl Command for NoteSnapshot {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        check_length(&self.id, KEY_BYTES_MAX, "id of a snapshot")?;
        let action = match self.step {
            SnapshotStep::Take => AuditAction::SnapshotTake,
            SnapshotStep::Read => AuditAction::SnapshotRead,
        };
        let lineage = format!("{:032x}", fleet.meta.lineage);
        let details = Json::object([("lineage", Json::from(&*lineage))]);
        cx.audit(action, &self.id, Json::Null, details);
        Ok(())
    }
}

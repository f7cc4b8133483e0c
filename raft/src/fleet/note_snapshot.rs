//! `NoteSnapshot`: records that an operator takes or reads a snapshot. Its only effect is an audit record.

use super::Fleet;
use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::KEY_BYTES_MAX;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{NoteSnapshot, SnapshotStep};

impl Fleet {
    pub(super) fn note_snapshot(
        &mut self,
        cx: &mut Context<'_>,
        note: &NoteSnapshot,
    ) -> Result<Outcome, Rejection> {
        check_length(&note.id, KEY_BYTES_MAX, "id of a snapshot")?;
        let action = match note.step {
            SnapshotStep::Take => "snapshot.take",
            SnapshotStep::Read => "snapshot.read",
        };
        let lineage = format!("{:032x}", self.meta.lineage);
        let details = Json::object([("lineage", Json::from(&*lineage))]);
        cx.audit(action, &note.id, Json::Null, details);
        Ok(Outcome::Done)
    }
}

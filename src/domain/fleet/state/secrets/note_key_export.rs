//! `NoteKeyExport`: records that an administrator is given the secrets key.

use ampora_ids::KeyId;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Keyring};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Records an export of the secrets key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteKeyExport {
    /// The key. The proposal is rejected if the cluster has another one.
    pub key: KeyId,
}

impl Command for NoteKeyExport {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if fleet.keyring.key != Some(self.key) {
            return Err(Rejection::ChangeOutdated);
        }
        fleet.keyring.set(cx, Keyring { is_exported: true, ..Keyring::clone(&fleet.keyring) });
        cx.audit(AuditAction::SecretsKeyExport, &self.key, Json::Null, Json::Null);
        Ok(())
    }
}

//! `NoteVersionRead`: records that an operator has read a version of a configuration unredacted. Its only effect is an
//! audit record.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Records that an operator reads a configuration version unredacted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteVersionRead {
    pub configuration: Arc<str>,
    /// The version that is read.
    pub version: u32,
    /// The other version, if a diff is read.
    pub compared_with: Option<u32>,
}

impl Command for NoteVersionRead {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let name = &self.configuration;
        let stored = fleet.configuration(name);
        let stored = stored.ok_or_else(|| Rejection::UnknownConfiguration(Arc::clone(name)))?;
        let hash_of = |number: u32| {
            let mut versions = stored.versions.iter();
            let found = versions.find(|version| version.number == number);
            found
                .map(|version| version.hash)
                .ok_or_else(|| Rejection::UnknownVersion { configuration: Arc::clone(name), version: number })
        };
        let details = Json::object([
            ("compared_with", Json::or_null(self.compared_with)),
            ("hash", Json::text(hash_of(self.version)?)),
            ("version", Json::from(self.version)),
        ]);
        if let Some(other) = self.compared_with {
            // Only checks that the other version exists.
            hash_of(other)?;
        }
        cx.audit_in(stored.team.as_ref(), AuditAction::ConfigurationReadRaw, name, Json::Null, details);
        Ok(())
    }
}

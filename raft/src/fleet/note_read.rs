//! `NoteRead` and `NoteVersionRead`: record that an operator has read unredacted data.
//!
//! `NoteRead` is for an agent's report, and `NoteVersionRead` for a version of a configuration. Their only effect is an
//! audit record.

use std::sync::Arc;

use super::Fleet;
use super::audit::Json;
use super::context::Context;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{NoteRead, NoteVersionRead, RawBody};

impl Fleet {
    pub(super) fn note_read(
        &mut self,
        cx: &mut Context<'_>,
        note: &NoteRead,
    ) -> Result<Outcome, Rejection> {
        if self.agent(note.agent).is_none() {
            return Err(Rejection::UnknownAgent(note.agent));
        }
        let body = match note.body {
            RawBody::EffectiveConfig => "effective-config",
            RawBody::Health => "health",
            RawBody::Components => "components",
        };
        let details = Json::object([
            ("body", Json::from(body)),
            ("hash", Json::or_null(note.hash.map(Json::text))),
        ]);
        cx.audit("agent.read_raw", &note.agent, Json::Null, details);
        Ok(Outcome::Done)
    }

    pub(super) fn note_version_read(
        &mut self,
        cx: &mut Context<'_>,
        note: &NoteVersionRead,
    ) -> Result<Outcome, Rejection> {
        let name = &note.configuration;
        let stored = self.configuration(name);
        let stored = stored.ok_or_else(|| Rejection::UnknownConfiguration(Arc::clone(name)))?;
        let hash_of = |number: u32| {
            let mut versions = stored.versions.iter();
            let found = versions.find(|version| version.number == number);
            found
                .map(|version| version.hash)
                .ok_or_else(|| Rejection::UnknownVersion {
                    configuration: Arc::clone(name),
                    version: number,
                })
        };
        let details = Json::object([
            ("compared_with", Json::or_null(note.compared_with)),
            ("hash", Json::text(hash_of(note.version)?)),
            ("version", Json::from(note.version)),
        ]);
        if let Some(other) = note.compared_with {
            // Only checks that the other version exists.
            hash_of(other)?;
        }
        cx.audit("configuration.read_raw", name, Json::Null, details);
        Ok(Outcome::Done)
    }
}

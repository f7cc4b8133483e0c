//! `DeletePerson`: ends the sessions of a person, and frees the name.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Removes a person with all sessions. The person can sign in again, as far as the provider and the bindings allow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletePerson {
    pub id: Arc<str>,
}

impl Command for DeletePerson {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let id = &self.id;
        let person = fleet.person(id).ok_or_else(|| Rejection::UnknownPerson(Arc::clone(id)))?;
        let before = Json::object([("issuer", Json::from(&person.issuer)), ("name", Json::text(&person.name))]);
        cx.audit(AuditAction::PersonDelete, id, before, Json::Null);
        fleet.remove_person(cx, id);
        Ok(())
    }
}

impl Fleet {
    pub(super) fn remove_person(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        self.people.remove(cx, id);
        self.browser_sessions.remove(cx, id);
    }
}

//! `SignInPerson`: records what the identity provider says about a person, and starts a session.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, BrowserChange, BrowserSession, Person};
use crate::state::audit::Json;
use crate::state::context::Context;
use crate::state::limits::{PEOPLE_MAX, PERSON_BYTES_MAX};
use crate::state::sizes::encoded_bytes;
use crate::state::{Fleet, limit_reached};

/// Starts a session of a person. The new claims also apply to the person's other sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInPerson {
    /// The person. A known person keeps the stored name.
    pub person: Person,
    /// The session; `None` only updates the claims, for a person who has lost access.
    pub session: Option<BrowserSession>,
}

impl Command for SignInPerson {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let id = &self.person.id;
        if encoded_bytes(&self.person) > PERSON_BYTES_MAX {
            return Err(Rejection::TooLarge("claims of a person".into()));
        }
        let stored = fleet.person(id).cloned();
        let name = stored.as_ref().map_or(&self.person.name, |stored| &stored.name).clone();
        let person = Person { name, ..self.person.clone() };
        let displaced = if stored.is_none() { fleet.displaced_by(&person)? } else { None };
        let sessions = self.session.and_then(|session| {
            let before = fleet.browser_sessions(id).cloned().unwrap_or_default();
            before.with_change(BrowserChange::SignIn(session), cx.deadline_time)
        });
        if stored.as_deref() == Some(&person) && sessions.is_none() {
            return Ok(());
        }
        let action = if self.session.is_some() { AuditAction::SessionCreate } else { AuditAction::SessionRefuse };
        let binding = fleet.binding_of(&person).map(|binding| &binding.name);
        cx.audit(action, id, Json::Null, Json::object([("role_binding", Json::or_null(binding))]));
        if let Some(displaced) = displaced {
            fleet.remove_person(cx, &displaced);
        }
        if let Some(sessions) = sessions {
            fleet.browser_sessions.put(cx, Arc::clone(id), sessions);
        }
        fleet.people.put(cx, Arc::clone(id), person);
        Ok(())
    }
}

impl Fleet {
    /// Returns the id of the person whom a new one replaces. That is the person who had the same name at an earlier
    /// identity provider, so that a cluster can change its provider.
    fn displaced_by(&self, new: &Person) -> Result<Option<Arc<str>>, Rejection> {
        match self.people.values().find(|other| other.name == new.name) {
            Some(other) if other.issuer == new.issuer => Err(Rejection::PersonNameTaken(Arc::clone(new.name.text()))),
            Some(other) => Ok(Some(Arc::clone(&other.id))),
            None if self.people.len() >= PEOPLE_MAX => Err(limit_reached("people", PEOPLE_MAX)),
            None => Ok(None),
        }
    }
}

//! `ChangeBrowserSessions`: signs browsers in and out. The sessions of a holder, which is an API token or a person, are
//! stored in one row, which is removed with the holder.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, BrowserChange, BrowserSessions, Token};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Signs a browser in or out. An expired or used login link starts no session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeBrowserSessions {
    /// The id of the API token or of the person.
    pub holder: Arc<str>,
    pub change: BrowserChange,
}

impl Command for ChangeBrowserSessions {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { holder: ref id, change } = *self;
        if fleet.tokens.get(id).is_none() && fleet.person(id).is_none() {
            return Err(Rejection::UnknownToken(Arc::clone(id)));
        }
        let before = fleet.browser_sessions(id).cloned().unwrap_or_default();
        let Some(after) = before.with_change(change, cx.deadline_time) else {
            return Ok(());
        };
        let action = match change {
            BrowserChange::SignIn(_) | BrowserChange::RedeemLink { .. } => AuditAction::SessionCreate,
            BrowserChange::CreateLink(_) => AuditAction::SessionLink,
            BrowserChange::SignOut(_) => AuditAction::SessionDelete,
        };
        cx.audit(action, id, Json::Null, Json::Null);
        fleet.browser_sessions.put(cx, Arc::clone(id), after);
        Ok(())
    }
}

impl Fleet {
    /// Returns the API token with this id.
    pub fn token_with_id(&self, id: &str) -> Option<&Arc<Token>> {
        self.tokens.get(id)
    }

    /// Returns the browser sessions of the API token or the person with this id.
    pub fn browser_sessions(&self, holder: &str) -> Option<&Arc<BrowserSessions>> {
        self.browser_sessions.get(holder)
    }
}

//! `DeleteJoinToken`: revokes a join token.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Revokes a join token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteJoinToken {
    pub id: Arc<str>,
}

impl Command for DeleteJoinToken {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    /// Revokes a join token. Nodes that joined with it stay members.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let id = &self.id;
        let token = fleet.join_tokens.get(id);
        let token = token.ok_or_else(|| Rejection::UnknownToken(Arc::clone(id)))?;
        let before = Json::from(&**token);
        cx.audit(AuditAction::JoinTokenRevoke, id, before, Json::Null);
        fleet.join_tokens.remove(cx, id);
        Ok(())
    }
}

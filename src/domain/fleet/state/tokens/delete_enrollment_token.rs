//! `DeleteEnrollmentToken`: revokes an enrollment token.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Revokes an enrollment token. The enrollments of its agents become void.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteEnrollmentToken {
    pub id: Arc<str>,
}

impl Command for DeleteEnrollmentToken {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let id = &self.id;
        let token = fleet.enrollment_token(id);
        let token = token.ok_or_else(|| Rejection::UnknownToken(Arc::clone(id)))?;
        let before = Json::from(&**token);
        cx.audit_in(token.team(), AuditAction::EnrollmentTokenRevoke, id, before, Json::Null);
        fleet.remove_enrollment_token(cx, id);
        Ok(())
    }
}

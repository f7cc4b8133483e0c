//! `DeleteRoleBinding`: deletes a role binding.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, ObjectKind};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Deletes a role binding. Callers lose its role with their next request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRoleBinding {
    pub name: Arc<str>,
    /// Whether `ampora apply` deletes it. If a person deletes it, only a person can create it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_pruned: bool,
}

impl Command for DeleteRoleBinding {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let name = &self.name;
        let binding = fleet.role_binding(name).ok_or_else(|| Rejection::UnknownRoleBinding(Arc::clone(name)))?;
        cx.audit_in(binding.team.as_ref(), AuditAction::RoleBindingDelete, name, Json::from(&**binding), Json::Null);
        fleet.role_bindings.remove(cx, name);
        if !self.is_pruned {
            fleet.hold_grant(cx, ObjectKind::RoleBinding.named(Arc::clone(name)));
        }
        Ok(())
    }
}

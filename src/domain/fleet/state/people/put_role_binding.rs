//! `PutRoleBinding`: creates or replaces a role binding.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, ObjectKind, RoleBinding};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{BINDING_CLAIMS_MAX, KEY_BYTES_MAX, ROLE_BINDINGS_MAX, TEXT_BYTES_MAX};
use crate::state::{Fleet, limit_reached};

/// Creates a role binding, or replaces the one with the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRoleBinding {
    pub binding: RoleBinding,
}

impl Command for PutRoleBinding {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let binding = &self.binding;
        check_size(binding)?;
        fleet.owner_of_new(cx, binding.team.as_ref())?;
        let stored = fleet.role_binding(&binding.name).map(|stored| &**stored);
        if stored == Some(binding) {
            return Ok(());
        }
        if stored.is_none() && fleet.role_bindings.len() >= ROLE_BINDINGS_MAX {
            return Err(limit_reached("role bindings", ROLE_BINDINGS_MAX));
        }
        // If the binding changes its team, the audit record names both teams, so neither team may see it.
        let is_move = stored.is_some_and(|stored| stored.team != binding.team);
        let team = if is_move { None } else { binding.team.as_ref() };
        cx.audit_in(team, AuditAction::RoleBindingPut, &binding.name, Json::or_null(stored), Json::from(binding));
        fleet.release_grant(cx, &ObjectKind::RoleBinding.named(Arc::clone(&binding.name)));
        fleet.role_bindings.put(cx, Arc::clone(&binding.name), binding.clone());
        Ok(())
    }
}

fn check_size(binding: &RoleBinding) -> Result<(), Rejection> {
    check_length(&binding.name, KEY_BYTES_MAX, "name of a role binding")?;
    check_length(&binding.issuer, TEXT_BYTES_MAX, "issuer")?;
    check_length(binding.audience.as_deref().unwrap_or_default(), TEXT_BYTES_MAX, "audience")?;
    if binding.claims.len() > BINDING_CLAIMS_MAX {
        return Err(limit_reached("claims in a role binding", BINDING_CLAIMS_MAX));
    }
    binding.claims.iter().try_for_each(|(name, value)| {
        check_length(name, TEXT_BYTES_MAX, "name of a claim")?;
        check_length(value, TEXT_BYTES_MAX, "value of a claim")
    })
}

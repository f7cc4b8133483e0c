//! `DeleteEnrollmentRule`: removes an enrollment rule.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, ObjectKind};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Removes an enrollment rule. The credentials that it has granted become void.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteEnrollmentRule {
    pub name: Arc<str>,
    /// Whether `ampora apply` deletes it. If a person deletes it, only a person can create it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_pruned: bool,
}

impl Command for DeleteEnrollmentRule {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let name = &self.name;
        let rule = fleet.enrollment_rules.remove(cx, name);
        let rule = rule.ok_or_else(|| Rejection::UnknownEnrollmentRule(Arc::clone(name)))?;
        cx.audit_in(rule.team(), AuditAction::EnrollmentRuleDelete, name, Json::from(&*rule), Json::Null);
        cx.effect(Effect::TokensChanged);
        if !self.is_pruned {
            fleet.hold_grant(cx, ObjectKind::EnrollmentRule.named(Arc::clone(name)));
        }
        Ok(())
    }
}

//! `PutEnrollmentRule`: creates or replaces an enrollment rule.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, EnrollmentRule, ObjectKind};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{ENROLLMENT_RULE_BYTES_MAX, ENROLLMENT_RULES_MAX, KEY_BYTES_MAX};
use crate::state::sizes::encoded_bytes;
use crate::state::tokens::create_enrollment_token::labels_fit;
use crate::state::{Fleet, limit_reached};

/// Creates an enrollment rule, or replaces the one with the same name. Its team cannot change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutEnrollmentRule {
    pub rule: EnrollmentRule,
}

impl Command for PutEnrollmentRule {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let new = &self.rule;
        check_length(&new.name, KEY_BYTES_MAX, "name of an enrollment rule")?;
        if encoded_bytes(new) > ENROLLMENT_RULE_BYTES_MAX || !labels_fit(&new.labels) {
            return Err(Rejection::TooLarge("enrollment rule".into()));
        }
        fleet.owner_of_new(cx, new.team())?;
        let stored = fleet.enrollment_rule(&new.name).map(|stored| &**stored);
        match stored {
            Some(stored) if stored.team() != new.team() => return Err(Rejection::TeamIsFixed(Arc::clone(&new.name))),
            Some(stored) if stored.attestation == new.attestation && stored.labels == new.labels => return Ok(()),
            None if fleet.enrollment_rules.len() >= ENROLLMENT_RULES_MAX => {
                return Err(limit_reached("enrollment rules", ENROLLMENT_RULES_MAX));
            }
            Some(_) | None => {}
        }
        let rule = EnrollmentRule {
            created_index: stored.map_or(cx.index, |stored| stored.created_index),
            resource_version: cx.index,
            ..new.clone()
        };
        cx.audit_in(rule.team(), AuditAction::EnrollmentRulePut, &rule.name, Json::or_null(stored), Json::from(&rule));
        cx.effect(Effect::TokensChanged);
        fleet.release_grant(cx, &ObjectKind::EnrollmentRule.named(Arc::clone(&self.rule.name)));
        fleet.enrollment_rules.put(cx, Arc::clone(&rule.name), rule);
        Ok(())
    }
}

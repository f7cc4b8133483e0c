//! `CreateEnrollmentToken`: creates an enrollment token with a new id.
//!
//! As with `CreateToken`, the outcome contains the created token.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, EnrollmentToken, TEAM_LABEL};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{
    ENROLLMENT_TOKENS_MAX, KEY_BYTES_MAX, SERVER_LABEL_KEY_BYTES_MAX, SERVER_LABEL_VALUE_BYTES_MAX,
    SERVER_LABELS_BYTES_MAX, SERVER_LABELS_MAX, TEXT_BYTES_MAX,
};
use crate::state::{Fleet, limit_reached};

/// Creates an enrollment token with a new id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateEnrollmentToken {
    /// The token. `apply` sets its creator. If its labels name no team, it gets that of the creator.
    pub token: EnrollmentToken,
}

impl Command for CreateEnrollmentToken {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = Arc<EnrollmentToken>;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Arc<EnrollmentToken>, Rejection> {
        let mut token = EnrollmentToken { created_by: Arc::clone(cx.actor), exchanges: 0, ..self.token.clone() };
        if let Some(team) = fleet.owner_of_new(cx, token.team())? {
            token.labels.retain(|(key, _)| **key != *TEAM_LABEL);
            token.labels.push((TEAM_LABEL.into(), team));
            token.labels.sort();
        }
        check_length(&token.id, KEY_BYTES_MAX, "id of a token")?;
        check_length(&token.name, TEXT_BYTES_MAX, "name of a token")?;
        for (key, value) in &token.labels {
            check_length(key, SERVER_LABEL_KEY_BYTES_MAX, "key of a label")?;
            check_length(value, SERVER_LABEL_VALUE_BYTES_MAX, "value of a label")?;
        }
        if !labels_fit(&token.labels) {
            return Err(Rejection::TooLarge("labels of a token".into()));
        }
        // The id of a revoked token stays taken until all its enrollments have been removed.
        let has_old_enrollments = fleet.enrolled_agent_count(&token.id) > 0;
        if has_old_enrollments || fleet.enrollment_tokens.get(&token.id).is_some() {
            return Err(Rejection::TokenExists(Arc::clone(&token.id)));
        }
        if fleet.enrollment_tokens.len() >= ENROLLMENT_TOKENS_MAX {
            return Err(limit_reached("enrollment tokens", ENROLLMENT_TOKENS_MAX));
        }
        let after = Json::from(&token);
        cx.audit_in(token.team(), AuditAction::EnrollmentTokenCreate, &token.id, Json::Null, after);
        fleet.put_enrollment_token(cx, token.clone());
        Ok(Arc::new(token))
    }
}

/// Returns `true` if the labels fit into an agent record.
pub(in crate::state) fn labels_fit(labels: &[(Arc<str>, Arc<str>)]) -> bool {
    let bytes = labels.iter().map(|(key, value)| key.len() + value.len());
    labels.len() <= SERVER_LABELS_MAX && bytes.sum::<usize>() <= SERVER_LABELS_BYTES_MAX
}

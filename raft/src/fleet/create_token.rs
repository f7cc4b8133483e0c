//! `CreateToken` and `CreateEnrollmentToken`: create a token with a new id.
//!
//! The outcome contains the created token. If a caller retries a request with a newly generated secret, the outcome
//! shows that the stored token still has the secret of the first attempt.

use std::sync::Arc;

use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{
    ENROLLMENT_TOKENS_MAX, KEY_BYTES_MAX, SERVER_LABEL_KEY_BYTES_MAX, SERVER_LABEL_VALUE_BYTES_MAX,
    SERVER_LABELS_BYTES_MAX, SERVER_LABELS_MAX, TEXT_BYTES_MAX, TOKENS_MAX,
};
use super::{Fleet, limit_reached};
use crate::outcome::{Outcome, Rejection};
use crate::records::{EnrollmentToken, Token, TokenNote};

impl Fleet {
    pub(super) fn create_token(
        &mut self,
        cx: &mut Context<'_>,
        token: &Token,
        expires_wall_ms: Option<u64>,
    ) -> Result<Outcome, Rejection> {
        check_length(&token.id, KEY_BYTES_MAX, "id of a token")?;
        check_length(&token.name, TEXT_BYTES_MAX, "name of a token")?;
        if self.tokens.get(&token.id).is_some() {
            return Err(Rejection::TokenExists(Arc::clone(&token.id)));
        }
        if self.tokens.len() >= TOKENS_MAX {
            return Err(limit_reached("tokens", TOKENS_MAX));
        }
        cx.audit("token.create", &token.id, Json::Null, Json::from(token));
        self.put_token_record(cx, token.clone());
        let note = TokenNote {
            token: Arc::clone(&token.id),
            created_by: Arc::clone(cx.actor),
            expires_wall_ms,
        };
        self.put_token_note(cx, note);
        Ok(Outcome::Token(Arc::new(token.clone())))
    }

    pub(super) fn create_enrollment_token(
        &mut self,
        cx: &mut Context<'_>,
        token: &EnrollmentToken,
    ) -> Result<Outcome, Rejection> {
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
        let has_old_enrollments = self.enrolled_agent_count(&token.id) > 0;
        if has_old_enrollments || self.enrollment_tokens.get(&token.id).is_some() {
            return Err(Rejection::TokenExists(Arc::clone(&token.id)));
        }
        if self.enrollment_tokens.len() >= ENROLLMENT_TOKENS_MAX {
            return Err(limit_reached("enrollment tokens", ENROLLMENT_TOKENS_MAX));
        }
        let token = EnrollmentToken {
            created_by: Arc::clone(cx.actor),
            ..token.clone()
        };
        let after = Json::from(&token);
        cx.audit("enrollment_token.create", &token.id, Json::Null, after);
        self.put_enrollment_token(cx, token.clone());
        Ok(Outcome::EnrollmentToken(Arc::new(token)))
    }
}

/// Returns `true` if the labels fit into an agent record.
pub(super) fn labels_fit(labels: &[(Arc<str>, Arc<str>)]) -> bool {
    let bytes = labels.iter().map(|(key, value)| key.len() + value.len());
    labels.len() <= SERVER_LABELS_MAX && bytes.sum::<usize>() <= SERVER_LABELS_BYTES_MAX
}

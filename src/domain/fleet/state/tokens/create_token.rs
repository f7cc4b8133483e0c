//! `CreateToken`: creates an API token with a new id.
//!
//! The outcome contains the created token. If a caller retries a request with a newly generated secret, the outcome
//! shows that the stored token still has the secret of the first attempt.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Token};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{KEY_BYTES_MAX, TEXT_BYTES_MAX, TOKENS_MAX};
use crate::state::{Fleet, limit_reached};

/// Creates a token with a new id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateToken {
    /// The token. `apply` sets its creator. If it has no team, it gets that of the creator.
    pub token: Token,
}

impl Command for CreateToken {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = Arc<Token>;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Arc<Token>, Rejection> {
        let team = fleet.owner_of_new(cx, self.token.team.as_ref())?;
        let token = Token { team, created_by: Some(Arc::clone(cx.actor)), ..self.token.clone() };
        check_length(&token.id, KEY_BYTES_MAX, "id of a token")?;
        check_length(&token.name, TEXT_BYTES_MAX, "name of a token")?;
        if fleet.tokens.get(&token.id).is_some() {
            return Err(Rejection::TokenExists(Arc::clone(&token.id)));
        }
        if fleet.tokens.len() >= TOKENS_MAX {
            return Err(limit_reached("tokens", TOKENS_MAX));
        }
        cx.audit_in(token.team.as_ref(), AuditAction::TokenCreate, &token.id, Json::Null, Json::from(&token));
        fleet.put_token_record(cx, token.clone());
        Ok(Arc::new(token))
    }
}

//! `PutToken`: creates an API token, or replaces the one with the same id.

use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Token};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{KEY_BYTES_MAX, TEXT_BYTES_MAX, TOKENS_MAX};
use crate::state::{Fleet, limit_reached};

/// Creates a token, or replaces the one with the same id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutToken {
    pub token: Token,
}

impl Command for PutToken {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let token = &self.token;
        check_length(&token.id, KEY_BYTES_MAX, "id of a token")?;
        check_length(&token.name, TEXT_BYTES_MAX, "name of a token")?;
        // A node that was removed during its startup must not recreate its own API token.
        if let Some(node) = token.node().filter(|node| fleet.is_removed(*node)) {
            return Err(Rejection::UnknownNode(node));
        }
        let stored = fleet.tokens.get(&token.id);
        match stored {
            Some(stored) if **stored == *token => return Ok(()),
            None if fleet.tokens.len() >= TOKENS_MAX => {
                return Err(limit_reached("tokens", TOKENS_MAX));
            }
            Some(_) | None => {}
        }
        cx.audit(AuditAction::TokenPut, &token.id, Json::or_null(stored.map(|stored| &**stored)), Json::from(token));
        fleet.put_token_record(cx, token.clone());
        Ok(())
    }
}

//! `PutToken`: creates an API token, or replaces the one with the same id.

use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{KEY_BYTES_MAX, TEXT_BYTES_MAX, TOKENS_MAX};
use super::{Fleet, limit_reached};
use crate::outcome::{Outcome, Rejection};
use crate::records::Token;

impl Fleet {
    pub(super) fn put_token(
        &mut self,
        cx: &mut Context<'_>,
        token: &Token,
    ) -> Result<Outcome, Rejection> {
        check_length(&token.id, KEY_BYTES_MAX, "id of a token")?;
        check_length(&token.name, TEXT_BYTES_MAX, "name of a token")?;
        // A node that was removed during its startup must not recreate its own API token.
        if let Some(node) = token.node().filter(|node| self.is_removed(*node)) {
            return Err(Rejection::UnknownNode(node));
        }
        let stored = self.tokens.get(&token.id);
        match stored {
            Some(stored) if **stored == *token => return Ok(Outcome::Done),
            None if self.tokens.len() >= TOKENS_MAX => {
                return Err(limit_reached("tokens", TOKENS_MAX));
            }
            Some(_) | None => {}
        }
        cx.audit(
            "token.put",
            &token.id,
            Json::or_null(stored.map(|stored| &**stored)),
            Json::from(token),
        );
        self.put_token_record(cx, token.clone());
        Ok(Outcome::Done)
    }
}

//! `CreateJoinToken`: creates a token with which new nodes can join the cluster.

use std::sync::Arc;

use ampora_time::DeadlineTime;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, JoinToken};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{JOIN_TOKENS_MAX, JOIN_USES_MAX, KEY_BYTES_MAX};
use crate::state::{Fleet, limit_reached};

/// Creates a join token with a new id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateJoinToken {
    pub token: JoinToken,
}

impl Command for CreateJoinToken {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = Arc<str>;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Arc<str>, Rejection> {
        let new_token = &self.token;
        check_length(&new_token.id, KEY_BYTES_MAX, "id of a token")?;
        if new_token.max_uses == 0 || new_token.max_uses > JOIN_USES_MAX {
            return Err(Rejection::TooLarge("uses of a join token".into()));
        }
        if fleet.join_tokens.get(&new_token.id).is_some() || fleet.join_token(&new_token.hash).is_some() {
            return Err(Rejection::TokenExists(Arc::clone(&new_token.id)));
        }
        let is_full = fleet.join_tokens.len() >= JOIN_TOKENS_MAX;
        let expired = is_full.then(|| fleet.oldest_expired(cx.deadline_time)).flatten();
        if is_full && expired.is_none() {
            return Err(limit_reached("join tokens", JOIN_TOKENS_MAX));
        }
        if let Some(expired) = expired {
            fleet.join_tokens.remove(cx, &expired);
        }
        let token = JoinToken { created_by: Arc::clone(cx.actor), redeemed: Vec::new(), ..new_token.clone() };
        let after = Json::from(&token);
        cx.audit(AuditAction::JoinTokenCreate, &token.id, Json::Null, after);
        fleet.put_join_token(cx, token);
        Ok(Arc::clone(&new_token.id))
    }
}

impl Fleet {
    /// Finds the expired token to remove when there are too many. Other expired tokens are kept, so that a node whose
    /// join response was lost can repeat the request.
    fn oldest_expired(&self, now: DeadlineTime) -> Option<Arc<str>> {
        let expired = self.join_tokens().filter(|token| token.expires_at <= now);
        let oldest = expired.min_by(|a, b| (a.expires_at, &a.id).cmp(&(b.expires_at, &b.id)));
        oldest.map(|token| Arc::clone(&token.id))
    }
}

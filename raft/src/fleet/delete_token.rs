//! `DeleteToken`, `DeleteEnrollmentToken` and `SweepTokens`: revoke tokens, and remove expired API tokens.

use std::sync::Arc;

use super::audit::Json;
use super::context::Context;
use super::limits::SWEEP_STEP;
use super::{Fleet, first};
use crate::effect::Effect;
use crate::ids::NodeId;
use crate::outcome::{Outcome, Rejection};
use crate::records::{Role, Token, TokenNote};
use crate::rows::RowKey;

/// The number of rows that change when one token is removed: the token, its note and its browser sessions.
const TOKEN_ROWS: usize = 3;

impl Fleet {
    /// Revokes an API token. An admin token can only be revoked if another admin token is valid for at least as long,
    /// so that administrators cannot lock themselves out.
    pub(super) fn delete_token(
        &mut self,
        cx: &mut Context<'_>,
        id: &Arc<str>,
    ) -> Result<Outcome, Rejection> {
        let token = self.tokens.get(id).cloned();
        let token = token.ok_or_else(|| Rejection::UnknownToken(Arc::clone(id)))?;
        let outlasts = |other: &Token| match (other.expires_at_ms, token.expires_at_ms) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(other), Some(own)) => other >= own && cx.deadline_ms < other,
        };
        let is_replacement =
            |other: &Token| other.role == Role::Admin && other.id != *id && outlasts(other);
        if token.role == Role::Admin && !self.tokens().any(|other| is_replacement(other)) {
            return Err(Rejection::LastAdminToken);
        }
        cx.audit("token.delete", id, Json::from(&*token), Json::Null);
        self.remove_token(cx, &token);
        Ok(Outcome::Done)
    }

    pub(super) fn delete_enrollment_token(
        &mut self,
        cx: &mut Context<'_>,
        id: &Arc<str>,
    ) -> Result<Outcome, Rejection> {
        let token = self.enrollment_token(id);
        let token = token.ok_or_else(|| Rejection::UnknownToken(Arc::clone(id)))?;
        let before = Json::from(&**token);
        cx.audit("enrollment_token.delete", id, before, Json::Null);
        self.remove_enrollment_token(cx, id);
        Ok(Outcome::Done)
    }

    /// Removes up to `limit` expired API tokens, and up to `limit` enrollments of revoked enrollment tokens.
    pub(super) fn sweep_tokens(&mut self, cx: &mut Context<'_>, limit: u16) -> Outcome {
        let limit = usize::from(limit).min(SWEEP_STEP);
        for _ in 0..limit {
            let due = first(&self.derived.token_expiry).filter(|(at, _)| *at <= cx.deadline_ms);
            let token = due.and_then(|(_, id)| self.tokens.get(&id).cloned());
            let Some(token) = token.filter(|_| cx.rows_left() >= TOKEN_ROWS) else {
                break;
            };
            self.remove_token(cx, &token);
        }
        self.sweep_orphans(cx, limit);
        Outcome::Done
    }

    /// Returns `true` if a sweep at deadline time `now_ms` would remove something.
    pub fn has_tokens_to_sweep(&self, now_ms: u64) -> bool {
        first(&self.derived.token_expiry).is_some_and(|(at, _)| at <= now_ms) || self.has_orphans()
    }

    /// Returns the creator of an API token and the wall time of its expiry; `None` for tokens that nodes created
    /// themselves.
    pub fn token_note(&self, id: &str) -> Option<&Arc<TokenNote>> {
        self.token_notes.get(id)
    }

    pub(super) fn put_token_note(&mut self, cx: &mut Context<'_>, note: TokenNote) {
        cx.dirty(RowKey::TokenNote(Arc::clone(&note.token)));
        self.token_notes
            .insert_cow(Arc::clone(&note.token), Arc::new(note));
    }

    /// Removes the token that a node created for its own `admin.token`.
    pub(super) fn remove_node_token(&mut self, cx: &mut Context<'_>, node: NodeId) {
        if let Some(token) = self.tokens.get(&Token::id_of_node(node)).cloned() {
            self.remove_token(cx, &token);
        }
    }

    /// Removes the tokens that nodes other than `except` created for their own `admin.token`. This is needed when
    /// the cluster of those nodes no longer exists.
    pub(super) fn remove_other_node_tokens(&mut self, cx: &mut Context<'_>, except: NodeId) {
        let nodes: Vec<NodeId> = self.tokens().filter_map(|token| token.node()).collect();
        for node in nodes.into_iter().filter(|node| *node != except) {
            self.remove_node_token(cx, node);
        }
    }

    fn remove_token(&mut self, cx: &mut Context<'_>, token: &Token) {
        let id = &token.id;
        self.tokens.remove_cow(id);
        self.derived.unindex_token(token);
        self.end_browser_sessions(cx, id);
        cx.dirty(RowKey::Token(Arc::clone(id)));
        cx.effect(Effect::TokensChanged);
        if self.token_notes.remove_cow(id).is_some() {
            cx.dirty(RowKey::TokenNote(Arc::clone(id)));
        }
    }
}

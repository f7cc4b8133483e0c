//! `DeleteToken`: revokes an API token.

use std::sync::Arc;

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, Role, Token};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Revokes a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteToken {
    pub id: Arc<str>,
}

impl Command for DeleteToken {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    /// Revokes an API token. An admin token without a team can only be revoked if another one is valid for at least as
    /// long, so that administrators cannot lock themselves out.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let id = &self.id;
        let token = fleet.tokens.get(id).cloned();
        let token = token.ok_or_else(|| Rejection::UnknownToken(Arc::clone(id)))?;
        let outlasts = |other: &Token| match (other.expires_at, token.expires_at) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(other), Some(own)) => other >= own && cx.deadline_time < other,
        };
        let is_cluster_admin = |token: &Token| token.role == Role::Admin && token.team.is_none();
        let is_replacement = |other: &Token| is_cluster_admin(other) && other.id != *id && outlasts(other);
        if is_cluster_admin(&token) && !fleet.tokens().any(|other| is_replacement(other)) {
            return Err(Rejection::LastAdminToken);
        }
        cx.audit_in(token.team.as_ref(), AuditAction::TokenRevoke, id, Json::from(&*token), Json::Null);
        fleet.remove_token(cx, &token);
        Ok(())
    }
}

impl Fleet {
    /// Removes the token that a node created for its own `admin.token`.
    pub(in crate::state) fn remove_node_token(&mut self, cx: &mut Context<'_>, node: NodeId) {
        if let Some(token) = self.tokens.get(&Token::id_of_node(node)).cloned() {
            self.remove_token(cx, &token);
        }
    }

    /// Removes the tokens that nodes other than `except` created for their own `admin.token`. This is needed when
    /// the cluster of those nodes no longer exists.
    pub(in crate::state) fn remove_other_node_tokens(&mut self, cx: &mut Context<'_>, except: NodeId) {
        let nodes: Vec<NodeId> = self.tokens().filter_map(|token| token.node()).collect();
        for node in nodes.into_iter().filter(|node| *node != except) {
            self.remove_node_token(cx, node);
        }
    }

    pub(in crate::state) fn remove_token(&mut self, cx: &mut Context<'_>, token: &Token) {
        let id = &token.id;
        self.tokens.remove(cx, id);
        self.derived.unindex_token(token);
        self.browser_sessions.remove(cx, id);
        cx.effect(Effect::TokensChanged);
    }
}

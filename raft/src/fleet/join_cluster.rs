//! `CreateJoinToken`, `DeleteJoinToken` and `RedeemJoinToken`: admit new nodes to the cluster.
//!
//! Joining only records the node as a peer. Whether it becomes a voter or a learner is a separate Raft membership
//! change.

use std::sync::Arc;

use super::audit::Json;
use super::context::{Context, check_length};
use super::limits::{
    JOIN_TOKENS_MAX, JOIN_USES_MAX, KEY_BYTES_MAX, NODE_ID_MAX, NODES_MAX, TEXT_BYTES_MAX,
};
use super::{Fleet, limit_reached};
use crate::ids::NodeId;
use crate::outcome::{Outcome, Rejection};
use crate::records::{JoinToken, Peer};

impl Fleet {
    pub(super) fn create_join_token(
        &mut self,
        cx: &mut Context<'_>,
        new_token: &JoinToken,
    ) -> Result<Outcome, Rejection> {
        check_length(&new_token.id, KEY_BYTES_MAX, "id of a token")?;
        if new_token.uses == 0 || new_token.uses > JOIN_USES_MAX {
            return Err(Rejection::TooLarge("uses of a join token".into()));
        }
        if self.join_tokens.get(&new_token.id).is_some()
            || self.join_token(&new_token.hash).is_some()
        {
            return Err(Rejection::TokenExists(Arc::clone(&new_token.id)));
        }
        let is_full = self.join_tokens.len() >= JOIN_TOKENS_MAX;
        let expired = is_full
            .then(|| self.oldest_expired(cx.deadline_ms))
            .flatten();
        if is_full && expired.is_none() {
            return Err(limit_reached("join tokens", JOIN_TOKENS_MAX));
        }
        if let Some(expired) = expired {
            self.remove_join_token(cx, &expired);
        }
        let token = JoinToken {
            created_by: Arc::clone(cx.actor),
            redeemed: Vec::new(),
            ..new_token.clone()
        };
        let after = Json::from(&token);
        cx.audit("join_token.create", &token.id, Json::Null, after);
        self.put_join_token(cx, token);
        Ok(Outcome::JoinToken(Arc::clone(&new_token.id)))
    }

    /// Revokes a join token. Nodes that joined with it stay members.
    pub(super) fn delete_join_token(
        &mut self,
        cx: &mut Context<'_>,
        id: &Arc<str>,
    ) -> Result<Outcome, Rejection> {
        let token = self.join_tokens.get(id);
        let token = token.ok_or_else(|| Rejection::UnknownToken(Arc::clone(id)))?;
        let before = Json::from(&**token);
        cx.audit("join_token.delete", id, before, Json::Null);
        self.remove_join_token(cx, id);
        Ok(Outcome::Done)
    }

    /// Looks up a join token by the hash of the public key derived from its secret.
    pub fn join_token(&self, hash: &[u8; 32]) -> Option<&Arc<JoinToken>> {
        self.join_tokens().find(|token| token.hash == *hash)
    }

    /// Finds the expired token to remove when there are too many. Other expired tokens are kept, so that a node whose
    /// join response was lost can repeat the request.
    fn oldest_expired(&self, now_ms: u64) -> Option<Arc<str>> {
        let expired = self
            .join_tokens()
            .filter(|token| token.expires_ms <= now_ms);
        let oldest = expired.min_by(|a, b| (a.expires_ms, &a.id).cmp(&(b.expires_ms, &b.id)));
        oldest.map(|token| Arc::clone(&token.id))
    }

    pub(super) fn redeem_join_token<'a>(
        &mut self,
        cx: &mut Context<'a>,
        hash: &[u8; 32],
        joiner: &'a Peer,
        name: &Arc<str>,
    ) -> Result<Outcome, Rejection> {
        check_length(&joiner.address, TEXT_BYTES_MAX, "address of a node")?;
        check_length(name, TEXT_BYTES_MAX, "name of a node")?;
        let token = self.join_token(hash).ok_or(Rejection::JoinTokenUnknown)?;
        let token = Arc::clone(token);
        let current = self.meta.feature_level;
        if joiner.level < current {
            let level = joiner.level;
            return Err(Rejection::LevelTooLow { level, current });
        }
        // The id 0 lets the fleet choose an id.
        let requested_id = (joiner.id != NodeId(0)).then_some(joiner.id);
        if let Some(node) = self.peer_with_key(&joiner.key) {
            return self.join_again(cx, node, joiner);
        }
        if token.expires_ms <= cx.deadline_ms {
            return Err(Rejection::JoinTokenExpired);
        }
        if token.redeemed.len() >= token.uses as usize {
            return Err(Rejection::JoinTokenSpent);
        }
        if let Some(duplicate) = requested_id.filter(|id| self.is_node_id_taken(*id)) {
            return Err(Rejection::NodeIdTaken(duplicate));
        }
        if self.nodes.len().max(self.peers.len()) >= NODES_MAX {
            return Err(limit_reached("nodes", NODES_MAX));
        }
        let node = requested_id.unwrap_or_else(|| NodeId(self.next_node_id()));
        if node.0 > NODE_ID_MAX {
            return Err(Rejection::TooLarge("id of a node".into()));
        }
        let peer = Peer {
            id: node,
            ..joiner.clone()
        };
        let mut token = Arc::unwrap_or_clone(token);
        token.redeemed.push((peer.key, node));
        cx.audit_as(format!("join-token:{}", token.id).into(), &joiner.address);
        let after = Json::object([
            ("address", Json::from(&joiner.address)),
            ("name", Json::from(name)),
        ]);
        cx.audit("node.join", &node, Json::Null, after);
        self.put_join_token(cx, token);
        self.put_peer_record(cx, peer);
        let mut head = (*self.head).clone();
        head.next_node = self.next_node_id();
        self.put_cluster_head(cx, head);
        self.append_audit_record(cx);
        Ok(self.joined_outcome(node))
    }

    /// Handles a repeated join. The response may have been lost, or the node may have a new address.
    fn join_again(
        &mut self,
        cx: &mut Context<'_>,
        node: NodeId,
        joiner: &Peer,
    ) -> Result<Outcome, Rejection> {
        if joiner.id != NodeId(0) && joiner.id != node {
            return Err(Rejection::PeerKeyTaken(node));
        }
        let peer = Peer {
            id: node,
            ..joiner.clone()
        };
        self.put_peer_record(cx, peer);
        Ok(self.joined_outcome(node))
    }

    fn joined_outcome(&self, node: NodeId) -> Outcome {
        Outcome::Joined {
            node,
            lineage: self.meta.lineage,
        }
    }
}

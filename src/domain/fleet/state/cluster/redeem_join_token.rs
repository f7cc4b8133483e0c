//! `RedeemJoinToken`: admits a new node to the cluster.
//!
//! Joining only records the node as a peer. Whether it becomes a voter or a learner is a separate Raft membership
//! change.

use std::sync::Arc;

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::outcome::{JoinGrant, Rejection};
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, JoinToken, Peer};
use crate::state::audit::Json;
use crate::state::context::{Context, check_length};
use crate::state::limits::{NODE_ID_MAX, NODES_MAX, TEXT_BYTES_MAX};
use crate::state::{Fleet, limit_reached};

/// Adds a node that presents a join token. Repeating it with the same key has no further effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedeemJoinToken {
    /// The hash that identifies the token.
    pub hash: [u8; 32],
    /// The node. Its id is the requested one, or 0 for the next free id.
    pub peer: Peer,
    /// The name of the node, for the audit record.
    pub name: Arc<str>,
}

impl Command for RedeemJoinToken {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = JoinGrant;

    fn apply<'a>(&'a self, fleet: &mut Fleet, cx: &mut Context<'a>) -> Result<JoinGrant, Rejection> {
        let Self { hash, peer: joiner, name } = self;
        check_length(&joiner.address, TEXT_BYTES_MAX, "address of a node")?;
        check_length(name, TEXT_BYTES_MAX, "name of a node")?;
        let token = fleet.join_token(hash).ok_or(Rejection::JoinTokenUnknown)?;
        let token = Arc::clone(token);
        let current = fleet.meta.feature_level;
        if joiner.level < current {
            let level = joiner.level;
            return Err(Rejection::LevelTooLow { level, current });
        }
        // The id 0 lets the fleet choose an id.
        let requested_id = (joiner.id != NodeId(0)).then_some(joiner.id);
        if let Some(node) = fleet.peer_with_key(&joiner.key) {
            return fleet.join_again(cx, node, joiner);
        }
        if token.expires_at <= cx.deadline_time {
            return Err(Rejection::JoinTokenExpired);
        }
        if token.redeemed.len() >= token.max_uses as usize {
            return Err(Rejection::JoinTokenSpent);
        }
        if let Some(duplicate) = requested_id.filter(|id| fleet.is_node_id_taken(*id)) {
            return Err(Rejection::NodeIdTaken(duplicate));
        }
        if fleet.nodes.len().max(fleet.peers.len()) >= NODES_MAX {
            return Err(limit_reached("nodes", NODES_MAX));
        }
        let node = requested_id.unwrap_or_else(|| NodeId(fleet.next_node_id()));
        if node.0 > NODE_ID_MAX {
            return Err(Rejection::TooLarge("id of a node".into()));
        }
        let peer = Peer { id: node, ..joiner.clone() };
        let mut token = Arc::unwrap_or_clone(token);
        token.redeemed.push((peer.key, node));
        cx.audit_as(format!("join-token:{}", token.id).into(), &joiner.address);
        let after = Json::object([("address", Json::from(&joiner.address)), ("name", Json::from(name))]);
        cx.audit(AuditAction::NodeJoin, &node, Json::Null, after);
        fleet.put_join_token(cx, token);
        fleet.put_peer_record(cx, peer);
        let mut head = (*fleet.cluster_head).clone();
        head.next_node = fleet.next_node_id();
        fleet.cluster_head.set(cx, head);
        fleet.append_audit_record(cx);
        Ok(fleet.join_grant(node))
    }
}

impl Fleet {
    /// Looks up a join token by the hash of the public key derived from its secret.
    pub fn join_token(&self, hash: &[u8; 32]) -> Option<&Arc<JoinToken>> {
        self.join_tokens().find(|token| token.hash == *hash)
    }

    /// Handles a repeated join. The response may have been lost, or the node may have a new address.
    fn join_again(&mut self, cx: &mut Context<'_>, node: NodeId, joiner: &Peer) -> Result<JoinGrant, Rejection> {
        if joiner.id != NodeId(0) && joiner.id != node {
            return Err(Rejection::PeerKeyTaken(node));
        }
        let peer = Peer { id: node, ..joiner.clone() };
        self.put_peer_record(cx, peer);
        Ok(self.join_grant(node))
    }

    fn join_grant(&self, node: NodeId) -> JoinGrant {
        JoinGrant { node, lineage: self.meta.lineage }
    }
}

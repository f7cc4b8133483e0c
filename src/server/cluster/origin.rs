//! Builds the [`Origin`] of proposals that a node makes on its own behalf. An origin identifies the actor and the
//! request behind a proposed change.

use std::sync::Arc;

use ampora_fleet::proposal::{Idempotency, Origin};
use ampora_ids::NodeId;

/// Returns the origin of a proposal made by `node`.
pub fn of_node(node: NodeId) -> Origin {
    Origin {
        actor: format!("node:{node}").into(),
        request_id: Arc::from(""),
        idempotency: None,
        team: None,
        trace: None,
    }
}

/// Like [`of_node`], with an idempotency key. Use the same `nonce` for all retries of one
/// operation.
pub fn of_node_idempotent(node: NodeId, nonce: [u8; 16]) -> Origin {
    let key = format!("node:{node}:{}", hex::encode(nonce)).into();
    // There is no HTTP request to hash, so the key alone identifies the operation.
    let digest = [0; 32];
    Origin { idempotency: Some(Idempotency { key, digest }), ..of_node(node) }
}

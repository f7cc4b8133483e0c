//! Peers: how the nodes of a cluster reach and authenticate each other.

use std::sync::Arc;

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

/// The address and key of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: NodeId,
    /// SHA-256 of the `SubjectPublicKeyInfo` of the node's peer certificate. It is unique among peers.
    pub key: [u8; 32],
    /// The address for other nodes, as `host:port`.
    pub address: Arc<str>,
    /// The highest feature level that the program of the node can apply.
    pub level: u16,
}

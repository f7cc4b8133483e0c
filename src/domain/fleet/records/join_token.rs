//! Join tokens: credentials with which new nodes join the cluster.

use std::sync::Arc;

use ampora_ids::NodeId;
use ampora_time::{DeadlineTime, WallTime};
use serde::{Deserialize, Serialize};

/// A join token. Only a hash that identifies its secret is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The id. It is not secret and never reused.
    pub id: Arc<str>,
    /// SHA-256 of the `SubjectPublicKeyInfo` of the key derived from the secret. The joining node uses this key for the
    /// TLS handshake.
    pub hash: [u8; 32],
    /// How many nodes can join, 1 to [`crate::state::limits::JOIN_USES_MAX`].
    pub max_uses: u32,
    /// Deadline time at which the token expires.
    pub expires_at: DeadlineTime,
    /// Wall time of the creation, for display.
    pub created_at: WallTime,
    /// The actor that created the token; set by `Fleet::apply`.
    pub created_by: Arc<str>,
    /// The keys and ids of the nodes that joined with the token; set by `Fleet::apply`.
    pub redeemed: Vec<([u8; 32], NodeId)>,
}

//! The part of an agent's health report that is replicated.

use std::sync::Arc;

use ampora_ids::BodyHash;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// A summary of a health report. The complete tree is stored as a body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether the agent is healthy.
    pub healthy: bool,
    /// The agent's status text, at most 512 bytes.
    pub status: Arc<str>,
    /// The agent's error text, at most 512 bytes.
    pub last_error: Arc<str>,
    /// Wall time at which the server saw `healthy` change to this value.
    pub since: WallTime,
    /// The hash of the complete health tree.
    pub body: Option<BodyHash>,
}

//! Liveness leases. A node is considered live as long as it keeps renewing its lease.

use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

/// The liveness lease of one node, in fleet time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Liveness {
    /// The lease duration that the last renewal granted. It is 0 until a `Tick` includes the node.
    pub ttl_ms: u64,
    /// When the lease expires. Without a renewal, the node is then marked dead.
    pub expires_at: FleetTime,
    /// Whether the node is shutting down. A draining node keeps its sessions until it releases them, but acquires no
    /// named leases.
    pub draining: bool,
    /// When the node was marked dead; `None` while it is live.
    pub lost_at: Option<FleetTime>,
}

impl Liveness {
    /// The state of a node that no `Tick` has included yet.
    pub const UNSEEN: Self = Self { ttl_ms: 0, expires_at: FleetTime::ZERO, draining: false, lost_at: None };
}

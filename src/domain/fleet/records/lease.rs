//! Named leases. Each belongs to a task that only one node may perform at a time.

use std::sync::Arc;

use ampora_ids::{Epoch, Fence, NodeId};
use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

/// A lease that a node holds, or held until it failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub name: Arc<str>,
    /// The holder.
    pub node: NodeId,
    /// The epoch of the holder. The lease is void if this epoch is not live.
    pub epoch: Epoch,
    /// The fence that all operations under the lease must carry. It grows with each holder.
    pub fence: Fence,
    /// The earliest fleet time at which another node can acquire the lease after its holder has failed;
    /// [`FleetTime::ZERO`] while the lease is held.
    pub not_before: FleetTime,
    /// Fleet time at which the lease was acquired.
    pub acquired_at: FleetTime,
    /// How long other nodes must wait to acquire the lease after this holder fails.
    pub lock_delay_ms: u64,
}

//! State that belongs to the whole cluster instead of one node.

use ampora_ids::NodeId;
use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

/// The node ids that have been used, and the grace period after an election.
///
/// The row does not exist while all values are 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHead {
    /// The next free node id. No node ever had this id or a higher one. It is 0 before the first node joined.
    pub next_node: u64,
    /// Fleet time before which no node is marked dead, so that nodes can find a new leader.
    pub floor: FleetTime,
    /// The most recently removed nodes, ascending, at most [`crate::state::limits::REMOVED_MAX`].
    ///
    /// Their ids are not reused.
    pub removed: Vec<NodeId>,
    /// The highest id that was dropped from `removed` when it was full. Unknown ids up to this one count as removed.
    pub removed_below: u64,
}

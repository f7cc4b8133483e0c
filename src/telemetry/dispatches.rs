//! Counts accepted deliveries by the location of the agent's session, which reveals faulty load
//! balancing.

use ampora_raft::ids::NodeId;
use metrics::counter;

use super::names;

/// Counts a delivery that `this_node` accepted for an agent owned by `owner`.
pub fn accepted(owner: Option<NodeId>, this_node: NodeId) {
    let name = match owner {
        Some(owner) if owner == this_node => names::DISPATCH_LOCAL,
        Some(_) => names::DISPATCH_FORWARDED,
        None => names::DISPATCH_NO_SESSION,
    };
    counter!(name).increment(1);
}

/// Makes all counters visible at 0.
pub(super) fn register() {
    for name in [
        names::DISPATCH_LOCAL,
        names::DISPATCH_FORWARDED,
        names::DISPATCH_NO_SESSION,
    ] {
        counter!(name).absolute(0);
    }
}

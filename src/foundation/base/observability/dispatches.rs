//! Counts deliveries of dispatches by whether the agent is connected to this node, to another node, or
//! not at all. The counts reveal faulty load balancing.

use ampora_ids::NodeId;
use metrics::counter;

use super::names;

/// Counts a delivery that `this_node` accepted for an agent owned by `owner`.
pub fn count_accepted(owner: Option<NodeId>, this_node: NodeId) {
    let name = match owner {
        Some(owner) if owner == this_node => names::DISPATCH_LOCAL,
        Some(_) => names::DISPATCH_FORWARDED,
        None => names::DISPATCH_NO_SESSION,
    };
    counter!(name).increment(1);
}

//! The invariant `one_holder`: at most one holder of a named lease acts at a time, as long as clocks stay within the
//! drift bound.
//!
//! Regardless of clocks, a write with an outdated fence never takes effect. A *fence* is a number that increases with
//! each new holder.
//!
//! The first part is checked in every step of the simulation, by asking all running nodes whether they may act. The
//! second part is checked in the log: the fences of written entries never decrease.

use ampora_ids::{Fence, NodeId};

use crate::handle::NodeHandle;
use crate::trace::Trace;

/// All entries that were written under the lease, by index.
#[derive(Debug, Default)]
pub(super) struct Check {
    writes: std::collections::BTreeMap<u64, (Fence, NodeId)>,
}

impl Check {
    pub(super) fn record_write(&mut self, trace: &Trace, node: NodeId, fence: Fence, index: u64) {
        let before = self.writes.range(..index).next_back();
        let after = self.writes.range(index..).next();
        let newer = before.filter(|(_, (other_fence, _))| *other_fence > fence);
        let older = after.filter(|(_, (other_fence, _))| *other_fence < fence);
        if let Some((other, (other_fence, other_node))) = newer.or(older) {
            trace.violation(
                "one_holder",
                format_args!("n{node} wrote {index} under {fence}, n{other_node} wrote {other} under {other_fence}"),
            );
        }
        self.writes.insert(index, (fence, node));
    }
}

/// Checks all running nodes at one moment.
pub(super) fn check_holders<'a>(trace: &Trace, running: impl Iterator<Item = &'a NodeHandle>) {
    let holders: Vec<_> = running
        .filter_map(|handle| {
            let lease = handle.with(|process| process.lease.clone())?;
            lease.is_held().then(|| (handle.node, lease.fence()))
        })
        .collect();
    if holders.len() > 1 {
        trace.violation("one_holder", format_args!("all of these may act: {holders:?}"));
    }
}

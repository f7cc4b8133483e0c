//! The invariant `acked_survives`: everything that was acknowledged to an operator survives any crash.
//!
//! The check runs when an entry is acknowledged. At that moment, a majority of the nodes must have stored the entry
//! durably, either in the log or in the rows. Waiting for an actual crash would detect a violation only by chance. A
//! disk is assumed to contain the entry if its log reaches the entry's index or is empty.
//!
//! Entries may be purged from the log only if the rows on disk cover them. The check first reads a node's purged index
//! and then the durable index of its rows, and neither index ever decreases. A correct purge is therefore never
//! reported as a violation.
//!
//! In addition, each acknowledgement is recorded with the data that must exist later. After the cluster has
//! recovered, this data must exist on every node. Lost data does not reappear by itself, so a check at the end is
//! sufficient.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::state::Fleet;
use ampora_ids::{ConfigHash, DispatchId, NodeId};
use ampora_raft::{RowStore, View};
use ampora_storage::log::durable_index;

use crate::handle::NodeHandle;
use crate::trace::Trace;

/// Data whose creation was acknowledged to an operator.
#[derive(Clone, Debug)]
pub enum Acked {
    /// A version exists.
    Version(Arc<str>, u32, ConfigHash),
    /// A dispatch was accepted.
    Dispatch(DispatchId),
    /// A group has this resource version or a later one.
    Group(Arc<str>, u64),
    /// A policy exists.
    Policy(Arc<str>),
}

impl Acked {
    fn is_in(&self, fleet: &Fleet) -> bool {
        match self {
            Self::Version(name, number, hash) => fleet.configuration(name).is_some_and(|configuration| {
                let found = configuration.versions.iter().find(|v| v.number == *number);
                found.is_some_and(|version| version.hash == *hash)
            }),
            Self::Dispatch(id) => fleet.dispatch(*id).is_some(),
            Self::Group(name, resource_version) => {
                fleet.group(name).is_some_and(|group| group.resource_version >= *resource_version)
            }
            Self::Policy(name) => fleet.policy(name).is_some(),
        }
    }
}

/// Checks that the rows on disk cover all purged log entries.
pub(super) fn check_purge(trace: &Trace, node: NodeId, purged: u64, durable: u64) {
    if purged > durable {
        trace.violation(
            "acked_survives",
            format_args!("n{node} purged its log up to {purged}, its rows are durable up to {durable}"),
        );
    }
}

/// The state of the check.
#[derive(Debug, Default)]
pub(super) struct Check {
    acked: Vec<Acked>,
    /// The last entry that the rows on each disk cover. It never decreases.
    rows: BTreeMap<NodeId, u64>,
}

impl Check {
    /// Checks an entry that is being acknowledged to an operator.
    pub(super) fn check_durable(&mut self, trace: &Trace, handles: &[NodeHandle], index: u64) {
        let durable_copies = handles.iter().filter(|handle| self.has_entry_on_disk(handle, index)).count();
        if durable_copies * 2 <= handles.len() {
            trace.violation(
                "acked_survives",
                format_args!("entry {index} is acknowledged but only on {durable_copies} disks of {}", handles.len()),
            );
        }
    }

    fn has_entry_on_disk(&mut self, handle: &NodeHandle, index: u64) -> bool {
        let rows = handle.with(|process| process.rows.clone());
        let rows = rows.map_or(0, |rows| rows.durable_index());
        let durable = self.rows.entry(handle.node).or_default();
        *durable = rows.max(*durable);
        *durable >= index || durable_index(handle.disk()).is_none_or(|last| last >= index)
    }

    pub(super) fn record_acked(&mut self, data: Acked) {
        self.acked.push(data);
    }

    pub(super) fn check_at_end(&self, trace: &Trace, views: &[(NodeId, Arc<View>)]) {
        // nodes that are behind lack later data, which `liveness` reports
        let newest = views.iter().map(|(_, view)| view.applied_index).max();
        let up_to_date = views.iter().filter(|(_, view)| Some(view.applied_index) == newest);
        for (node, view) in up_to_date {
            for acked in &self.acked {
                if !acked.is_in(&view.fleet) {
                    trace.violation("acked_survives", format_args!("n{node} has no {acked:?}"));
                }
            }
        }
    }
}

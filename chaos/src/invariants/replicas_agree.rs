//! The invariant `replicas_agree`: all nodes have the same fleet (replicated state) at the same applied index.
//!
//! The check compares the changes of each entry instead of whole fleets. A violation therefore names the first entry
//! whose changes differ, and the cost of a comparison depends only on the size of the change. The digest contains the
//! log ID, so different entries at one index are detected even if their changes are equal, for example when a lost
//! entry is replaced after a crash. At the end, whole fleets are compared, because a node that installs a snapshot
//! skips entries. `liveness` checks that all nodes reach the same index.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_ids::NodeId;
use ampora_raft::{EntryChanges, View};
use ampora_storage::codec::{self, EnvelopeKind};

use crate::trace::Trace;

/// The digest of the changes at each index, and the first node that applied it.
#[derive(Debug, Default)]
pub(super) struct Check {
    digests: BTreeMap<u64, (NodeId, u64)>,
}

impl Check {
    pub(super) fn on_applied(&mut self, trace: &Trace, node: NodeId, change: &EntryChanges) -> u64 {
        let digest = digest(change);
        let index = change.state.index();
        let (first_node, first_digest) = *self.digests.entry(index).or_insert((node, digest));
        if first_digest != digest {
            trace.violation(
                "replicas_agree",
                format_args!("entry {index} is {first_digest:016x} on n{first_node} and {digest:016x} on n{node}"),
            );
        }
        digest
    }
}

pub(super) fn check_at_end(trace: &Trace, views: &[(NodeId, Arc<View>)]) {
    for pair in views.windows(2) {
        let [(a, left), (b, right)] = pair else {
            continue;
        };
        if left.applied_index == right.applied_index && left.fleet != right.fleet {
            trace.violation(
                "replicas_agree",
                format_args!("the fleets of n{a} and n{b} at {} differ", left.applied_index),
            );
        }
    }
}

fn digest(change: &EntryChanges) -> u64 {
    // FNV-1a
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut feed = |bytes: &[u8]| {
        for byte in bytes {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    };
    feed(format!("{:?}", change.state.last()).as_bytes());
    let mut dirty: Vec<_> = change.dirty.iter().collect();
    dirty.sort();
    for key in dirty {
        feed(&key.to_bytes());
        if let Some(row) = change.fleet.row(key) {
            feed(&codec::encode(EnvelopeKind::Row, &row).unwrap_or_default());
        }
    }
    for (key, row) in &change.puts {
        feed(&key.to_bytes());
        if let Some(row) = row {
            feed(&codec::encode(EnvelopeKind::Row, row).unwrap_or_default());
        }
    }
    hash
}

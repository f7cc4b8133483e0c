//! The queue of claims, releases, enrollments and renames, in which quota keys take turns.
//!
//! The operations of one agent keep their order, even if the agent changes its token or address in between.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use ampora_base::net::limits::{FairQueue, QuotaKey, Turn};
use ampora_ids::InstanceUid;

use super::op::QueuedOp;

/// The session operations that wait for a batch.
#[derive(Debug, Default)]
pub(super) struct SessionOps {
    /// The operations of each quota key by their position.
    queue: FairQueue<i64, QueuedOp>,
    /// The number of operations that were ever added. Positions are derived from it.
    added_count: i64,
    /// For each agent with queued operations, the quota key under which they are all queued, and their number.
    agents: BTreeMap<InstanceUid, (QuotaKey, usize)>,
}

impl SessionOps {
    /// Adds an operation behind those of its quota key.
    pub(super) fn push_back(&mut self, queued: QueuedOp) {
        self.added_count += 1;
        self.insert(self.added_count, queued);
    }

    /// Adds an operation in front of those of its quota key.
    pub(super) fn push_front(&mut self, queued: QueuedOp) {
        self.added_count += 1;
        self.insert(-self.added_count, queued);
    }

    fn insert(&mut self, position: i64, queued: QueuedOp) {
        let earlier = queued.agents().find_map(|uid| self.agents.get(&uid));
        let quota_key = earlier.map_or(&queued.quota_key, |(quota_key, _)| quota_key).clone();
        for uid in queued.agents() {
            self.agents.entry(uid).or_insert_with(|| (quota_key.clone(), 0)).1 += 1;
        }
        self.queue.insert(quota_key, position, queued);
    }

    /// Takes the first operation of the quota key whose turn it is.
    pub(super) fn pop(&mut self) -> Option<QueuedOp> {
        let Turn { quota_key, key: position, .. } = self.queue.next_turn()?;
        self.queue.remove(&quota_key, &position).inspect(|queued| uncount(&mut self.agents, queued))
    }

    /// Keeps only the operations that satisfy `keep`.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&QueuedOp) -> bool) {
        self.queue.retain(|queued| {
            let is_kept = keep(queued);
            if !is_kept {
                uncount(&mut self.agents, queued);
            }
            is_kept
        });
    }

    /// Whether an operation of this agent is queued.
    pub(super) fn has_agent(&self, uid: InstanceUid) -> bool {
        self.agents.contains_key(&uid)
    }

    pub(super) fn len_of(&self, quota_key: &QuotaKey) -> usize {
        self.queue.len_of(quota_key)
    }

    pub(super) fn len_of_party(&self, quota_key: &QuotaKey) -> usize {
        self.queue.len_of_party(quota_key)
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

fn uncount(agents: &mut BTreeMap<InstanceUid, (QuotaKey, usize)>, queued: &QueuedOp) {
    for uid in queued.agents() {
        if let Entry::Occupied(mut entry) = agents.entry(uid) {
            entry.get_mut().1 -= 1;
            if entry.get().1 == 0 {
                entry.remove();
            }
        }
    }
}

//! The times at which pending reports are due. Due reports are taken from their quota keys in round-robin order.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use ampora_base::net::limits::{FairQueue, QuotaKey, Turn};
use ampora_ids::InstanceUid;
use ampora_time::BootTime;

/// The agents whose reports may be proposed, now or later.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    entries: BTreeMap<(BootTime, InstanceUid), QuotaKey>,
    /// The entries that are due at `ready_at`.
    ready: FairQueue<(BootTime, InstanceUid), ()>,
    ready_at: BootTime,
}

impl Schedule {
    /// Adds an agent that has no entry.
    pub(super) fn insert(&mut self, due_at: BootTime, uid: InstanceUid, quota_key: QuotaKey) {
        if due_at <= self.ready_at {
            self.ready.insert(quota_key.clone(), (due_at, uid), ());
        }
        self.entries.insert((due_at, uid), quota_key);
    }

    pub(super) fn remove(&mut self, due_at: BootTime, uid: InstanceUid) {
        if let Some(quota_key) = self.entries.remove(&(due_at, uid)) {
            self.ready.remove(&quota_key, &(due_at, uid));
        }
    }

    /// Picks, in round-robin order, the next quota key with a report that is due at `now`. Returns that key, and its
    /// agent that has waited longest.
    pub(super) fn next_turn(&mut self, now: BootTime) -> Option<(QuotaKey, InstanceUid)> {
        self.count_due(now);
        let Turn { quota_key, key: (due_at, uid), .. } = self.ready.next_turn()?;
        (due_at <= now).then_some((quota_key, uid))
    }

    /// Adds the reports that have become due by `now` to `ready`, and returns the size of `ready`.
    pub(super) fn count_due(&mut self, now: BootTime) -> usize {
        if now > self.ready_at {
            let newly_due = (Excluded((self.ready_at, InstanceUid::max())), Included((now, InstanceUid::max())));
            for (entry, quota_key) in self.entries.range(newly_due) {
                self.ready.insert(quota_key.clone(), *entry, ());
            }
            self.ready_at = now;
        }
        self.ready.len()
    }

    /// Returns the earliest due time.
    pub(super) fn next_due(&self) -> Option<BootTime> {
        self.entries.first_key_value().map(|((due_at, _), _)| *due_at)
    }
}

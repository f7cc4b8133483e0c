//! The times at which pending reports are due, and the turns that their consumers take once they are.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use ampora_base::net::limits::{Consumer, FairQueue};
use ampora_raft::ids::InstanceUid;
use ampora_time::BootTime;

/// The agents whose reports may be proposed, now or later.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    entries: BTreeMap<(BootTime, InstanceUid), Consumer>,
    /// The entries that are due at `ready_at`.
    ready: FairQueue<(BootTime, InstanceUid), ()>,
    ready_at: BootTime,
}

impl Schedule {
    /// Adds an agent that has no entry.
    pub(super) fn insert(&mut self, due_at: BootTime, uid: InstanceUid, consumer: Consumer) {
        if due_at <= self.ready_at {
            self.ready.insert(consumer.clone(), (due_at, uid), ());
        }
        self.entries.insert((due_at, uid), consumer);
    }

    pub(super) fn remove(&mut self, due_at: BootTime, uid: InstanceUid) {
        if let Some(consumer) = self.entries.remove(&(due_at, uid)) {
            self.ready.remove(&consumer, (due_at, uid));
        }
    }

    /// Passes the turn to the next consumer with a report that is due at `now`. Returns it, and its agent that has
    /// waited longest.
    pub(super) fn next_turn(&mut self, now: BootTime) -> Option<(Consumer, InstanceUid)> {
        if now > self.ready_at {
            let newly_due = (Excluded((self.ready_at, InstanceUid::max())), Included((now, InstanceUid::max())));
            for (entry, consumer) in self.entries.range(newly_due) {
                self.ready.insert(consumer.clone(), *entry, ());
            }
            self.ready_at = now;
        }
        let (consumer, (due_at, uid), ()) = self.ready.next_turn()?;
        (due_at <= now).then_some((consumer, uid))
    }

    /// Returns the earliest due time.
    pub(super) fn next_due(&self) -> Option<BootTime> {
        self.entries.first_key_value().map(|((due_at, _), _)| *due_at)
    }
}

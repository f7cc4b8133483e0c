//! Chooses the row to evict when a table is full. These tables hold rows that are kept for removed agents.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_ids::quota::{QuotaKey, largest_holder};

use super::{Index, Lookup, keys_in};

/// The position of a row in the order of eviction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EvictionKey {
    /// The token or rule of the agent.
    pub(super) account: Arc<str>,
    /// The lowest rank of an account is evicted first.
    pub(super) rank: u64,
    pub(super) agent: InstanceUid,
}

/// The rows that may be evicted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EvictionIndex {
    order: Index<EvictionKey>,
    /// The number of rows of each account. Accounts without any are omitted.
    counts: Lookup<Arc<str>, u32>,
}

impl EvictionIndex {
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    pub(super) fn insert(&mut self, row: EvictionKey) {
        add_to(&mut self.counts, &row.account, 1);
        self.order.insert_cow(row);
    }

    pub(super) fn remove(&mut self, row: &EvictionKey) {
        if self.order.remove_cow(row) {
            add_to(&mut self.counts, &row.account, -1);
        }
    }

    /// Returns the lowest-ranked row of the team and account that have the most rows. A flood of agents from one
    /// account thus evicts only that account's rows.
    pub(super) fn next_to_evict(&self, team_of: impl Fn(InstanceUid) -> Option<Arc<str>>) -> Option<InstanceUid> {
        largest_holder((&self.counts).into_iter().filter_map(|(account, count)| {
            let from = EvictionKey { account: Arc::clone(account), rank: 0, agent: InstanceUid::nil() };
            let first = keys_in(&self.order, from..).next()?.agent;
            Some((QuotaKey::account(Arc::clone(account)).in_team(team_of(first)), *count, first))
        }))
    }
}

/// Changes a count, and omits it if it is zero.
pub(super) fn add_to(counts: &mut Lookup<Arc<str>, u32>, key: &Arc<str>, change: i32) {
    match counts.get(key).map_or(0, |count| *count).saturating_add_signed(change) {
        0 => drop(counts.remove_cow(key)),
        count => drop(counts.insert_cow(Arc::clone(key), count)),
    }
}

//! A queue in which tokens or addresses take turns, so that the backlog of one does not delay the others.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::shares::QuotaKey;

/// Holds the waiting items of each quota key sorted by the item's own key. The caller limits the number of items.
#[derive(Debug)]
pub struct FairQueue<K, V> {
    /// Quota keys without items have no entry.
    queues: BTreeMap<QuotaKey, BTreeMap<K, V>>,
    /// The quota key that had the last turn.
    last: Option<QuotaKey>,
    len: usize,
}

impl<K, V> Default for FairQueue<K, V> {
    fn default() -> Self {
        Self { queues: BTreeMap::new(), last: None, len: 0 }
    }
}

impl<K: Ord + Copy, V> FairQueue<K, V> {
    /// Adds an item, or replaces the quota key's item with this key.
    pub fn insert(&mut self, quota_key: QuotaKey, key: K, value: V) {
        let replaced = self.queues.entry(quota_key).or_default().insert(key, value);
        self.len += usize::from(replaced.is_none());
    }

    /// Removes an item.
    pub fn remove(&mut self, quota_key: &QuotaKey, key: K) -> Option<V> {
        let queue = self.queues.get_mut(quota_key)?;
        let value = queue.remove(&key)?;
        if queue.is_empty() {
            self.queues.remove(quota_key);
        }
        self.len -= 1;
        Some(value)
    }

    /// Keeps only the items that satisfy `keep`.
    pub fn retain(&mut self, mut keep: impl FnMut(&V) -> bool) {
        self.queues.retain(|_, queue| {
            queue.retain(|_, value| keep(value));
            !queue.is_empty()
        });
        self.len = self.queues.values().map(BTreeMap::len).sum();
    }

    /// Passes the turn to the next quota key, and returns it with its first item. The item stays in the queue.
    pub fn next_turn(&mut self) -> Option<(QuotaKey, K, &V)> {
        let following = self.last.as_ref().and_then(|last| self.queues.range((Excluded(last), Unbounded)).next());
        let (quota_key, queue) = following.or_else(|| self.queues.first_key_value())?;
        self.last = Some(quota_key.clone());
        queue.first_key_value().map(|(key, value)| (quota_key.clone(), *key, value))
    }

    /// Returns the smallest item key that is queued under `quota_key`.
    pub fn first_of(&self, quota_key: &QuotaKey) -> Option<K> {
        self.queues.get(quota_key)?.keys().next().copied()
    }

    /// Returns the number of the quota key's items.
    pub fn len_of(&self, quota_key: &QuotaKey) -> usize {
        self.queues.get(quota_key).map_or(0, BTreeMap::len)
    }

    /// Returns the number of quota keys that have items.
    pub fn quota_key_count(&self) -> usize {
        self.queues.len()
    }

    /// Returns the number of all items.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether no quota key has an item.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_keys_take_turns_and_each_keeps_its_order() {
        let mut queue = FairQueue::default();
        for (token, key) in [("a", 3), ("a", 1), ("a", 2), ("a", 2), ("a", 4), ("b", 5), ("b", 6), ("c", 7)] {
            queue.insert(QuotaKey::Token(token.into()), key, key);
        }
        queue.retain(|value| *value != 7);
        assert_eq!((queue.len(), queue.quota_key_count()), (6, 2));
        let taken = Vec::from_iter(std::iter::from_fn(|| {
            let (quota_key, key, _) = queue.next_turn()?;
            queue.remove(&quota_key, key)
        }));
        assert_eq!(taken, [1, 5, 2, 6, 3, 4]);
        assert!(queue.is_empty() && queue.quota_key_count() == 0);
    }
}

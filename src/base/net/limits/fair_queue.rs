//! A queue in which tokens or addresses take turns, so that the backlog of one does not delay the others.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::shares::Consumer;

/// Holds the waiting items of each consumer in the order of their keys. The caller limits the number of items.
#[derive(Debug)]
pub struct FairQueue<K, V> {
    /// Consumers without items have no entry.
    queues: BTreeMap<Consumer, BTreeMap<K, V>>,
    /// The consumer that had the last turn.
    last: Option<Consumer>,
    len: usize,
}

impl<K, V> Default for FairQueue<K, V> {
    fn default() -> Self {
        Self { queues: BTreeMap::new(), last: None, len: 0 }
    }
}

impl<K: Ord + Copy, V> FairQueue<K, V> {
    /// Adds an item, or replaces the consumer's item with this key.
    pub fn insert(&mut self, consumer: Consumer, key: K, value: V) {
        let replaced = self.queues.entry(consumer).or_default().insert(key, value);
        self.len += usize::from(replaced.is_none());
    }

    /// Removes an item.
    pub fn remove(&mut self, consumer: &Consumer, key: K) -> Option<V> {
        let queue = self.queues.get_mut(consumer)?;
        let value = queue.remove(&key)?;
        if queue.is_empty() {
            self.queues.remove(consumer);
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

    /// Passes the turn to the next consumer, and returns it with its first item. The item stays in the queue.
    pub fn next_turn(&mut self) -> Option<(Consumer, K, &V)> {
        let following = self.last.as_ref().and_then(|last| self.queues.range((Excluded(last), Unbounded)).next());
        let (consumer, queue) = following.or_else(|| self.queues.first_key_value())?;
        self.last = Some(consumer.clone());
        queue.first_key_value().map(|(key, value)| (consumer.clone(), *key, value))
    }

    /// Returns the key of the consumer's first item.
    pub fn first_of(&self, consumer: &Consumer) -> Option<K> {
        self.queues.get(consumer)?.keys().next().copied()
    }

    /// Returns the number of the consumer's items.
    pub fn len_of(&self, consumer: &Consumer) -> usize {
        self.queues.get(consumer).map_or(0, BTreeMap::len)
    }

    /// Returns the number of consumers that have items.
    pub fn consumer_count(&self) -> usize {
        self.queues.len()
    }

    /// Returns the number of all items.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether no consumer has an item.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumers_take_turns_and_each_keeps_its_order() {
        let mut queue = FairQueue::default();
        for (token, key) in [("a", 3), ("a", 1), ("a", 2), ("a", 2), ("a", 4), ("b", 5), ("b", 6), ("c", 7)] {
            queue.insert(Consumer::Token(token.into()), key, key);
        }
        queue.retain(|value| *value != 7);
        assert_eq!((queue.len(), queue.consumer_count()), (6, 2));
        let taken = Vec::from_iter(std::iter::from_fn(|| {
            let (consumer, key, _) = queue.next_turn()?;
            queue.remove(&consumer, key)
        }));
        assert_eq!(taken, [1, 5, 2, 6, 3, 4]);
        assert!(queue.is_empty() && queue.consumer_count() == 0);
    }
}

//! Keeps the newest entries of the Raft log in memory.
//!
//! Raft reads each entry back at once: every node to apply it, and the leader again for each follower. Without this cache,
//! each of those reads would search the store, and decompress and decode the entry.

use std::collections::VecDeque;
use std::ops::Range;

/// The maximum number of entries. A follower that is further behind gets its entries from the store.
const ENTRIES_MAX: usize = 64;

/// The maximum size of the entries as they are stored. Decoded, they take several times as much.
pub(crate) const STORED_BYTES_MAX: usize = 512 * 1024;

/// Consecutive entries that have been written to the store.
#[derive(Debug)]
pub(crate) struct LogTail<E> {
    /// The index of the first entry.
    first: u64,
    /// Each entry, with its stored size.
    entries: VecDeque<(E, usize)>,
    bytes: usize,
}

impl<E> Default for LogTail<E> {
    fn default() -> Self {
        Self { first: 0, entries: VecDeque::new(), bytes: 0 }
    }
}

impl<E: Clone> LogTail<E> {
    /// Adds an entry. Unless it follows the last one, it replaces all others.
    pub(crate) fn push(&mut self, index: u64, entry: E, stored_bytes: usize) {
        if index != self.first + self.entries.len() as u64 {
            *self = Self { first: index, ..Self::default() };
        }
        self.entries.push_back((entry, stored_bytes));
        self.bytes += stored_bytes;
        while self.entries.len() > ENTRIES_MAX || self.bytes > STORED_BYTES_MAX {
            self.remove_before(self.first + 1);
        }
    }

    pub(crate) fn remove_before(&mut self, index: u64) {
        while self.first < index
            && let Some((_, bytes)) = self.entries.pop_front()
        {
            self.first += 1;
            self.bytes -= bytes;
        }
    }

    /// Returns the entries with these indexes, if all of them are here.
    pub(crate) fn get(&self, indexes: Range<u64>) -> Option<Vec<E>> {
        let position = |index: u64| usize::try_from(index.checked_sub(self.first)?).ok();
        indexes.map(|index| Some(self.entries.get(position(index)?)?.0.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_gets_all_of_its_entries_or_none() {
        let mut tail = LogTail::default();
        (1..=100).for_each(|index| tail.push(index, index, 1));
        assert_eq!(tail.get(99..101), Some(vec![99, 100]));
        assert_eq!([36..38, 100..102, 100..u64::MAX].map(|indexes| tail.get(indexes)), [None, None, None]);
        tail.remove_before(100);
        assert_eq!([99..100, 100..101].map(|indexes| tail.get(indexes)), [None, Some(vec![100])]);
    }

    #[test]
    fn a_gap_or_a_large_entry_displaces_the_others() {
        let mut tail = LogTail::default();
        tail.push(1, "before the snapshot", 1);
        tail.push(9, "after it", 1);
        assert_eq!([1..2, 2..3, 9..10].map(|indexes| tail.get(indexes)), [None, None, Some(vec!["after it"])]);
        tail.push(10, "large", STORED_BYTES_MAX + 1);
        assert!(tail.entries.is_empty() && tail.bytes == 0);
    }
}

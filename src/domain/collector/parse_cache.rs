//! Remembers the results of parsing the last few texts.
//!
//! Each analysis in this crate takes files, and parses them itself. One change runs several analyses on each combination
//! of parts, and each part is in many combinations.

use std::cell::RefCell;
use std::num::NonZeroUsize;

use lru::LruCache;

/// The maximum number of texts. It leaves room for the most parts that a group can have.
const TEXTS_MAX: NonZeroUsize = NonZeroUsize::new(64).expect("the number is not zero");

/// The maximum size of all texts. Their trees take about fifteen times as much.
const BYTES_MAX: usize = 96 * 1024;

/// The cache of one thread.
pub(crate) struct ParseCache<T>(RefCell<LruCache<Box<[u8]>, T>>);

impl<T: Clone> ParseCache<T> {
    pub(crate) fn new() -> Self {
        Self(RefCell::new(LruCache::new(TEXTS_MAX)))
    }

    pub(crate) fn get(&self, text: &[u8]) -> Option<T> {
        self.0.borrow_mut().get(text).cloned()
    }

    /// Stores a result, unless its text would displace most others.
    pub(crate) fn insert(&self, text: &[u8], parsed: &T) {
        if text.len() > BYTES_MAX / 3 {
            return;
        }
        let mut entries = self.0.borrow_mut();
        entries.put(text.into(), parsed.clone());
        while entries.iter().map(|(text, _)| text.len()).sum::<usize>() > BYTES_MAX {
            entries.pop_lru();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_texts_in_use_stay_within_the_limit() {
        let cache = ParseCache::new();
        let merged = |number: u8| vec![number; BYTES_MAX / 3];
        cache.insert(b"part", &0);
        for number in 1..=3 {
            cache.insert(&merged(number), &number);
            assert_eq!(cache.get(b"part"), Some(0));
        }
        cache.insert(&vec![0; BYTES_MAX], &4);
        assert_eq!([1, 2, 3].map(|number| cache.get(&merged(number))), [None, Some(2), Some(3)]);
    }

    #[test]
    fn a_cached_tree_has_the_positions_of_the_file_that_is_read() {
        for file in [3, 7] {
            let root = crate::tree::read("a: [b]", file).unwrap();
            let (key, list) = &root.entries()[0];
            assert_eq!([&root, key, list, &list.items()[0]].map(|node| node.location.file), [file; 4]);
        }
    }
}

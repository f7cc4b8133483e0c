//! Iterates over a range of a persistent map or set.
//!
//! The `range` methods of `immutable-chunkmap` 2.1.5 walk through the nodes before the range, so a scan in chunks takes
//! quadratic time with them. These functions find the start in logarithmic time.

use std::iter::{from_fn, successors};
use std::ops::Bound::Unbounded;
use std::ops::RangeBounds;

use immutable_chunkmap::map::{Map, NodeRef};
use immutable_chunkmap::set::Set;

/// Iterates over the pairs whose keys lie in `range`, sorted by key.
pub(super) fn pairs_in<K: Ord + Clone, V: Clone, const N: usize>(
    map: &Map<K, V, N>,
    range: impl RangeBounds<K>,
) -> impl Iterator<Item = (&K, &V)> {
    walk(map.root(), range)
}

/// Iterates over the elements that lie in `range`, in ascending order.
pub(super) fn keys_in<K: Ord + Clone, const N: usize>(
    set: &Set<K, N>,
    range: impl RangeBounds<K>,
) -> impl Iterator<Item = &K> {
    walk(set.root(), range).map(|(key, ())| key)
}

fn walk<K: Ord + Clone, V: Clone, const N: usize>(
    root: Option<NodeRef<'_, K, V, N>>,
    range: impl RangeBounds<K>,
) -> impl Iterator<Item = (&K, &V)> {
    let from_start = (range.start_bound().cloned(), Unbounded);
    // `first` is the last node that begins before the range. The stack has the later nodes on the path, the next on
    // top.
    let mut first = None;
    let mut stack = Vec::new();
    let mut next = root;
    while let Some(node) = next {
        if node.pairs().next().is_some_and(|(key, _)| !from_start.contains(key)) {
            next = node.right();
            first = Some(node);
        } else {
            next = node.left();
            stack.push(node);
        }
    }
    let later = from_fn(move || {
        let node = stack.pop()?;
        stack.extend(successors(node.right(), NodeRef::left));
        Some(node)
    });
    let pairs = first.into_iter().chain(later).flat_map(|node| node.pairs());
    pairs
        .skip_while(move |(key, _)| !from_start.contains(*key))
        .take_while(move |(key, _)| (Unbounded, range.end_bound()).contains(*key))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::cmp::Ordering;
    use std::collections::BTreeSet;
    use std::ops::Bound;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_range_has_the_elements_that_a_filter_finds(
            edits in proptest::collection::vec(any::<(u8, bool)>(), 0..600),
            range in any::<(Bound<u8>, Bound<u8>)>(),
        ) {
            let (mut set, mut model) = (Set::<u8, 4>::new(), BTreeSet::new());
            for (key, is_added) in edits {
                if is_added {
                    set.insert_cow(key);
                    model.insert(key);
                } else {
                    set.remove_cow(&key);
                    model.remove(&key);
                }
            }
            prop_assert!(keys_in(&set, range).eq(model.iter().filter(|key| range.contains(*key))));
        }
    }

    thread_local!(static COMPARISONS: Cell<usize> = const { Cell::new(0) });

    #[derive(Clone, PartialEq, Eq)]
    struct Counted(u32);

    impl Ord for Counted {
        fn cmp(&self, other: &Self) -> Ordering {
            COMPARISONS.set(COMPARISONS.get() + 1);
            self.0.cmp(&other.0)
        }
    }

    impl PartialOrd for Counted {
        fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
            Some(self.cmp(other))
        }
    }

    #[test]
    fn a_short_range_takes_few_comparisons_wherever_it_lies() {
        let set: Set<_, 4> = (0..20_000).map(Counted).collect();
        for start in [0, 10_000, 19_990] {
            COMPARISONS.set(0);
            assert_eq!(keys_in(&set, Counted(start)..Counted(start + 5)).count(), 5);
            assert!(COMPARISONS.get() < 40, "{} from {start}", COMPARISONS.get());
        }
    }
}

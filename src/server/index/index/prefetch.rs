//! Makes a scan wait for memory less often.
//!
//! The entries of a large index are scattered over far more memory than the caches hold. A query does so much for each
//! entry that the processor waits for them one after the other. In a short loop, it waits for many at once.

use std::hint::black_box;

/// The number of items that are fetched together.
const BATCH_ITEMS: usize = 64;

/// Returns the same items, but first calls `touch` for a batch of them. It should only read the memory that the caller
/// will need, and return a number that depends on it.
pub(crate) fn prefetched<T>(items: impl Iterator<Item = T>, touch: impl Fn(&T) -> usize) -> impl Iterator<Item = T> {
    let mut items = items.fuse();
    let batches = std::iter::repeat_with(move || {
        let mut batch = Vec::with_capacity(BATCH_ITEMS);
        batch.extend(items.by_ref().take(BATCH_ITEMS));
        black_box(batch.iter().fold(0, |sum, item| sum ^ touch(item)));
        batch
    });
    batches.take_while(|batch| !batch.is_empty()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_items_keep_their_order() {
        for count in [0, 1, BATCH_ITEMS, 2 * BATCH_ITEMS + 1] {
            assert!(prefetched(0..count, |item| *item).eq(0..count));
        }
    }
}

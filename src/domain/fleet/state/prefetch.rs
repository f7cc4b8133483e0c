//! Loads records into the CPU caches before a scan reads them.
//!
//! The records of a large fleet are scattered over far more memory than the caches hold. A scan does so much work per
//! record that its cache misses occur one after the other. In a short loop over a batch, they overlap.

use std::hint::black_box;

use crate::records::AgentRecord;

/// The number of items that are fetched together.
const BATCH_ITEMS: usize = 64;

/// Yields the same items, but calls `touch` for a whole batch before yielding that batch. `touch` should only read the
/// memory that the caller will need, and return a number that depends on that memory.
pub fn prefetched<T>(items: impl Iterator<Item = T>, touch: impl Fn(&T) -> usize) -> impl Iterator<Item = T> {
    let mut items = items.fuse();
    let batches = std::iter::repeat_with(move || {
        let mut batch = Vec::with_capacity(BATCH_ITEMS);
        batch.extend(items.by_ref().take(BATCH_ITEMS));
        black_box(batch.iter().fold(0, |sum, item| sum ^ touch(item)));
        batch
    });
    batches.take_while(|batch| !batch.is_empty()).flatten()
}

impl AgentRecord {
    /// Reads the parts of the record that most decisions need, for [`prefetched`]. The result has no meaning.
    #[inline]
    pub fn touch(&self) -> usize {
        usize::from(self.is_described())
            + usize::from(self.uid.as_bytes()[0])
            + usize::from(self.health.is_some())
            + usize::from(self.session.is_some())
            + usize::from(self.effective.is_some())
            + usize::from(self.rollout_history.is_unverified)
    }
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

//! An inverted index: the sorted set of all pairs of a search term and an agent that matches it (*postings*).
//!
//! The fleet is cloned after every log entry, so the first change to a block copies it. New agents are spread over the
//! whole index, and inserting each posting in its place would copy one block per posting. New postings are therefore
//! collected in a small set, from which they move to the large set many at a time.

use std::sync::Arc;

use ampora_ids::InstanceUid;

/// The hash of a search term. Different terms may have the same hash.
pub(in crate::state) type TermHash = u32;

/// The maximum number of postings in a block. A block that grows beyond this is split into halves.
const BLOCK_MAX: usize = if cfg!(test) { 8 } else { 256 };

/// The number of postings by which the capacity of a block grows. Doubling would leave a third of the memory unused.
const BLOCK_GROWTH: usize = 16;

/// The maximum number of blocks of recent postings.
const RECENT_BLOCKS_MAX: usize = if cfg!(test) { 4 } else { 128 };

/// The postings of all search terms. Cloning takes constant time.
#[derive(Clone, Debug, Default)]
pub(in crate::state) struct Postings {
    recent: PostingSet,
    /// No posting is in both sets.
    settled: PostingSet,
}

/// A term and an agent, sorted in that order. The uid is split into words, so that a posting needs no padding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Posting {
    term: TermHash,
    uid: [u32; 4],
}

impl Posting {
    fn new(term: TermHash, uid: InstanceUid) -> Self {
        let (words, _) = uid.as_bytes().as_chunks();
        let uid = std::array::from_fn(|at| words.get(at).copied().map_or(0, u32::from_be_bytes));
        Self { term, uid }
    }

    fn uid(self) -> InstanceUid {
        let words = self.uid.into_iter();
        InstanceUid::from_u128(words.fold(0, |sum, word| sum << 32 | u128::from(word)))
    }
}

impl Postings {
    /// Builds the index of agents, which must be sorted by uid, from the distinct terms of each. This is several times
    /// faster than inserting the postings one by one.
    pub(in crate::state) fn of<T: IntoIterator<Item = TermHash>>(
        agents: impl Iterator<Item = (InstanceUid, T)>,
    ) -> Self {
        // A term and the position of an agent sort like their posting, and take less than half of its space.
        let (mut uids, mut pairs) = (Vec::new(), Vec::<(TermHash, u32)>::new());
        for (position, (uid, terms)) in (0..).zip(agents) {
            uids.push(uid);
            pairs.extend(terms.into_iter().map(|term| (term, position)));
        }
        pairs.sort_unstable_by_key(|(term, position)| u64::from(*term) << 32 | u64::from(*position));
        let blocks = pairs.chunks(BLOCK_MAX).map(|pairs| {
            let mut block = Vec::with_capacity(pairs.len());
            block.extend(pairs.iter().filter_map(|(term, at)| Some(Posting::new(*term, *uids.get(*at as usize)?))));
            Arc::new(block)
        });
        Self { recent: PostingSet::default(), settled: PostingSet { blocks: Arc::new(blocks.collect()) } }
    }

    /// Adds a posting, which must not be in the index yet.
    pub(in crate::state) fn insert(&mut self, term: TermHash, uid: InstanceUid) {
        let block_index = self.recent.insert(Posting::new(term, uid));
        if self.recent.blocks.len() > RECENT_BLOCKS_MAX {
            // The postings of one block are neighbors, so they change only a small part of the large set.
            let block = Arc::make_mut(&mut self.recent.blocks).remove(block_index);
            for posting in block.iter() {
                self.settled.insert(*posting);
            }
        }
    }

    pub(in crate::state) fn remove(&mut self, term: TermHash, uid: InstanceUid) {
        self.recent.remove(Posting::new(term, uid));
        self.settled.remove(Posting::new(term, uid));
    }

    /// Returns the first agent that matches `term` and whose uid is equal to or greater than `from`.
    pub(in crate::state) fn seek(&self, term: TermHash, from: InstanceUid) -> Option<InstanceUid> {
        let from = Posting::new(term, from);
        let candidates = [self.recent.seek(from), self.settled.seek(from)];
        let first = candidates.into_iter().flatten().min()?;
        (first.term == term).then(|| first.uid())
    }

    fn to_sorted_vec(&self) -> Vec<Posting> {
        let blocks = self.recent.blocks.iter().chain(&*self.settled.blocks);
        let mut postings: Vec<Posting> = blocks.flat_map(|block| block.iter().copied()).collect();
        postings.sort();
        postings
    }
}

/// Indices are equal if they contain the same postings, however these are divided into sets and blocks.
impl PartialEq for Postings {
    fn eq(&self, other: &Self) -> bool {
        self.to_sorted_vec() == other.to_sorted_vec()
    }
}

impl Eq for Postings {}

/// A copy-on-write set of postings.
#[derive(Clone, Debug, Default)]
struct PostingSet {
    /// Sorted blocks of sorted postings. No block is empty.
    blocks: Arc<Vec<Arc<Vec<Posting>>>>,
}

impl PostingSet {
    /// Returns the index of the block that contains `posting` or the next one; the number of blocks if there is none.
    fn block_index(&self, posting: Posting) -> usize {
        let is_before = |block: &Arc<Vec<Posting>>| block.last().is_some_and(|last| *last < posting);
        self.blocks.partition_point(is_before)
    }

    /// Returns the first posting that is equal to or greater than `from`.
    fn seek(&self, from: Posting) -> Option<Posting> {
        let block = self.blocks.get(self.block_index(from))?;
        let position = block.partition_point(|posting| *posting < from);
        block.get(position).copied()
    }

    /// Adds a posting. Returns the index of the block that it was added to, or of that block's first half.
    fn insert(&mut self, posting: Posting) -> usize {
        let last_index = self.blocks.len().saturating_sub(1);
        let block_index = self.block_index(posting).min(last_index);
        let blocks = Arc::make_mut(&mut self.blocks);
        let Some(block) = blocks.get_mut(block_index) else {
            blocks.push(Arc::new(vec![posting]));
            return 0;
        };
        let Err(position) = block.binary_search(&posting) else {
            return block_index;
        };
        if Arc::strong_count(block) > 1 || block.len() == block.capacity() {
            let mut copy = Vec::with_capacity((block.len() + 1).next_multiple_of(BLOCK_GROWTH));
            copy.extend_from_slice(block);
            *block = Arc::new(copy);
        }
        let block = Arc::make_mut(block);
        block.insert(position, posting);
        if block.len() > BLOCK_MAX {
            let upper_half = block.split_off(BLOCK_MAX / 2);
            *block = block.to_vec();
            blocks.insert(block_index + 1, Arc::new(upper_half));
        }
        block_index
    }

    fn remove(&mut self, posting: Posting) {
        let block_index = self.block_index(posting);
        let block = self.blocks.get(block_index);
        let Some(position) = block.and_then(|block| block.binary_search(&posting).ok()) else {
            return;
        };
        let blocks = Arc::make_mut(&mut self.blocks);
        match blocks.get_mut(block_index) {
            Some(block) if block.len() > 1 => drop(Arc::make_mut(block).remove(position)),
            Some(_) => drop(blocks.remove(block_index)),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    type Model = BTreeSet<(TermHash, InstanceUid)>;

    /// Spreads the bits of a number over all words of a uid.
    fn uid(n: u8) -> InstanceUid {
        let bits = |shift: u8| u128::from(n >> shift & 3);
        InstanceUid::from_u128(bits(6) << 126 | bits(4) << 64 | bits(2) << 32 | bits(0))
    }

    fn assert_matches(postings: &Postings, model: &Model) {
        for (term, from) in (0..4).flat_map(|term| (0..=u8::MAX).map(move |n| (term, uid(n)))) {
            let next = model.range((term, from)..).next();
            let expected = next.filter(|next| next.0 == term).map(|next| next.1);
            assert_eq!(postings.seek(term, from), expected);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn the_index_and_its_clones_behave_like_sets(
            steps in prop::collection::vec((0..3_u32, any::<u8>()), 0..1_500),
        ) {
            let (mut postings, mut model) = (Postings::default(), Model::new());
            let mut copies = Vec::new();
            for (step_index, (term, n)) in steps.into_iter().enumerate() {
                if model.insert((term, uid(n))) {
                    postings.insert(term, uid(n));
                } else {
                    model.remove(&(term, uid(n)));
                    postings.remove(term, uid(n));
                }
                prop_assert!(postings.recent.blocks.len() <= RECENT_BLOCKS_MAX);
                if step_index % 500 == 250 {
                    copies.push((postings.clone(), model.clone()));
                }
            }
            let terms_of = |uid| Vec::from_iter((0..3).filter(|term| model.contains(&(*term, uid))));
            let rebuilt = Postings::of((0..=u8::MAX).map(uid).map(|uid| (uid, terms_of(uid))));
            assert_matches(&rebuilt, &model);
            prop_assert_eq!(&postings, &rebuilt);
            assert_matches(&postings, &model);
            for (postings, model) in &copies {
                assert_matches(postings, model);
            }
        }
    }
}

//! An inverted index that maps the hash of a search term to the sorted list of matching agents (a posting list).
//!
//! A search must be able to jump quickly to any position in a list. The immutable set type that the other indices use
//! cannot do that, because its range queries visit all elements before the range.

use std::sync::Arc;

use immutable_chunkmap::map::Map;

use super::CHUNK;
use crate::ids::InstanceUid;

/// The hash of a search term. Different terms may have the same hash.
pub(super) type TermHash = u32;

/// The maximum number of agents in a block. A block that grows beyond this is split into halves.
const BLOCK_MAX: usize = 256;

/// The lists of all search terms. Cloning takes constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Postings {
    lists: Map<TermHash, PostingList, CHUNK>,
}

/// The agents that match one term. A host name usually matches one agent, while a type or version can match almost all
/// agents.
#[derive(Clone, Debug)]
enum PostingList {
    One(InstanceUid),
    /// Sorted blocks of sorted agents. Neither the list nor a block is empty.
    Many(Arc<Vec<Block>>),
}

type Block = Arc<Vec<InstanceUid>>;

impl Postings {
    pub(super) fn insert(&mut self, term: TermHash, uid: InstanceUid) {
        match self.lists.get_mut_cow(&term) {
            Some(list) => list.insert(uid),
            None => {
                self.lists.insert_cow(term, PostingList::One(uid));
            }
        }
    }

    pub(super) fn remove(&mut self, term: TermHash, uid: InstanceUid) {
        let Some(list) = self.lists.get_mut_cow(&term) else {
            return;
        };
        if list.remove(uid) {
            self.lists.remove_cow(&term);
        }
    }

    /// Returns the first agent in the list of `term` whose uid is equal to or greater than `from`.
    pub(super) fn seek(&self, term: TermHash, from: InstanceUid) -> Option<InstanceUid> {
        self.lists.get(&term)?.seek(from)
    }
}

/// Lists are equal if they contain the same agents. Their division into blocks does not matter.
impl PartialEq for PostingList {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for PostingList {}

impl PostingList {
    fn iter(&self) -> impl Iterator<Item = &InstanceUid> {
        let (one, many) = match self {
            PostingList::One(uid) => (Some(uid), None),
            PostingList::Many(blocks) => (None, Some(blocks)),
        };
        let many = many.into_iter().flat_map(|blocks| blocks.iter());
        one.into_iter().chain(many.flat_map(|block| block.iter()))
    }

    fn insert(&mut self, uid: InstanceUid) {
        match self {
            PostingList::One(existing) if *existing == uid => {}
            PostingList::One(existing) => {
                let pair = vec![uid.min(*existing), uid.max(*existing)];
                *self = PostingList::Many(Arc::new(vec![Arc::new(pair)]));
            }
            PostingList::Many(blocks) => insert_into_blocks(Arc::make_mut(blocks), uid),
        }
    }

    /// Removes an agent. Returns `true` if the list is empty afterwards.
    fn remove(&mut self, uid: InstanceUid) -> bool {
        match self {
            PostingList::One(existing) => *existing == uid,
            PostingList::Many(blocks) => {
                remove_from_blocks(Arc::make_mut(blocks), uid);
                blocks.is_empty()
            }
        }
    }

    fn seek(&self, from: InstanceUid) -> Option<InstanceUid> {
        match self {
            PostingList::One(uid) => Some(*uid).filter(|uid| *uid >= from),
            PostingList::Many(blocks) => {
                let block = blocks.get(block_of(blocks, from))?;
                block.get(block.partition_point(|uid| *uid < from)).copied()
            }
        }
    }
}

/// Returns the index of the block that contains `uid` or the next higher uid; `blocks.len()` if there is none.
fn block_of(blocks: &[Block], uid: InstanceUid) -> usize {
    blocks.partition_point(|block| block.last().is_some_and(|last| *last < uid))
}

fn insert_into_blocks(blocks: &mut Vec<Block>, uid: InstanceUid) {
    let block_index = block_of(blocks, uid).min(blocks.len().saturating_sub(1));
    let Some(block) = blocks.get_mut(block_index) else {
        return blocks.push(Arc::new(vec![uid]));
    };
    let Err(position) = block.binary_search(&uid) else {
        return;
    };
    let block = Arc::make_mut(block);
    block.insert(position, uid);
    if block.len() > BLOCK_MAX {
        let upper_half = block.split_off(BLOCK_MAX / 2);
        block.shrink_to_fit();
        blocks.insert(block_index + 1, Arc::new(upper_half));
    }
}

fn remove_from_blocks(blocks: &mut Vec<Block>, uid: InstanceUid) {
    let block_index = block_of(blocks, uid);
    let Some(block) = blocks.get_mut(block_index) else {
        return;
    };
    let Ok(position) = block.binary_search(&uid) else {
        return;
    };
    if block.len() == 1 {
        blocks.remove(block_index);
    } else {
        Arc::make_mut(block).remove(position);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn uid(n: u16) -> InstanceUid {
        InstanceUid::from_u128(u128::from(n))
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn lists_behave_like_sets(
            steps in prop::collection::vec((prop::bool::weighted(0.6), 0..2_000_u16), 0..3_000),
            from in 0..2_000_u16,
        ) {
            let mut postings = Postings::default();
            let mut model = BTreeSet::new();
            let mut copy = None;
            for (step_index, (is_insert, n)) in steps.into_iter().enumerate() {
                if is_insert {
                    postings.insert(7, uid(n));
                    model.insert(uid(n));
                } else {
                    postings.remove(7, uid(n));
                    model.remove(&uid(n));
                }
                if step_index == 500 {
                    copy = Some((postings.clone(), model.clone()));
                }
            }
            let agents_in = |postings: &Postings| -> Vec<InstanceUid> {
                let list = postings.lists.get(&7);
                list.map(|list| list.iter().copied().collect()).unwrap_or_default()
            };
            prop_assert_eq!(agents_in(&postings), model.iter().copied().collect::<Vec<_>>());
            let next = model.range(uid(from)..).next().copied();
            prop_assert_eq!(postings.seek(7, uid(from)), next);
            prop_assert_eq!(postings.seek(8, uid(from)), None);
            let mut rebuilt = Postings::default();
            for uid in &model {
                rebuilt.insert(7, *uid);
            }
            prop_assert_eq!(&postings, &rebuilt);
            if let Some((copy, model)) = copy {
                prop_assert_eq!(agents_in(&copy), model.into_iter().collect::<Vec<_>>());
            }
        }
    }
}

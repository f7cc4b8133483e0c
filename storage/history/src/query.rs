//! History queries and their results. The same types are used for the local spool and for Postgres.
//!
//! Nodes send these types to each other, so existing fields must not change.

use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use crate::event::{EventKind, StreamId};

/// Maximum number of items in one page.
pub const PAGE_MAX: usize = 1000;

/// Maximum total size of the bodies of one page. It keeps a page below the 8 MiB limit of a response between nodes.
pub const PAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The position of an item in a history. Items are sorted by time, newest first, then by stream and number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub at: WallTime,
    pub stream: StreamId,
    /// The number of the event in its stream.
    pub seq: u64,
}

/// A query for a page of the history of one agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    pub agent: InstanceUid,
    /// Earliest wall time, inclusive.
    pub since: Option<WallTime>,
    /// Latest wall time, exclusive.
    pub until: Option<WallTime>,
    /// The requested kinds. Empty means all kinds.
    pub kinds: Vec<EventKind>,
    /// Selects only items older than this position. To get the next page, pass [`PartialPage::next`].
    pub below: Option<Position>,
    /// Maximum number of items in the page, up to [`PAGE_MAX`].
    pub limit: u16,
}

impl Query {
    /// Returns whether `item` matches the query. The item is assumed to belong to the query's agent.
    pub fn matches(&self, item: &Item) -> bool {
        let at = item.position.at;
        self.since.is_none_or(|since| at >= since)
            && self.until.is_none_or(|until| at < until)
            && self.below.is_none_or(|below| item.position < below)
            && (self.kinds.is_empty() || self.kinds.contains(&item.kind))
    }
}

/// An event as a result of a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    pub position: Position,
    /// The node that recorded the event.
    pub node: NodeId,
    /// The fence of the session in which the event happened. Of two events of one agent, the one with the larger fence
    /// is newer.
    pub fence: Fence,
    pub kind: EventKind,
    /// The content of the event, as a JSON object.
    pub body: String,
}

/// The state of an agent at a past time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentSnapshot {
    pub agent: InstanceUid,
    /// The newest event of each kind up to that time, at least one.
    ///
    /// The events are sorted oldest first: by the cluster that recorded them, then by fence, then by position.
    pub items: Vec<Item>,
}

/// A page, or the part of a page that comes from one store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartialPage {
    /// The items, newest first by position.
    pub items: Vec<Item>,
    /// Where the next page starts ([`Query::below`]), or `None` if this is the last page.
    pub next: Option<Position>,
}

impl PartialPage {
    /// Creates a page from items that are sorted newest first.
    ///
    /// It takes at most `limit` items and [`PAGE_BYTES_MAX`] bytes, but at least one item. To find out whether
    /// another page follows, the caller passes one item more than the limit.
    #[must_use]
    pub fn new(mut items: Vec<Item>, limit: usize) -> Self {
        let mut bytes = 0_usize;
        let fitting = items.iter().take(limit).take_while(|item| {
            bytes = bytes.saturating_add(item.body.len());
            bytes <= PAGE_BYTES_MAX
        });
        let count = fitting.count().max(1);
        let has_more = items.len() > count;
        items.truncate(count);
        let last = if has_more { items.last() } else { None };
        Self { next: last.map(|item| item.position), items }
    }

    /// Merges the results of several stores for the same query.
    ///
    /// If a store has more items than it returned, the merged page ends no later than that store's part, so that the
    /// next page does not skip the remaining items.
    #[must_use]
    pub fn merge(parts: Vec<Self>, limit: usize) -> Self {
        let end = parts.iter().filter_map(|part| part.next).max();
        let items = parts.into_iter().flat_map(|part| part.items);
        let mut items: Vec<Item> = match end {
            Some(end) => items.filter(|item| item.position >= end).collect(),
            None => items.collect(),
        };
        items.sort_by_key(|item| std::cmp::Reverse(item.position));
        // an event is in two stores while it is being exported
        items.dedup_by_key(|item| item.position);
        let mut page = Self::new(items, limit);
        page.next = page.next.or(end);
        page
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn item((at_ms, stream, seq): (u64, u128, u64), bytes: usize) -> Item {
        Item {
            position: Position { at: WallTime::from_ms(at_ms), stream: StreamId(stream), seq },
            node: NodeId(1),
            fence: Fence(1),
            kind: EventKind::Health,
            body: "x".repeat(bytes),
        }
    }

    /// Returns the page that one store would return.
    fn store_page(items: &[Item], below: Option<Position>, limit: usize) -> PartialPage {
        let mut found: Vec<Item> = items.to_vec();
        found.retain(|item| below.is_none_or(|below| item.position < below));
        found.sort_by_key(|item| std::cmp::Reverse(item.position));
        found.truncate(limit + 1);
        PartialPage::new(found, limit)
    }

    #[test]
    fn a_page_is_bounded_in_bytes_but_has_at_least_one_item() {
        let large = |seq| item((seq, 1, seq), PAGE_BYTES_MAX / 2 + 1);
        let page = PartialPage::new(vec![large(3), large(2)], 10);
        assert_eq!((page.items.len(), page.next), (1, Some(large(3).position)));
        assert_eq!(PartialPage::new(Vec::new(), 10), PartialPage::default());
    }

    proptest! {
        #[test]
        fn merged_pages_equal_the_pages_of_a_single_store(
            stores in prop::collection::vec(prop::collection::btree_set((0_u64..6, 0_u64..40), 0..12), 1..4),
            limit in 1_usize..6,
        ) {
            let stores: Vec<Vec<Item>> = stores
                .into_iter()
                .zip(0_u128..)
                .map(|(items, stream)| {
                    items.into_iter().map(|(at, seq)| item((at, stream, seq), 3)).collect()
                })
                .collect();
            let mut expected: Vec<Item> = stores.concat();
            expected.sort_by_key(|item| std::cmp::Reverse(item.position));
            let mut read = Vec::new();
            let mut below = None;
            loop {
                let parts = stores.iter().map(|items| store_page(items, below, limit)).collect();
                let page = PartialPage::merge(parts, limit);
                prop_assert!(page.items.len() <= limit);
                read.extend(page.items);
                below = page.next;
                if below.is_none() {
                    break;
                }
            }
            prop_assert_eq!(read, expected);
        }
    }
}

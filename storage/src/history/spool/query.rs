//! Reads pages of one agent's history from the spool, newest first.
//!
//! The entries that match a query are adjacent in the index by agent and kind, so the cost of a page does not depend on
//! the size of the spool.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use ampora_raft::ids::NodeId;

use super::keys::{self, EventLocation};
use super::open::Spool;
use crate::history::event::EventKind;
use crate::history::query::{Item, PAGE_BYTES_MAX, PAGE_MAX, PartialPage, Position, Query};

/// Maximum number of index entries that are examined for one page. This includes entries that are skipped because
/// their events are not flushed yet or were removed.
const SCANNED_ENTRIES_MAX: usize = 8 * PAGE_MAX;

/// Index entries of a kind that are read at a time.
const INDEX_READ_ENTRIES: usize = 64;

/// Iterates over the index entries of one kind, newest first.
struct IndexCursor {
    kind: EventKind,
    from: Vec<u8>,
    to: Vec<u8>,
    /// The entries read ahead: the position of each event and the ordinal of its stream.
    buffered: VecDeque<(Position, u32)>,
}

impl IndexCursor {
    fn new(query: &Query, kind: EventKind) -> Self {
        let newest_ms = match query.until_ms {
            Some(until_ms) => until_ms.checked_sub(1),
            None => Some(u64::MAX),
        };
        let from = newest_ms.map(|at_ms| keys::agent_index_start(query.agent, kind, at_ms));
        let below = query.below.map(|below| {
            let mut key = keys::agent_index_key(query.agent, kind, below);
            key.push(0);
            key
        });
        let to = keys::agent_index_end(query.agent, kind, query.since_ms.unwrap_or(0));
        Self {
            kind,
            // with `until_ms` at zero, no event can match, so the range is empty
            from: from.map_or_else(|| to.clone(), |from| from.max(below.unwrap_or_default())),
            to,
            buffered: VecDeque::new(),
        }
    }

    /// Returns the next entry without consuming it.
    fn peek(&mut self, spool: &Spool) -> io::Result<Option<Position>> {
        if self.buffered.is_empty() && self.from < self.to {
            let page = spool.kv.range(&self.from, &self.to, INDEX_READ_ENTRIES)?;
            match page.last() {
                Some((last, _)) if page.len() == INDEX_READ_ENTRIES => {
                    self.from = [&last[..], &[0]].concat();
                }
                Some(_) | None => self.from.clone_from(&self.to),
            }
            for (key, value) in page {
                let (ordinal, _) = keys::decode_agent_value(&value)?;
                self.buffered
                    .push_back((keys::agent_index_position(&key)?, ordinal));
            }
        }
        Ok(self.buffered.front().map(|(position, _)| *position))
    }
}

/// Consumes and returns the newest entry across all `cursors`, as its kind, position and stream ordinal.
fn pop_newest_entry(
    spool: &Spool,
    cursors: &mut [IndexCursor],
) -> io::Result<Option<(EventKind, Position, u32)>> {
    let mut newest: Option<(Position, usize)> = None;
    for (at, cursor) in cursors.iter_mut().enumerate() {
        if let Some(position) = cursor.peek(spool)? {
            newest = newest.max(Some((position, at)));
        }
    }
    let next = newest.and_then(|(_, at)| {
        let cursor = &mut cursors[at];
        let (position, ordinal) = cursor.buffered.pop_front()?;
        Some((cursor.kind, position, ordinal))
    });
    Ok(next)
}

impl Spool {
    /// Returns a page of the flushed history of an agent. A page ends at the limit of the query or at
    /// [`PAGE_BYTES_MAX`].
    ///
    /// # Errors
    /// Fails if the store fails.
    pub fn query(&self, query: &Query) -> io::Result<PartialPage> {
        let limit = usize::from(query.limit).clamp(1, PAGE_MAX);
        let mut cursors: Vec<IndexCursor> = EventKind::ALL
            .into_iter()
            .filter(|kind| query.kinds.is_empty() || query.kinds.contains(kind))
            .map(|kind| IndexCursor::new(query, kind))
            .collect();
        let mut node_by_ordinal = BTreeMap::new();
        let mut result = PartialPage::default();
        let mut bytes = 0;
        for _ in 0..SCANNED_ENTRIES_MAX {
            let Some((kind, position, ordinal)) = pop_newest_entry(self, &mut cursors)? else {
                result.next = None;
                return Ok(result);
            };
            if position.seq <= self.last_readable_seq(ordinal)
                && let Some(item) = self.item(&mut node_by_ordinal, kind, position, ordinal)?
            {
                bytes += item.body.len();
                if bytes > PAGE_BYTES_MAX && !result.items.is_empty() {
                    return Ok(result);
                }
                result.items.push(item);
            }
            result.next = Some(position);
            if result.items.len() == limit {
                break;
            }
        }
        Ok(result)
    }

    /// Returns the item at a position, if it still exists.
    fn item(
        &self,
        node_by_ordinal: &mut BTreeMap<u32, NodeId>,
        kind: EventKind,
        position: Position,
        ordinal: u32,
    ) -> io::Result<Option<Item>> {
        let seq = position.seq;
        let Some(event) = self.event(EventLocation { ordinal, seq })? else {
            return Ok(None);
        };
        let node = match node_by_ordinal.get(&ordinal) {
            Some(node) => *node,
            None => {
                let Some(stream) = self.stream(ordinal)? else {
                    return Ok(None);
                };
                node_by_ordinal.insert(ordinal, stream.node);
                stream.node
            }
        };
        Ok(Some(Item {
            position,
            node,
            fence: event.fence,
            kind,
            body: event.body.as_ref().to_owned(),
        }))
    }
}

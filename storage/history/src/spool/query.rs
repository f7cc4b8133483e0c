//! Reads pages of one agent's history from the spool, newest first.
//!
//! A query searches the index of each segment whose times may be part of the page, starting with the newest segment.

use std::io;

use super::format::Entry;
use super::open::Spool;
use super::segment::{Reader, log_unreadable};
use crate::event::EventKind;
use crate::query::{Item, PAGE_BYTES_MAX, PAGE_MAX, PartialPage, Position, Query};

/// The newest items found so far: at most a page and one more item.
struct Newest {
    /// The items, newest first.
    items: Vec<Item>,
    bytes: usize,
    limit: usize,
}

impl Newest {
    /// Returns the position below which no item is needed, once there are more items than fit into a page.
    fn end(&self) -> Option<Position> {
        let is_full = self.items.len() > self.limit || self.bytes > PAGE_BYTES_MAX;
        if is_full { self.items.last().map(|item| item.position) } else { None }
    }

    fn insert(&mut self, item: Item) {
        let at = (self.items).partition_point(|other| other.position > item.position);
        self.bytes += item.body.len();
        self.items.insert(at, item);
        while let Some(last) = self.items.last()
            && (self.items.len() > self.limit + 1 || self.bytes - last.body.len() > PAGE_BYTES_MAX)
        {
            self.bytes -= last.body.len();
            self.items.pop();
        }
    }

    /// Adds the matching ones of `entries`, which are sorted by kind and time. Skips damaged events, and returns whether there
    /// were any.
    fn add(&mut self, reader: &Reader, entries: &[Entry], query: &Query) -> io::Result<bool> {
        let mut has_damage = false;
        let stream = reader.segment.name.stream;
        for entry in entries.iter().rev() {
            let mut item = Item {
                position: Position { at: entry.at, stream: stream.id, seq: entry.seq },
                node: stream.node,
                fence: entry.fence,
                kind: entry.kind,
                body: String::new(),
            };
            if !query.matches(&item) || self.end().is_some_and(|end| item.position <= end) {
                continue;
            }
            match reader.event(entry)? {
                Some(event) => {
                    item.body.push_str(&event.body);
                    self.insert(item);
                }
                None => has_damage = true,
            }
        }
        Ok(has_damage)
    }
}

impl Spool {
    /// Returns a page of the flushed history of an agent. A page ends at the limit of the query or at
    /// [`PAGE_BYTES_MAX`]. Damaged events are removed and counted, and a read error may leave out the events of its segment.
    ///
    /// # Errors
    /// Fails if a segment cannot be opened.
    pub fn query(&self, query: &Query) -> io::Result<PartialPage> {
        let mut newest = Newest { items: Vec::new(), bytes: 0, limit: usize::from(query.limit).clamp(1, PAGE_MAX) };
        let kinds = EventKind::ALL.into_iter();
        let kinds = kinds.filter(|kind| query.kinds.contains(kind)).map(Some);
        let kinds: Vec<_> = kinds.chain(query.kinds.is_empty().then_some(None)).collect();
        let flushed = self.flushed();
        let names = self.names(&|segment| {
            let oldest_at = segment.live_oldest_at;
            let newest_at = segment.summary.newest_at;
            segment.is_loaded
                && query.since.is_none_or(|since| newest_at >= since)
                && query.until.is_none_or(|until| oldest_at < until)
                && query.below.is_none_or(|below| oldest_at <= below.at)
        });
        for name in names.into_iter().rev() {
            let Some(reader) = self.reader(name)? else {
                continue;
            };
            let newest_at = reader.segment.summary.newest_at;
            if newest.end().is_some_and(|end| newest_at < end.at) {
                continue;
            }
            for kind in &kinds {
                let added = reader.find(query.agent, *kind).and_then(|mut entries| {
                    entries.retain(|entry| name.stream != self.current || entry.seq <= flushed);
                    newest.add(&reader, &entries, query)
                });
                match added {
                    Ok(false) => {}
                    Ok(true) => self.repair(name),
                    Err(error) => {
                        log_unreadable(name, &error);
                        break;
                    }
                }
            }
        }
        Ok(PartialPage::new(newest.items, newest.limit))
    }
}

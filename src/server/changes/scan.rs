//! Visits the agents that match a group or that a change may affect, and yields to the runtime between chunks.

use std::collections::BTreeSet;
use std::iter::from_fn;
use std::sync::Arc;

use ampora_fleet::records::AgentRecord;
use ampora_fleet::state::{Fleet, Search};

/// The number of records to scan before yielding to other tasks. Scanning them takes a few hundred microseconds.
pub const STRIDE: usize = 1024;

/// Maximum number of selectors to look up in the search index. With more, visiting every agent is cheaper than merging
/// the results.
const SELECTORS_MAX: usize = 8;

type Chunk<'a> = Vec<&'a Arc<AgentRecord>>;

/// A scan over agents.
pub struct AgentScan<'a> {
    chunks: Box<dyn Iterator<Item = Chunk<'a>> + Send + 'a>,
    has_begun: bool,
}

impl<'a> AgentScan<'a> {
    /// Creates a scan over the results of a search, in the order that is fastest, which differs between nodes.
    pub fn new(search: Search<'a>) -> Self {
        let mut examined = search.unordered().peekable();
        let chunks = from_fn(move || {
            examined.peek()?;
            Some(examined.by_ref().take(STRIDE).flatten().collect())
        });
        Self { chunks: Box::new(chunks), has_begun: false }
    }

    /// Like [`Self::new`], for a caller whose result depends on the order. This order jumps through memory.
    pub fn in_uid_order(search: Search<'a>) -> Self {
        let mut next_start = Some(None);
        let chunks = from_fn(move || {
            let step = search.step(next_start?, STRIDE);
            next_start = step.next.map(Some);
            Some(step.agents)
        });
        Self { chunks: Box::new(chunks), has_begun: false }
    }

    /// Creates a scan for a change from `before` to `after`.
    ///
    /// The scan covers at least the agents whose group or version changes, and the agents that match `group`.
    pub fn of_change(before: &'a Fleet, after: &'a Fleet, group: Option<&Arc<str>>) -> Self {
        let rollouts = after.changed_rollouts(before);
        let names: BTreeSet<_> = rollouts
            .iter()
            .filter_map(|id| after.rollout(*id))
            .map(|rollout| Arc::clone(&rollout.group))
            .chain(after.changed_groups(before))
            .chain(group.cloned())
            .collect();
        let groups = names.iter().flat_map(|name| [before.group(name), after.group(name)]);
        let mut selectors: Vec<_> = groups.flatten().map(|group| &group.selector).collect();
        selectors.dedup();
        // A withdrawn rollout also restores agents that have left its group. These may match none of the selectors, and
        // so may an agent whose own record has changed.
        let is_withdrawn = |fleet: &Fleet, id| fleet.rollout(id).is_some_and(|rollout| rollout.is_withdrawn());
        let restores = rollouts.iter().any(|id| is_withdrawn(after, *id) != is_withdrawn(before, *id));
        if selectors.len() <= SELECTORS_MAX && !restores && after.changed_agents(before).is_empty() {
            Self::new(after.search_any(selectors))
        } else {
            Self::new(after.search(None))
        }
    }

    /// Returns the next chunk, which may be empty, or `None` at the end.
    pub async fn next(&mut self) -> Option<Chunk<'a>> {
        let chunk = self.chunks.next()?;
        if std::mem::replace(&mut self.has_begun, true) {
            tokio::task::yield_now().await;
        }
        Some(chunk)
    }
}

//! An in-memory history store for tests.

use std::collections::BTreeMap;

use ampora_history::gaps::Coverage;
use ampora_history::reader::{FleetSnapshot, HistoryError, HistorySlice};
use ampora_ids::InstanceUid;
use ampora_storage_history::event::EventKind;
use ampora_storage_history::query::{AgentSnapshot, Item, PartialPage, Query};
use ampora_time::WallTime;

use super::TestApp;

/// The events of each agent, and an optional injected error.
#[derive(Default)]
pub(super) struct FakeHistory {
    items: BTreeMap<InstanceUid, Vec<Item>>,
    injected_error: Option<HistoryError>,
}

impl FakeHistory {
    pub(super) fn query(&self, query: &Query) -> Result<HistorySlice, HistoryError> {
        if let Some(error) = &self.injected_error {
            return Err(error.clone());
        }
        let mut items = self.items.get(&query.agent).cloned().unwrap_or_default();
        items.retain(|item| query.matches(item));
        items.sort_by_key(|item| std::cmp::Reverse(item.position));
        Ok(HistorySlice { page: PartialPage::new(items, query.limit.into()), coverage: Coverage::default() })
    }

    pub(super) fn fleet_at(
        &self,
        at: WallTime,
        after: Option<InstanceUid>,
        limit: u16,
    ) -> Result<FleetSnapshot, HistoryError> {
        if let Some(error) = &self.injected_error {
            return Err(error.clone());
        }
        let remaining = self.items.iter();
        let remaining = remaining.filter(|(uid, _)| after.is_none_or(|after| **uid > after));
        let agents = remaining.map(|(uid, items)| {
            let mut newest: BTreeMap<EventKind, Item> = BTreeMap::new();
            for item in items.iter().filter(|item| item.position.at <= at) {
                let is_newer = newest
                    .get(&item.kind)
                    .is_none_or(|current| (current.fence, current.position) < (item.fence, item.position));
                if is_newer {
                    newest.insert(item.kind, item.clone());
                }
            }
            AgentSnapshot {
                agent: *uid,
                items: {
                    let mut items: Vec<Item> = newest.into_values().collect();
                    items.sort_by_key(|item| (item.fence, item.position));
                    items
                },
            }
        });
        let with_events = agents.filter(|snapshot| !snapshot.items.is_empty());
        let mut agents: Vec<AgentSnapshot> = with_events.take(usize::from(limit) + 1).collect();
        let has_more = agents.len() > limit.into();
        agents.truncate(limit.into());
        let last = agents.last().filter(|_| has_more);
        Ok(FleetSnapshot { next: last.map(|snapshot| snapshot.agent), agents, coverage: Coverage::default() })
    }
}

impl TestApp {
    /// Sets the history of an agent.
    pub(crate) fn set_history(&self, uid: InstanceUid, items: Vec<Item>) {
        self.memory.state.lock().history.items.insert(uid, items);
    }

    /// Makes subsequent history queries fail with `error`.
    pub(crate) fn fail_history(&self, error: HistoryError) {
        self.memory.state.lock().history.injected_error = Some(error);
    }
}

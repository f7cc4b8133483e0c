//! The container of the agents' records, of which there may be millions.
//!
//! A sorted map gives each uid a [`Slot`], and changes only when an agent comes or goes. The records and the search
//! index are kept by slot.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::{Arc, Mutex};

use ampora_ids::InstanceUid;

use super::audiences::HasAudience;
use super::containers::{Container, Rows, TeamFilter};
use super::postings::Postings;
use super::{Row, RowKey};
use crate::records::AgentRecord;
use crate::state::{Context, Index, Interner, Lookup, Slot, Slots, first, pairs_in};

/// The records of all agents. With a team filter, reading finds only those of the filter's team.
#[derive(Clone)]
pub(in crate::state) struct Agents<R = AgentRecord> {
    slots: Lookup<InstanceUid, Slot>,
    records: Slots<Arc<R>>,
    /// The empty slots below the highest one that was ever used.
    vacant: Index<Slot>,
    /// The inverted index for searches by label.
    postings: Postings,
    /// All copies of a fleet share this cache. It has no influence on any record's content.
    interner: Arc<Mutex<Interner>>,
    filter: Option<Arc<TeamFilter>>,
}

impl Default for Agents {
    fn default() -> Self {
        Self {
            slots: Lookup::default(),
            records: Slots::default(),
            vacant: Index::default(),
            postings: Postings::default(),
            interner: Arc::default(),
            filter: None,
        }
    }
}

impl Agents {
    fn is_visible(&self, record: &AgentRecord) -> bool {
        self.filter.as_ref().is_none_or(|filter| record.audience().includes(&filter.team))
    }

    /// Returns the slot of an agent, ignoring the team filter.
    pub(in crate::state) fn slot(&self, uid: InstanceUid) -> Option<Slot> {
        self.slots.get(&uid).copied()
    }

    /// Returns the record in a slot.
    pub(in crate::state) fn at(&self, slot: Slot) -> Option<&Arc<AgentRecord>> {
        self.records.get(slot).filter(|record| self.is_visible(record))
    }

    pub(in crate::state) fn get(&self, uid: &InstanceUid) -> Option<&Arc<AgentRecord>> {
        self.at(self.slot(*uid)?)
    }

    /// Returns the number of all records, ignoring the team filter, because limits apply to the whole cluster.
    pub(in crate::state) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(in crate::state) fn postings(&self) -> &Postings {
        &self.postings
    }

    /// Iterates over the slots of the agents whose uids are greater than `uid`, sorted by uid and ignoring the team
    /// filter.
    pub(in crate::state) fn slots_after(&self, uid: Option<InstanceUid>) -> impl Iterator<Item = (InstanceUid, Slot)> {
        pairs_in(&self.slots, (uid.map_or(Unbounded, Excluded), Unbounded)).map(|(uid, slot)| (*uid, *slot))
    }

    /// Iterates over the slots of all agents in ascending order, ignoring the team filter.
    pub(in crate::state) fn occupied_slots(&self) -> impl Iterator<Item = Slot> {
        self.records.iter().map(|(slot, _)| slot)
    }

    /// Iterates over the records whose uids are greater than `uid`, or over all records.
    pub(in crate::state) fn after(&self, uid: Option<InstanceUid>) -> impl Iterator<Item = &Arc<AgentRecord>> {
        self.slots_after(uid).filter_map(|(_, slot)| self.at(slot))
    }

    /// Returns `true` if one container is an unchanged clone of the other.
    pub(in crate::state) fn is_same(&self, other: &Self) -> bool {
        let [own_team, other_team] = [self, other].map(|table| table.filter.as_ref().map(|filter| &filter.team));
        self.records.is_same(&other.records) && own_team == other_team
    }

    /// Calls `visit` with the old and the new record of each slot that has changed since `old`.
    pub(in crate::state) fn compare<'a>(
        &'a self,
        old: &'a Self,
        mut visit: impl FnMut(Slot, Option<&'a Arc<AgentRecord>>, Option<&'a Arc<AgentRecord>>),
    ) {
        self.records.compare(&old.records, |slot, before, after| {
            if before.map(Arc::as_ptr) != after.map(Arc::as_ptr) {
                visit(slot, before, after);
            }
        });
    }

    /// Stores a record, and returns the one that it replaces and the stored one.
    pub(in crate::state) fn put(
        &mut self,
        cx: &mut Context<'_>,
        record: AgentRecord,
    ) -> (Option<Arc<AgentRecord>>, Arc<AgentRecord>) {
        cx.dirty(RowKey::Agent(record.uid));
        self.put_in_memory(record)
    }

    /// Like [`Self::put`], but does not mark the row for writing. Call it directly only on a copy of the fleet that is
    /// never stored.
    pub(in crate::state) fn put_in_memory(
        &mut self,
        mut record: AgentRecord,
    ) -> (Option<Arc<AgentRecord>>, Arc<AgentRecord>) {
        let slot = self.slot(record.uid).unwrap_or_else(|| self.allocate_slot(record.uid));
        // If a dry run holds the lock, skip interning. That only costs memory.
        if let Ok(mut interner) = self.interner.try_lock() {
            interner.intern_record(&mut record, self.records.get(slot).map(Arc::as_ref));
        }
        let record = Arc::new(record);
        let old = self.records.replace(slot, Some(Arc::clone(&record)));
        self.postings.update(slot, old.as_deref(), Some(&record));
        (old, record)
    }

    /// Gives a new agent the lowest slot that is free.
    fn allocate_slot(&mut self, uid: InstanceUid) -> Slot {
        // Cannot overflow: the setting `agents.max`, a `u32`, limits the number of agents.
        let slot = first(&self.vacant).unwrap_or(Slot(u32::try_from(self.len()).unwrap_or(u32::MAX)));
        self.vacant.remove_cow(&slot);
        self.slots.insert_cow(uid, slot);
        slot
    }

    pub(in crate::state) fn remove(&mut self, cx: &mut Context<'_>, uid: InstanceUid) -> Option<Arc<AgentRecord>> {
        let slot = self.slots.remove_cow(&uid)?;
        cx.dirty(RowKey::Agent(uid));
        self.vacant.insert_cow(slot);
        let old = self.records.replace(slot, None);
        self.postings.update(slot, old.as_deref(), None);
        old
    }

    /// Builds the search index after all records are [loaded](Container::load), and shows each of them to `visit`.
    pub(in crate::state) fn finish_loading(&mut self, mut visit: impl FnMut(&AgentRecord)) {
        let records = self.records.iter().map(|(slot, record)| (slot, &**record));
        self.postings = Postings::of(records.inspect(|(_, record)| visit(record)));
    }

    /// Returns the key of a row whose record names a different uid.
    pub(super) fn find_key_mismatch(&self) -> Option<RowKey> {
        let mut slots = self.slots_after(None);
        slots
            .find(|(uid, slot)| self.at(*slot).is_some_and(|agent| agent.uid != *uid))
            .map(|(uid, _)| RowKey::Agent(uid))
    }
}

impl Container<AgentRecord> for Agents {
    fn row(&self, uid: &InstanceUid) -> Option<Row> {
        self.get(uid).cloned().map(Row::Agent)
    }

    fn rows(&self) -> Rows<'_> {
        let records = self.slots_after(None).filter_map(|(uid, slot)| Some((uid, self.at(slot)?)));
        Box::new(records.map(|(uid, record)| (RowKey::Agent(uid), Row::Agent(Arc::clone(record)))))
    }

    fn load(&mut self, uid: InstanceUid, record: Arc<AgentRecord>) -> bool {
        let len_before = self.len();
        let slot = self.allocate_slot(uid);
        self.records.replace(slot, Some(record));
        // The length is unchanged only if the uid was a duplicate.
        self.len() == len_before
    }

    fn set_team_filter(&mut self, filter: Option<&Arc<TeamFilter>>) {
        self.filter = filter.cloned();
    }
}

/// Containers are equal if they have the same records and postings, in whichever slots.
impl PartialEq for Agents {
    fn eq(&self, other: &Self) -> bool {
        let postings = |table: &Self| -> BTreeSet<_> {
            table.postings.iter().map(|(term, slot)| (term, table.records.get(slot).map(|record| record.uid))).collect()
        };
        self.filter == other.filter && self.after(None).eq(other.after(None)) && postings(self) == postings(other)
    }
}

impl Eq for Agents {}

impl fmt::Debug for Agents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.after(None)).finish()
    }
}

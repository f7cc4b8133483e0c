//! The index of all agents with their group, state and configuration status.
//!
//! Like the fleet, the index is a persistent (copy-on-write) data structure: a clone takes constant time, and a query
//! reads one consistent state without a lock. [`AgentIndex::advance`] recomputes only the agents that a change can
//! affect.

mod alert_inputs;
mod entry;
mod patterns;
mod redaction;
mod tally;
mod trigrams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::agents::{Condition, ConfigCondition, ConfigState};
use ampora_fleet::records::Group;
use ampora_fleet::selector::Selector;
use ampora_fleet::state::{Fleet, Slot, Slots};
use ampora_ids::{InstanceUid, NodeId, RevisionSpecId};
use ampora_time::FleetTime;
use immutable_chunkmap::map::Map;

use self::alert_inputs::AlertInputs;
pub(crate) use self::alert_inputs::{AgentClass, UnrequestedMetrics};
use self::entry::Assignments;
pub use self::entry::{IndexedAgent, Shortfall};
pub use self::patterns::error_filter;
pub(crate) use self::patterns::message_pattern;
pub use self::redaction::redacted;
use self::tally::{Run, Tally};
pub use self::trigrams::Trigrams;
use crate::flow::{FlowStatus, FlowStatuses};
use crate::state::StateContext;

/// Elements per leaf of the persistent maps of counts. The first change to a shared leaf copies it.
const LEAF_SIZE: usize = 64;

/// The number of agents that a search visits in uid order, for each result that it should return.
///
/// That order jumps through memory. The rest is visited in storage (slot) order, which is ten times as fast but cannot
/// stop early.
const VISITS_BY_UID: usize = 32;

/// How often the index checks whether agents that lost their node have missed their deadline to reconnect.
const DEADLINE_CHECK_INTERVAL_MS: u64 = 1_000;

/// All agents that have a description, as of one Raft log entry.
#[derive(Clone, Debug, Default)]
pub struct AgentIndex {
    /// The state from which the index was derived.
    pub fleet: Fleet,
    /// The last log entry in `fleet`.
    pub applied_index: u64,
    /// All deadlines up to this fleet time have taken effect.
    pub(crate) checked_at: FleetTime,
    /// This node's ID while it is starting; see [`StateContext::starting_node`].
    starting_node: Option<NodeId>,
    /// The flow statuses that owners had reported.
    flow_statuses: FlowStatuses,
    /// The entries of the agents of all teams, by their slots in `fleet`.
    entries: Slots<IndexedAgent>,
    /// The counts of the visible agents: all of them, or those of one team if the index is narrowed.
    shown: Arc<Tally>,
    /// The counts of each team that has agents.
    teams: Map<Arc<str>, Arc<Tally>, LEAF_SIZE>,
    /// Empty if the index is narrowed.
    alert_inputs: AlertInputs,
}

/// The changes of groups and rollouts between two states.
#[derive(Default)]
struct GroupChanges {
    /// Groups whose members may have a different desired configuration.
    assignments: BTreeSet<Arc<str>>,
    /// The new record of each group that was created or whose membership changed. `None` for a deleted group.
    memberships: BTreeMap<Arc<str>, Option<Arc<Group>>>,
    /// The revisions of the rollouts that changed. An agent follows the rollout of its attempt even outside its group.
    specs: BTreeSet<RevisionSpecId>,
}

impl GroupChanges {
    fn between(old: &Fleet, new: &Fleet) -> Self {
        let mut changes = Self::default();
        for name in new.changed_groups(old) {
            let records = [old.group(&name), new.group(&name)];
            let [before, after] = records.map(|group| group.map(|group| group.membership()));
            if before != after {
                changes.memberships.insert(Arc::clone(&name), records[1].cloned());
            }
            changes.assignments.insert(name);
        }
        for id in new.changed_rollouts(old) {
            let [before, after] = [old.rollout(id), new.rollout(id)];
            if before.map(|rollout| rollout.resource_version) != after.map(|rollout| rollout.resource_version) {
                changes.specs.extend(after.or(before).map(|rollout| rollout.to.id));
            }
        }
        changes
    }

    fn is_empty(&self) -> bool {
        self.assignments.is_empty() && self.specs.is_empty()
    }

    /// Returns `true` if the agent may now belong to a different group.
    fn may_change_group(&self, agent: &IndexedAgent) -> bool {
        let mut changed = self.memberships.values().flatten();
        agent.assignment.group.as_ref().is_some_and(|name| self.memberships.contains_key(name))
            || changed.any(|group| group.selects(&agent.record))
    }

    fn may_affect(&self, agent: &IndexedAgent) -> bool {
        agent.assignment.group.as_ref().is_some_and(|name| self.assignments.contains(name))
            || self.may_change_group(agent)
            || agent.record.attempt().is_some_and(|attempt| self.specs.contains(&attempt.spec))
    }
}

/// The number of agents that have one group and one flow status.
#[derive(Debug)]
pub struct FlowStatusCount<'a> {
    pub group: Option<&'a Arc<str>>,
    pub status: FlowStatus,
    pub agents: usize,
}

/// The entries of one agent in two indexes.
pub(crate) struct ChangedEntry<'a> {
    pub(crate) before: Option<&'a IndexedAgent>,
    pub(crate) after: Option<&'a IndexedAgent>,
}

impl AgentIndex {
    /// Returns `true` if the index includes the entry `applied_index` and `flow_statuses`, and no deadline check is
    /// due.
    pub fn is_current(&self, applied_index: u64, context: StateContext, flow_statuses: &FlowStatuses) -> bool {
        self.applied_index >= applied_index
            && self.flow_statuses.is_same(flow_statuses)
            && self.starting_node == context.starting_node
            && !self.is_check_due(context)
    }

    /// Returns `true` if both indices are as of the same entry, and have the same entries for their agents.
    pub fn is_same_state(&self, other: &Self) -> bool {
        (self.applied_index, self.checked_at) == (other.applied_index, other.checked_at)
            && self.entries.is_same(&other.entries)
    }

    fn is_check_due(&self, context: StateContext) -> bool {
        self.shown.awaiting_reconnect > 0 && context.fleet_time.abs_diff(self.checked_at) >= DEADLINE_CHECK_INTERVAL_MS
    }

    /// Returns a copy of this index, updated to the later state `fleet`.
    ///
    /// The cost is proportional to the number of changed agents. If a group, a rollout or a node has changed, the update also
    /// takes one pass over all agents.
    pub fn advance(
        &self,
        fleet: &Fleet,
        applied_index: u64,
        context: StateContext,
        flow_statuses: &FlowStatuses,
    ) -> Self {
        let mut next =
            Self { fleet: fleet.clone(), applied_index, starting_node: context.starting_node, ..self.clone() };
        next.flow_statuses = flow_statuses.clone();
        let group_changes = GroupChanges::between(&self.fleet, fleet);
        let is_check_due = self.is_check_due(context);
        if is_check_due || self.shown.awaiting_reconnect == 0 {
            next.checked_at = context.fleet_time;
        }
        let nodes_changed = self.starting_node != context.starting_node || !have_same_nodes(&self.fleet, fleet);
        let mut slots = fleet.changed_slots(&self.fleet);
        slots.extend(flow_statuses.changed_since(&self.flow_statuses).into_iter().filter_map(|uid| fleet.slot_of(uid)));
        if is_check_due || nodes_changed || !group_changes.is_empty() {
            let affected = self.entries.iter().filter(|(_, agent)| {
                group_changes.may_affect(agent)
                    || (nodes_changed || agent.is_awaiting_reconnect()) && agent.is_outdated(fleet, context)
            });
            slots.extend(affected.map(|(slot, _)| slot));
        }
        slots.sort();
        slots.dedup();
        let mut assignments = Assignments::default();
        let mut added = Run::default();
        let mut removed = Run::default();
        for (&slot, record) in slots.iter().zip(fleet.agents_at(slots.iter().copied())) {
            let old = self.entries.get(slot);
            let new = record.map(|record| {
                let previous = old.filter(|old| old.uid() == record.uid && old.record.has_labels_of(record));
                let group = match previous.filter(|old| !group_changes.may_change_group(old)) {
                    Some(old) => old.assignment.group.as_ref().and_then(|name| fleet.group(name)),
                    None => fleet.group_of(record),
                };
                IndexedAgent::new(fleet, record, previous, group, context, flow_statuses, &mut assignments)
            });
            if !are_same(old, new.as_ref()) {
                if let Some(ended) = added.push(new.as_ref()) {
                    next.tally(&ended, 1);
                }
                if let Some(ended) = removed.push(old) {
                    next.tally(&ended, -1);
                }
                next.alert_inputs.update_candidate(slot, old, new.as_ref());
                next.entries.replace(slot, new);
            }
        }
        next.tally(&added, 1);
        next.tally(&removed, -1);
        next
    }

    /// Returns the index as a team sees it, in constant time. The result cannot be [advanced](Self::advance). An index
    /// that is narrowed already keeps its team.
    #[must_use]
    pub fn narrowed(&self, team: &Arc<str>) -> Self {
        if self.fleet.scope().is_some() {
            return self.clone();
        }
        Self {
            fleet: self.fleet.narrowed(team),
            flow_statuses: FlowStatuses::default(),
            shown: self.teams.get(team).cloned().unwrap_or_default(),
            teams: Map::default(),
            alert_inputs: AlertInputs::default(),
            entries: self.entries.clone(),
            ..*self
        }
    }

    /// Adds agents to the counts of the fleet and of their team, or subtracts them if `sign` is -1.
    fn tally(&mut self, run: &Run, sign: isize) {
        let Some(agent) = &run.first else { return };
        let delta = sign * run.length;
        self.alert_inputs.count(agent, delta);
        Arc::make_mut(&mut self.shown).add(agent, delta);
        if let Some(team) = &agent.assignment.team {
            let tally = Arc::make_mut(self.teams.get_or_insert_cow(Arc::clone(team), Arc::default));
            tally.add(agent, delta);
            if tally.total == 0 {
                self.teams.remove_cow(team);
            }
        }
    }

    /// Returns `true` unless the index is narrowed to another team.
    fn shows(&self, agent: &IndexedAgent) -> bool {
        self.fleet.scope().is_none_or(|team| agent.assignment.team.as_ref() == Some(team))
    }

    fn at(&self, slot: Slot) -> Option<&IndexedAgent> {
        self.entries.get(slot).filter(|agent| self.shows(agent))
    }

    /// Returns an agent, or `None` if it is unknown or has no description.
    pub fn agent(&self, uid: InstanceUid) -> Option<&IndexedAgent> {
        self.at(self.fleet.slot_of(uid)?)
    }

    /// Returns, sorted by uid, the first `limit` agents after `after` that `accepts`.
    ///
    /// `selector` only speeds up the search: every agent that `accepts` must match it.
    pub fn first(
        &self,
        selector: Option<&Selector>,
        after: Option<InstanceUid>,
        limit: usize,
        accepts: impl Fn(&IndexedAgent) -> bool,
    ) -> Vec<&IndexedAgent> {
        let accepted = |slot| self.at(slot).filter(|agent| accepts(agent));
        let mut slots = self.fleet.candidate_slots(selector, after);
        let visits = limit.min(1024) * VISITS_BY_UID;
        let mut found: Vec<_> = slots.by_ref().take(visits).filter_map(accepted).take(limit).collect();
        if found.len() < limit && selector.is_none() {
            // Listing the remaining uids would take longer than looking at every agent.
            let hits = self.unordered().filter(|agent| accepts(agent)).map(|agent| (agent.uid(), agent));
            let mut hits: Vec<_> = hits.filter(|(uid, _)| Some(*uid) > after).collect();
            hits.sort_unstable_by_key(|(uid, _)| *uid);
            found = hits.into_iter().map(|(_, agent)| agent).take(limit).collect();
        } else if found.len() < limit {
            let mut rest: Vec<_> = slots.zip(0_u32..).collect();
            rest.sort_unstable();
            let mut hits: Vec<_> = rest.into_iter().filter_map(|(slot, rank)| Some((rank, accepted(slot)?))).collect();
            hits.sort_unstable_by_key(|(rank, _)| *rank);
            found.extend(hits.into_iter().map(|(_, agent)| agent).take(limit - found.len()));
        }
        found
    }

    /// Iterates over all agents in the order that is fastest, which differs between nodes.
    pub fn unordered(&self) -> impl Iterator<Item = &IndexedAgent> {
        let of_team = self.fleet.scope().map(|team| self.fleet.slots_of_team(team).filter_map(|slot| self.at(slot)));
        let all = of_team.is_none().then(|| self.entries.iter().map(|(_, agent)| agent));
        all.into_iter().flatten().chain(of_team.into_iter().flatten())
    }

    /// Returns the old and the new entry of each agent that has changed since `old`, sorted by uid.
    pub(crate) fn changed_since<'a>(&'a self, old: &'a Self) -> Vec<ChangedEntry<'a>> {
        // Any change of an entry replaces the counts of its team, so a team without changes can skip the comparison.
        if Arc::ptr_eq(&self.shown, &old.shown) || self.total() + old.total() == 0 {
            return Vec::new();
        }
        let mut changes = Vec::new();
        self.entries.compare(&old.entries, |_, before, after| {
            if are_same(before, after) {
                return;
            }
            let [before, after] = [before, after].map(|slot| slot.filter(|agent| self.shows(agent)));
            match before.zip(after) {
                Some((own, other)) if own.uid() == other.uid() => {
                    changes.push((own.uid(), ChangedEntry { before, after }))
                }
                // A snapshot, or an agent that is forgotten and returns, may have moved an agent to another slot.
                _ => {
                    changes.extend(
                        before.map(|agent| (agent.uid(), ChangedEntry { before, after: self.agent(agent.uid()) })),
                    );
                    changes.extend(
                        after.map(|agent| (agent.uid(), ChangedEntry { before: old.agent(agent.uid()), after })),
                    );
                }
            }
        });
        changes.sort_unstable_by_key(|(uid, _)| *uid);
        changes.dedup_by_key(|(uid, _)| *uid);
        changes.into_iter().map(|(_, entries)| entries).collect()
    }

    /// Returns the number of agents.
    pub fn total(&self) -> usize {
        self.shown.total
    }

    /// Returns the number of agents with the given condition.
    pub fn count(&self, condition: Condition) -> usize {
        self.shown.by_condition[condition as usize]
    }

    /// Returns the number of agents with the given configuration condition.
    pub fn count_config(&self, config: ConfigCondition) -> usize {
        self.shown.by_config[config as usize]
    }

    /// Returns the number of members of a group.
    pub fn count_members(&self, group: &str) -> usize {
        self.shown.by_group.get(group).copied().unwrap_or(0)
    }

    /// Returns the numbers of agents by group and flow status.
    pub fn count_flow_statuses(&self) -> impl Iterator<Item = FlowStatusCount<'_>> {
        self.shown.by_flow_status.into_iter().map(|((group, status), count)| FlowStatusCount {
            group: group.as_ref(),
            status: *status,
            agents: *count,
        })
    }

    /// Returns the number of agents in each class. The index must not be narrowed.
    pub(crate) fn count_classes(&self) -> impl Iterator<Item = (&AgentClass, usize)> {
        self.alert_inputs.counts.into_iter().map(|(class, count)| (class, *count))
    }

    /// Iterates over the agents that an alert may be about. The index must not be narrowed.
    pub(crate) fn alert_candidates(&self) -> impl Iterator<Item = &IndexedAgent> {
        self.alert_inputs.candidates.iter().filter_map(|(slot, ())| self.entries.get(slot))
    }

    /// Returns the number of agents that a node owns.
    pub fn count_owned(&self, node: NodeId) -> usize {
        self.shown.by_owner.get(&node).copied().unwrap_or(0)
    }

    /// Returns the number of agents whose configuration is in this state.
    pub fn count_config_state(&self, state: ConfigState) -> usize {
        self.shown.by_config_state[state as usize]
    }
}

/// Returns `true` if both states have the same nodes, epochs and liveness, so that the same sessions are valid.
fn have_same_nodes(a: &Fleet, b: &Fleet) -> bool {
    let [a, b] = [a, b].map(|fleet| fleet.nodes().map(|node| (node.id, node.epoch, node.live)));
    a.eq(b)
}

fn are_same(a: Option<&IndexedAgent>, b: Option<&IndexedAgent>) -> bool {
    a.zip(b).map_or(a.is_none() && b.is_none(), |(a, b)| a.is_same(b))
}

impl From<&AgentIndex> for ampora_raft::View {
    fn from(index: &AgentIndex) -> Self {
        Self { fleet: index.fleet.clone(), applied_index: index.applied_index }
    }
}

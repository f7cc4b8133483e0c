//! The index of all agents with their group, state and configuration status.
//!
//! Like the fleet, the index is a persistent (copy-on-write) data structure: a clone takes constant time, and a query
//! reads one consistent state without a lock. [`AgentIndex::advance`] recomputes only the agents that a change can
//! affect.

mod entry;
mod patterns;
mod prefetch;
mod redaction;
mod tally;
mod trigrams;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use ampora_api_types::agents::{Condition, ConfigCondition, ConfigState};
use ampora_fleet::records::{AgentRecord, Group};
use ampora_fleet::state::{Fleet, changed_keys, pairs_in};
use ampora_ids::{InstanceUid, NodeId, ReleaseId};
use ampora_time::FleetTime;
use immutable_chunkmap::map::Map;

use self::entry::Assignments;
pub use self::entry::{IndexedAgent, Shortfall};
pub use self::patterns::error_filter;
pub(crate) use self::patterns::message_pattern;
pub(crate) use self::prefetch::prefetched;
use self::redaction::Redactor;
pub use self::redaction::redacted;
use self::tally::Tally;
pub use self::trigrams::Trigrams;
use crate::flow::{Standing, Standings};
use crate::state::StateContext;

/// Elements per leaf of the persistent maps. The first change to a shared leaf copies it.
const LEAF_SIZE: usize = 64;

/// How often the index checks whether agents that lost their node have missed their deadline to reconnect.
const DEADLINE_CHECK_INTERVAL_MS: u64 = 1_000;

/// All agents that have a description, as of one log entry.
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
    /// The standings that owners had reported.
    standings: Standings,
    /// The agents that `fleet` shows.
    shown: Tally,
    /// The agents of each team that has any.
    teams: Map<Arc<str>, Arc<Tally>, LEAF_SIZE>,
}

/// The changes of groups and rollouts between two states.
#[derive(Default)]
struct GroupChanges {
    /// Groups whose members may have a different desired configuration.
    assignments: BTreeSet<Arc<str>>,
    /// The new record of each group that was created or whose membership changed. `None` for a deleted group.
    memberships: BTreeMap<Arc<str>, Option<Arc<Group>>>,
    /// The releases of the rollouts that changed. An agent follows the rollout of its attempt even outside its group.
    releases: BTreeSet<ReleaseId>,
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
            if before.map(|rollout| rollout.revision) != after.map(|rollout| rollout.revision) {
                changes.releases.extend(after.or(before).map(|rollout| rollout.to.id));
            }
        }
        changes
    }

    fn is_empty(&self) -> bool {
        self.assignments.is_empty() && self.releases.is_empty()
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
            || agent.record.attempt().is_some_and(|attempt| self.releases.contains(&attempt.release))
    }
}

impl AgentIndex {
    /// Returns `true` if the index includes the entry `applied_index` and `standings`, and no deadline check is due.
    pub fn is_current(&self, applied_index: u64, context: StateContext, standings: &Standings) -> bool {
        self.applied_index >= applied_index
            && self.standings.is_same(standings)
            && self.starting_node == context.starting_node
            && !self.is_check_due(context)
    }

    /// Returns `true` if both indices are as of the same entry, and have the same entries for their agents.
    pub fn is_same_state(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|index| index.shown.agents.root().map(|root| root.identity()));
        (self.applied_index, self.checked_at) == (other.applied_index, other.checked_at) && own == others
    }

    fn is_check_due(&self, context: StateContext) -> bool {
        self.shown.awaiting_reconnect > 0 && context.fleet_time.abs_diff(self.checked_at) >= DEADLINE_CHECK_INTERVAL_MS
    }

    /// Returns a copy of this index, updated to the later state `fleet`.
    ///
    /// The cost is proportional to the number of changed agents. If a group, a rollout or a node has changed, the update also
    /// takes one pass over all agents.
    pub fn advance(&self, fleet: &Fleet, applied_index: u64, context: StateContext, standings: &Standings) -> Self {
        let mut next =
            Self { fleet: fleet.clone(), applied_index, starting_node: context.starting_node, ..self.clone() };
        next.standings = standings.clone();
        let group_changes = GroupChanges::between(&self.fleet, fleet);
        let is_check_due = self.is_check_due(context);
        if is_check_due || self.shown.awaiting_reconnect == 0 {
            next.checked_at = context.fleet_time;
        }
        let nodes_changed = self.starting_node != context.starting_node || !have_same_nodes(&self.fleet, fleet);
        let mut uids = fleet.changed_agents(&self.fleet);
        uids.extend(standings.changed_since(&self.standings));
        if is_check_due || nodes_changed || !group_changes.is_empty() {
            let affected = self.agents(None).filter(|agent| {
                group_changes.may_affect(agent)
                    || (nodes_changed || agent.is_awaiting_reconnect()) && agent.is_outdated(fleet, context)
            });
            uids.extend(affected.map(|agent| agent.uid));
        }
        uids.sort();
        uids.dedup();
        let (mut redactor, mut assignments) = (Redactor::default(), Assignments::default());
        for uid in uids {
            let new = fleet.agent(uid).map(|record| {
                let previous = self.agent(uid).filter(|old| have_same_labels(&old.record, record));
                let group = match previous.filter(|old| !group_changes.may_change_group(old)) {
                    Some(old) => {
                        let name = old.assignment.group.as_ref();
                        name.and_then(|name| fleet.group(name))
                    }
                    None => fleet.group_of(record),
                };
                let redacted = redactor.redact_record(record, previous.map(Arc::as_ref));
                IndexedAgent::new(fleet, record, redacted, group, context, standings, &mut assignments)
            });
            next.replace(uid, new.map(Arc::new).as_ref());
        }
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
            standings: Standings::default(),
            shown: self.teams.get(team).map(|tally| Tally::clone(tally)).unwrap_or_default(),
            teams: Map::default(),
            ..*self
        }
    }

    /// Replaces an agent's entry, or removes it if `new` is `None`.
    fn replace(&mut self, uid: InstanceUid, new: Option<&Arc<IndexedAgent>>) {
        let old = self.shown.replace(uid, new);
        let [left, entered] = [old.as_ref(), new].map(|agent| agent?.record.team());
        if let Some(team) = left.filter(|left| Some(*left) != entered)
            && let Some(tally) = self.teams.get_mut_cow(team)
        {
            Arc::make_mut(tally).replace(uid, None);
            if tally.agents.len() == 0 {
                self.teams.remove_cow(team);
            }
        }
        if let Some(team) = entered {
            Arc::make_mut(self.teams.get_or_insert_cow(Arc::clone(team), Arc::default)).replace(uid, new);
        }
    }

    /// Returns an agent, or `None` if it is unknown or has no description.
    pub fn agent(&self, uid: InstanceUid) -> Option<&Arc<IndexedAgent>> {
        self.shown.agents.get(&uid)
    }

    /// Iterates over the agents after `after`, sorted by uid.
    pub fn agents(&self, after: Option<InstanceUid>) -> impl Iterator<Item = &Arc<IndexedAgent>> {
        let range = (after.map_or(Unbounded, Excluded), Unbounded);
        prefetched(pairs_in(&self.shown.agents, range).map(|(_, agent)| agent), |agent| agent.touch())
    }

    /// Returns the agents that were recomputed since `old`, sorted.
    pub(crate) fn changed_since(&self, old: &Self) -> Vec<InstanceUid> {
        changed_keys(&old.shown.agents, &self.shown.agents)
    }

    /// Returns the number of agents.
    pub fn total(&self) -> usize {
        self.shown.agents.len()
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

    /// Iterates over the names of the groups that have members.
    pub fn groups_with_members(&self) -> impl Iterator<Item = &Arc<str>> {
        self.shown.by_group.into_iter().map(|(name, _)| name)
    }

    /// Returns the numbers of agents by group and standing.
    pub fn count_standings(&self) -> impl Iterator<Item = (Option<&Arc<str>>, Standing, usize)> {
        self.shown.by_standing.into_iter().map(|((group, standing), count)| (group.as_ref(), *standing, *count))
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

/// Returns `true` if no selector can tell the records apart.
fn have_same_labels(a: &AgentRecord, b: &AgentRecord) -> bool {
    a.description == b.description && a.server_labels == b.server_labels
}

impl From<&AgentIndex> for ampora_raft::View {
    fn from(index: &AgentIndex) -> Self {
        Self { fleet: index.fleet.clone(), applied_index: index.applied_index }
    }
}

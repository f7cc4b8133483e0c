//! The one pass over all agents, which gathers those that have some trouble.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::agents::{AgentState, Condition, ConfigCondition, ConfigState};
use ampora_api_types::flow::FlowState;

use crate::flow::NO_GROUP;
use crate::index::{AgentIndex, IndexedAgent};
use crate::state::StateContext;

/// The time after which nobody waits for a missing agent any more.
const MISSED_MS: u64 = 86_400_000;

/// A team and a group. Agents without a group have [`NO_GROUP`].
pub(super) type Place = (Option<Arc<str>>, Arc<str>);

/// The number of some agents, and of those among them that are connected.
#[derive(Clone, Copy, Default)]
pub(super) struct Count {
    pub(super) members: usize,
    pub(super) connected: usize,
}

/// The extent to which the agents of a group send their metrics unasked. The highest value of any agent counts.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unasked {
    /// No agent would send them.
    #[default]
    Never,
    /// An agent may send them, but has no flow.
    Possible,
    /// An agent has sent them.
    Sent,
}

#[derive(Default)]
pub(super) struct Census<'a> {
    /// The numbers of agents by group and team.
    counts: BTreeMap<&'a str, BTreeMap<Option<&'a str>, Count>>,
    /// The agents that have vanished without a goodbye, each with the time since then.
    pub(super) missing: BTreeMap<Place, Vec<(u64, &'a IndexedAgent)>>,
    /// The agents that are not disconnected, and are unhealthy or lack their revision for a lasting reason.
    pub(super) ailing: Vec<&'a IndexedAgent>,
    /// The groups with agents that may send their metrics unasked.
    pub(super) unasked: BTreeMap<&'a str, Unasked>,
    /// The agents that lose data.
    pub(super) losing: BTreeMap<&'a str, Vec<&'a IndexedAgent>>,
}

impl<'a> Census<'a> {
    pub(super) fn of(index: &'a AgentIndex, context: StateContext) -> Self {
        let (mut census, no_group) = (Self::default(), Arc::from(NO_GROUP));
        for agent in index.unordered() {
            let group = agent.assignment.group.as_deref().unwrap_or(NO_GROUP);
            let count = census.counts.entry(group).or_default().entry(agent.assignment.team.as_deref()).or_default();
            count.members += 1;
            count.connected += usize::from(agent.state == AgentState::Connected);
            if agent.state != AgentState::Connected {
                // The agents of a node that has stopped are on their way to another one.
                let is_missing = agent.state == AgentState::Disconnected || agent.owner().is_some();
                if let Some(ms) =
                    context.ms_missing(&index.fleet, &agent.record).filter(|it| is_missing && *it < MISSED_MS)
                {
                    let group = Arc::clone(agent.assignment.group.as_ref().unwrap_or(&no_group));
                    census.missing.entry((agent.record.team().cloned(), group)).or_default().push((ms, agent));
                }
            } else if agent.flow.state() == FlowState::Losing {
                census.losing.entry(group).or_default().push(agent);
            }
            let has_sent = agent.flow.state() != FlowState::Off;
            if !agent.assignment.reports_own_metrics && (has_sent || !agent.assignment.accepts_config) {
                let unasked = census.unasked.entry(group).or_default();
                *unasked = (*unasked).max(if has_sent { Unasked::Sent } else { Unasked::Possible });
            }
            let is_ailing = agent.condition == Condition::Unhealthy
                || matches!(agent.config_state(), ConfigState::Failed | ConfigState::Blocked)
                || agent.config == ConfigCondition::NoCapability;
            if is_ailing && agent.state != AgentState::Disconnected {
                census.ailing.push(agent);
            }
        }
        // The agents that a symptom names must be the same on every node.
        census.missing.values_mut().for_each(|agents| agents.sort_by_cached_key(|(_, agent)| agent.uid()));
        for agents in census.losing.values_mut().chain([&mut census.ailing]) {
            agents.sort_by_cached_key(|agent| agent.uid());
        }
        census
    }

    /// Counts the members of a group, or the agents without one.
    pub(super) fn of_group(&self, group: &str) -> Count {
        let add = |sum: Count, it: &Count| Count {
            members: sum.members + it.members,
            connected: sum.connected + it.connected,
        };
        self.counts.get(group).into_iter().flat_map(BTreeMap::values).fold(Count::default(), add)
    }

    /// Like [`Self::of_group`], for the agents of one team. A symptom of that team must not tell of others.
    pub(super) fn of_team(&self, team: Option<&Arc<str>>, group: &str) -> Count {
        let mut teams = self.counts.get(group).into_iter().flatten();
        teams.find(|(own, _)| **own == team.map(|it| &**it)).map(|(_, count)| *count).unwrap_or_default()
    }
}

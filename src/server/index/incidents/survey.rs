//! Arranges the counts of agents for the alert rules, and sorts the agents that have a problem by its kind.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::agents::AgentState;
use ampora_api_types::flow::FlowState;

use super::exits::exiting_since;
use crate::index::{AgentClass, AgentIndex, IndexedAgent, UnrequestedMetrics};
use crate::state::StateContext;

/// The time after which a missing agent no longer counts toward an alert.
const MISSING_MS_MAX: u64 = 86_400_000;

/// The agents that one team has in one group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TeamInGroup {
    pub(super) team: Option<Arc<str>>,
    pub(super) group: Option<Arc<str>>,
}

impl TeamInGroup {
    pub(super) fn of(agent: &IndexedAgent) -> Self {
        Self { team: agent.record.team().cloned(), group: agent.assignment.group.clone() }
    }
}

/// An agent that has vanished without a disconnect message.
#[derive(Clone, Copy)]
pub(super) struct MissingAgent<'a> {
    pub(super) agent: &'a IndexedAgent,
    pub(super) missing_ms: u64,
}

#[derive(Clone, Copy, Default)]
pub(super) struct AgentCounts {
    pub(super) members: usize,
    pub(super) connected: usize,
}

#[derive(Default)]
pub(super) struct AgentSurvey<'a> {
    /// By group, and then by team.
    counts: BTreeMap<Option<&'a str>, BTreeMap<Option<&'a str>, AgentCounts>>,
    pub(super) missing: BTreeMap<TeamInGroup, Vec<MissingAgent<'a>>>,
    /// The agents that are not disconnected, and are unhealthy or lack their revision for a lasting reason.
    pub(super) troubled: Vec<&'a IndexedAgent>,
    /// The agents that are not disconnected, and whose collector keeps exiting.
    pub(super) exiting: Vec<&'a IndexedAgent>,
    /// The highest value of any member, by group.
    pub(super) unrequested_metrics: BTreeMap<&'a str, UnrequestedMetrics>,
    /// The agents that lose data, by group.
    pub(super) losing: BTreeMap<Option<&'a str>, Vec<&'a IndexedAgent>>,
}

impl<'a> AgentSurvey<'a> {
    pub(super) fn of(index: &'a AgentIndex, context: StateContext) -> Self {
        let mut survey = Self::default();
        for (class, agents) in index.count_classes() {
            survey.count(class, agents);
        }
        for agent in index.alert_candidates() {
            survey.add(index, agent, context);
        }
        // The agents that an alert names must be the same on every node.
        for agents in survey.missing.values_mut() {
            agents.sort_by_cached_key(|missing| missing.agent.uid());
        }
        for agents in survey.losing.values_mut().chain([&mut survey.troubled, &mut survey.exiting]) {
            agents.sort_by_cached_key(|agent| agent.uid());
        }
        survey
    }

    fn count(&mut self, class: &'a AgentClass, agents: usize) {
        let counts = self.counts.entry(class.group.as_deref()).or_default().entry(class.team.as_deref()).or_default();
        counts.members += agents;
        if class.is_connected {
            counts.connected += agents;
        }
        if let Some(group) = &class.group {
            let highest = self.unrequested_metrics.entry(group).or_default();
            *highest = class.unrequested_metrics.max(*highest);
        }
    }

    fn add(&mut self, index: &AgentIndex, agent: &'a IndexedAgent, context: StateContext) {
        let group = agent.assignment.group.as_deref();
        if agent.state == AgentState::Connected {
            if agent.flow.state() == FlowState::Losing {
                self.losing.entry(group).or_default().push(agent);
            }
        } else {
            // The agents of a node that has stopped are on their way to another one.
            let is_missing = agent.state == AgentState::Disconnected || agent.owner().is_some();
            if is_missing
                && let Some(missing_ms) = context.ms_missing(&index.fleet, &agent.record)
                && missing_ms < MISSING_MS_MAX
            {
                self.missing.entry(TeamInGroup::of(agent)).or_default().push(MissingAgent { agent, missing_ms });
            }
        }

        if agent.is_troubled() && agent.state != AgentState::Disconnected {
            self.troubled.push(agent);
        }
        if agent.state != AgentState::Disconnected && exiting_since(agent, context.fleet_time).is_some() {
            self.exiting.push(agent);
        }
    }

    /// Counts the members of a group.
    pub(super) fn of_group(&self, group: &str) -> AgentCounts {
        let mut sum = AgentCounts::default();
        for counts in self.counts.get(&Some(group)).into_iter().flat_map(BTreeMap::values) {
            sum.members += counts.members;
            sum.connected += counts.connected;
        }
        sum
    }

    /// Counts the agents that one team has in a group, or in none. An alert of that team must not reveal the agents of
    /// other teams.
    pub(super) fn of_team(&self, team: Option<&Arc<str>>, group: Option<&str>) -> AgentCounts {
        let team = team.map(|name| &**name);
        let mut teams = self.counts.get(&group).into_iter().flatten();
        teams.find(|(name, _)| **name == team).map(|(_, counts)| *counts).unwrap_or_default()
    }
}

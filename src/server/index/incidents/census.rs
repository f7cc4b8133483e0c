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

#[derive(Default)]
pub(super) struct Census<'a> {
    /// The number of members of each group that are not connected.
    absent: BTreeMap<&'a str, usize>,
    /// The agents that have vanished without a goodbye, each with the time since then.
    pub(super) missing: BTreeMap<Place, Vec<(u64, &'a IndexedAgent)>>,
    /// The agents that are not disconnected, and are unhealthy or lack their revision for a lasting reason.
    pub(super) ailing: Vec<&'a IndexedAgent>,
    /// The agents that lose data.
    pub(super) losing: BTreeMap<&'a str, Vec<&'a IndexedAgent>>,
}

impl<'a> Census<'a> {
    pub(super) fn of(index: &'a AgentIndex, context: StateContext) -> Self {
        let (mut census, no_group) = (Self::default(), Arc::from(NO_GROUP));
        for agent in index.agents(None) {
            let group = agent.assignment.group.as_deref().unwrap_or(NO_GROUP);
            if agent.state != AgentState::Connected {
                *census.absent.entry(group).or_default() += 1;
                // The agents of a node that has stopped are on their way to another one.
                let is_missing = agent.state == AgentState::Disconnected || agent.owner.is_some();
                if let Some(ms) =
                    context.ms_missing(&index.fleet, &agent.record).filter(|it| is_missing && *it < MISSED_MS)
                {
                    let group = Arc::clone(agent.assignment.group.as_ref().unwrap_or(&no_group));
                    census.missing.entry((agent.record.team().cloned(), group)).or_default().push((ms, agent));
                }
            } else if agent.flow.state() == FlowState::Losing {
                census.losing.entry(group).or_default().push(agent);
            }
            let is_ailing = agent.condition == Condition::Unhealthy
                || matches!(agent.config_state(), ConfigState::Failed | ConfigState::Blocked)
                || agent.config == ConfigCondition::NoCapability;
            if is_ailing && agent.state != AgentState::Disconnected {
                census.ailing.push(agent);
            }
        }
        census
    }

    /// Returns the number of connected members of a group, or of the connected agents without one.
    pub(super) fn connected(&self, index: &AgentIndex, group: &str) -> usize {
        let members = match group {
            NO_GROUP => index.total() - index.groups_with_members().map(|it| index.count_members(it)).sum::<usize>(),
            group => index.count_members(group),
        };
        members.saturating_sub(self.absent.get(group).copied().unwrap_or(0))
    }
}

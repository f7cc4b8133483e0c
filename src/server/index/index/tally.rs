//! The counts of a set of agents. The index has them for all agents, and for each team.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::agents::{Condition, ConfigCondition, ConfigState};
use ampora_ids::NodeId;
use immutable_chunkmap::map::Map;

use super::{IndexedAgent, LEAF_SIZE};
use crate::flow::FlowStatus;

#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub(super) total: usize,
    pub(super) by_condition: [usize; Condition::ALL.len()],
    pub(super) by_config: [usize; ConfigCondition::ALL.len()],
    pub(super) by_config_state: [usize; ConfigState::ALL.len()],
    pub(super) by_owner: BTreeMap<NodeId, usize>,
    pub(super) by_group: Map<Arc<str>, usize, LEAF_SIZE>,
    pub(super) by_flow_status: Map<(Option<Arc<str>>, FlowStatus), usize, LEAF_SIZE>,
    /// The number of agents that lost their node and are expected to reconnect.
    pub(super) awaiting_reconnect: usize,
}

impl Tally {
    /// Adds an agent to all counts `delta` times.
    pub(super) fn add(&mut self, agent: &IndexedAgent, delta: isize) {
        let adjust = |count: &mut usize| *count = count.saturating_add_signed(delta);
        adjust(&mut self.total);
        adjust(&mut self.by_condition[agent.condition as usize]);
        adjust(&mut self.by_config[agent.config as usize]);
        adjust(&mut self.by_config_state[agent.config_state() as usize]);
        if let Some(owner) = agent.owner() {
            adjust(self.by_owner.entry(owner).or_default());
        }
        if let Some(group) = &agent.assignment.group {
            adjust_count(&mut self.by_group, group, delta);
        }
        if agent.condition != Condition::Left {
            adjust_count(&mut self.by_flow_status, &(agent.assignment.group.clone(), agent.flow), delta);
        }
        if agent.is_awaiting_reconnect() {
            adjust(&mut self.awaiting_reconnect);
        }
    }
}

/// Consecutive agents that count alike. A change of a group alters most of its members in the same way, so they are
/// counted together.
#[derive(Default)]
pub(super) struct Run {
    pub(super) first: Option<IndexedAgent>,
    pub(super) length: isize,
}

impl Run {
    /// Adds an agent, if there is one. If the agent begins a new run, returns the one that has ended.
    pub(super) fn push(&mut self, agent: Option<&IndexedAgent>) -> Option<Self> {
        let agent = agent?;
        if self.first.as_ref().is_some_and(|first| first.counts_like(agent)) {
            self.length += 1;
            return None;
        }
        Some(std::mem::replace(self, Self { first: Some(agent.clone()), length: 1 }))
    }
}

/// Adds `delta` to a count. A count that reaches 0 is removed.
pub(super) fn adjust_count<K: Ord + Clone>(counts: &mut Map<K, usize, LEAF_SIZE>, key: &K, delta: isize) {
    let count = match counts.get_mut_cow(key) {
        Some(count) => count,
        None => counts.get_or_insert_cow(key.clone(), usize::default),
    };
    *count = count.saturating_add_signed(delta);
    if *count == 0 {
        counts.remove_cow(key);
    }
}

//! Keeps what the alert rules need to know about all agents, so that an evaluation visits only those with a problem.

use std::sync::Arc;

use ampora_api_types::agents::{AgentState, Condition, ConfigCondition, ConfigState};
use ampora_api_types::flow::FlowState;
use ampora_fleet::state::{Slot, Slots};
use immutable_chunkmap::map::Map;

use super::tally::adjust_count;
use super::{IndexedAgent, LEAF_SIZE};

/// Whether agents send their own metrics although Ampora has not asked for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UnrequestedMetrics {
    #[default]
    Never,
    /// They may send them, but none have arrived.
    Possible,
    Sent,
}

/// The properties by which the alert rules count agents.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AgentClass {
    pub(crate) group: Option<Arc<str>>,
    pub(crate) team: Option<Arc<str>>,
    pub(crate) is_connected: bool,
    pub(crate) unrequested_metrics: UnrequestedMetrics,
}

impl AgentClass {
    fn of(agent: &IndexedAgent) -> Self {
        let assignment = &agent.assignment;
        let unrequested_metrics = if assignment.reports_own_metrics {
            UnrequestedMetrics::Never
        } else if agent.flow.state() != FlowState::Off {
            UnrequestedMetrics::Sent
        } else if assignment.accepts_config {
            UnrequestedMetrics::Never
        } else {
            UnrequestedMetrics::Possible
        };
        Self {
            group: assignment.group.clone(),
            team: assignment.team.clone(),
            is_connected: agent.state == AgentState::Connected,
            unrequested_metrics,
        }
    }
}

/// Follows the changes of the index. It covers the agents of all teams.
#[derive(Clone, Debug, Default)]
pub(super) struct AlertInputs {
    pub(super) counts: Map<AgentClass, usize, LEAF_SIZE>,
    /// The agents that [may raise an alert](IndexedAgent::may_raise_alert).
    pub(super) candidates: Slots<()>,
}

impl AlertInputs {
    /// Adds an agent `delta` times to the count of its class.
    pub(super) fn count(&mut self, agent: &IndexedAgent, delta: isize) {
        adjust_count(&mut self.counts, &AgentClass::of(agent), delta);
    }

    /// Notes that the entry in a slot is replaced.
    pub(super) fn update_candidate(&mut self, slot: Slot, old: Option<&IndexedAgent>, new: Option<&IndexedAgent>) {
        let is_candidate = new.is_some_and(IndexedAgent::may_raise_alert);
        if is_candidate != old.is_some_and(IndexedAgent::may_raise_alert) {
            self.candidates.replace(slot, is_candidate.then_some(()));
        }
    }
}

impl IndexedAgent {
    /// Returns `true` if the agent is unhealthy, or lacks its revision for a lasting reason.
    pub(crate) fn is_troubled(&self) -> bool {
        self.condition == Condition::Unhealthy
            || matches!(self.config_state(), ConfigState::Failed | ConfigState::Blocked)
            || self.config == ConfigCondition::RemoteConfigUnsupported
    }

    /// Returns `false` if no alert can be about the agent until its entry changes, however much time passes.
    fn may_raise_alert(&self) -> bool {
        if self.state == AgentState::Connected {
            self.is_troubled() || self.assignment.has_exited || self.flow.state() == FlowState::Losing
        } else {
            self.condition != Condition::Left
        }
    }
}

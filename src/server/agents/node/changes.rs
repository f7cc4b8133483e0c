//! Collects effects into sets, and wakes the tasks that handle them.
//!
//! An *effect* is a notice of what an applied Raft log entry has changed.
//!
//! The sets are only hints. Each task reads the current fleet, so merged, repeated or reordered
//! effects are harmless.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::effect::Effect;
use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_raft::EffectSink;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Above this size, a set turns into [`AgentSet::All`], which is no more expensive to process.
const NAMED_AGENTS_MAX: usize = 16_384;

/// The agents that a task has to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentSet {
    /// Only these agents.
    Named(BTreeSet<InstanceUid>),
    /// Every agent of this node.
    All,
}

impl Default for AgentSet {
    fn default() -> Self {
        Self::Named(BTreeSet::new())
    }
}

impl AgentSet {
    fn add(&mut self, uid: InstanceUid) {
        if let Self::Named(uids) = self {
            uids.insert(uid);
            if uids.len() > NAMED_AGENTS_MAX {
                *self = Self::All;
            }
        }
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Named(uids) if uids.is_empty())
    }
}

/// The changes that concern the sessions of this node.
#[derive(Debug)]
pub struct SessionChanges {
    /// The agents whose desired configuration may have changed.
    pub agents: AgentSet,
    /// The sessions that this node has lost, each identified by its agent and fence.
    pub moved: BTreeSet<(InstanceUid, Fence)>,
}

/// The changes that concern deliveries.
#[derive(Debug)]
pub struct DeliveryChanges {
    /// The agents whose deliveries have changed.
    pub agents: AgentSet,
    pub dispatches_changed: bool,
}

/// What has to be checked because of an effect.
enum Work {
    /// The desired configurations and the sessions of agents.
    Desired,
    Deliveries,
}

/// Unprocessed effects, grouped by the task that waits for them.
#[derive(Debug)]
pub struct Changes {
    node: NodeId,
    state: Mutex<ChangeSets>,
    desired: Notify,
    deliveries: Notify,
    deliveries_work: Notify,
    nodes: Notify,
    rollout: Notify,
    tokens: Notify,
    token_sweep: Notify,
}

#[derive(Debug, Default)]
struct ChangeSets {
    desired: AgentSet,
    deliveries: AgentSet,
    dispatches_changed: bool,
    moved: BTreeSet<(InstanceUid, Fence)>,
}

impl Changes {
    /// Creates empty change sets for `node`.
    pub fn new(node: NodeId) -> Arc<Self> {
        Arc::new(Self {
            node,
            state: Mutex::default(),
            desired: Notify::new(),
            deliveries: Notify::new(),
            deliveries_work: Notify::new(),
            nodes: Notify::new(),
            rollout: Notify::new(),
            tokens: Notify::new(),
            token_sweep: Notify::new(),
        })
    }

    /// Waits until desired configurations may have changed or sessions have moved.
    pub async fn next_desired(&self) -> SessionChanges {
        loop {
            let changes = self.take_desired();
            if !changes.agents.is_empty() || !changes.moved.is_empty() {
                return changes;
            }
            self.desired.notified().await;
        }
    }

    /// Like [`Self::next_desired`], but does not wait.
    pub fn take_desired(&self) -> SessionChanges {
        let mut state = self.state.lock();
        SessionChanges { agents: std::mem::take(&mut state.desired), moved: std::mem::take(&mut state.moved) }
    }

    /// Waits until a rollout may have progressed.
    pub async fn next_rollout(&self) {
        self.rollout.notified().await;
    }

    /// Waits for delivery changes.
    pub async fn next_deliveries(&self) -> DeliveryChanges {
        loop {
            {
                let mut state = self.state.lock();
                if !state.deliveries.is_empty() || state.dispatches_changed {
                    return DeliveryChanges {
                        agents: std::mem::take(&mut state.deliveries),
                        dispatches_changed: std::mem::take(&mut state.dispatches_changed),
                    };
                }
            }
            self.deliveries.notified().await;
        }
    }

    /// Waits until dispatches or nodes have changed since the last call.
    pub async fn next_deliveries_work(&self) {
        self.deliveries_work.notified().await;
    }

    /// Waits until nodes have changed since the last call.
    pub async fn next_nodes(&self) {
        self.nodes.notified().await;
    }

    /// Waits until tokens have changed since the last call.
    pub async fn next_tokens(&self) {
        self.tokens.notified().await;
    }

    /// Like [`Self::next_tokens`], for the background task that deletes expired tokens.
    pub async fn next_token_sweep(&self) {
        self.token_sweep.notified().await;
    }

    /// Schedules a delivery check for an agent whose claim was just granted.
    pub fn agent_arrived(&self, uid: InstanceUid) {
        self.state.lock().deliveries.add(uid);
        self.deliveries.notify_one();
    }

    /// Schedules a check of the rollouts, for news that is not in the Raft log.
    pub fn check_rollouts(&self) {
        self.rollout.notify_one();
    }

    /// Schedules a check of the dispatches.
    pub fn check_dispatches(&self) {
        self.state.lock().dispatches_changed = true;
        self.deliveries.notify_one();
    }

    /// Schedules a check of all agents and dispatches, as after startup.
    pub fn check_all(&self) {
        {
            let mut state = self.state.lock();
            state.desired = AgentSet::All;
            state.deliveries = AgentSet::All;
            state.dispatches_changed = true;
        }
        self.desired.notify_one();
        self.deliveries.notify_one();
    }

    /// Adds an effect to the sets. Returns the kind of work that it adds.
    fn record_effect(&self, effect: &Effect) -> Option<Work> {
        let mut state = self.state.lock();
        match effect {
            Effect::SessionMoved { uid, from, fence } if *from == self.node => {
                state.moved.insert((*uid, *fence));
                Some(Work::Desired)
            }
            Effect::AgentChanged { uid, may_change_desired: true } => {
                state.desired.add(*uid);
                Some(Work::Desired)
            }
            Effect::GroupChanged { .. } => {
                state.desired = AgentSet::All;
                Some(Work::Desired)
            }
            Effect::DeliveryChanged { agent, .. } => {
                state.deliveries.add(*agent);
                Some(Work::Deliveries)
            }
            Effect::DispatchChanged { .. } => {
                state.dispatches_changed = true;
                Some(Work::Deliveries)
            }
            Effect::SessionMoved { .. }
            | Effect::AgentChanged { .. }
            | Effect::ConfigurationChanged { .. }
            | Effect::NodeChanged { .. }
            | Effect::TokensChanged
            | Effect::LeaseChanged { .. }
            | Effect::PeersChanged
            | Effect::RolloutChanged { .. } => None,
        }
    }
}

impl EffectSink for Changes {
    fn publish(&self, _index: u64, effects: Vec<Effect>) {
        let mut wake_desired = false;
        let mut wake_deliveries = false;
        for effect in &effects {
            match self.record_effect(effect) {
                Some(Work::Desired) => wake_desired = true,
                Some(Work::Deliveries) => wake_deliveries = true,
                None => {}
            }
            match effect {
                Effect::TokensChanged => {
                    self.tokens.notify_one();
                    self.token_sweep.notify_one();
                }
                Effect::DispatchChanged { .. } => self.deliveries_work.notify_one(),
                Effect::NodeChanged { .. } => {
                    self.deliveries_work.notify_one();
                    self.nodes.notify_one();
                }
                Effect::SessionMoved { .. }
                | Effect::AgentChanged { .. }
                | Effect::GroupChanged { .. }
                | Effect::ConfigurationChanged { .. }
                | Effect::DeliveryChanged { .. }
                | Effect::LeaseChanged { .. }
                | Effect::PeersChanged
                | Effect::RolloutChanged { .. } => {}
            }
        }
        if wake_desired {
            self.desired.notify_one();
        }
        if wake_deliveries {
            self.deliveries.notify_one();
        }
        if effects.iter().any(affects_rollout) {
            self.rollout.notify_one();
        }
    }

    /// Wakes every task, because the effects of entries covered by a snapshot are never published.
    fn fleet_replaced(&self, _index: u64) {
        self.check_all();
        self.rollout.notify_one();
        self.deliveries_work.notify_one();
        self.nodes.notify_one();
        self.tokens.notify_one();
        self.token_sweep.notify_one();
    }
}

/// Whether the effect may advance a rollout.
fn affects_rollout(effect: &Effect) -> bool {
    match effect {
        Effect::AgentChanged { .. }
        | Effect::GroupChanged { .. }
        | Effect::RolloutChanged { .. }
        | Effect::NodeChanged { .. } => true,
        Effect::SessionMoved { .. }
        | Effect::ConfigurationChanged { .. }
        | Effect::DispatchChanged { .. }
        | Effect::DeliveryChanged { .. }
        | Effect::TokensChanged
        | Effect::LeaseChanged { .. }
        | Effect::PeersChanged => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_with_too_many_agents_turns_into_all_agents() {
        let mut agents = AgentSet::default();
        for n in 0..=NAMED_AGENTS_MAX {
            agents.add(InstanceUid::from_u128(n as u128 + 1));
        }
        assert_eq!(agents, AgentSet::All);
    }

    #[tokio::test]
    async fn snapshot_wakes_every_task() {
        let changes = Changes::new(NodeId(1));
        changes.fleet_replaced(9);
        assert_eq!(changes.next_desired().await.agents, AgentSet::All);
        let DeliveryChanges { agents, dispatches_changed } = changes.next_deliveries().await;
        assert!(agents == AgentSet::All && dispatches_changed);
        changes.next_rollout().await;
        changes.next_deliveries_work().await;
        changes.next_nodes().await;
        changes.next_tokens().await;
        changes.next_token_sweep().await;
    }

    #[tokio::test]
    async fn changes_before_the_wait_are_not_missed() {
        let changes = Changes::new(NodeId(1));
        let uid = InstanceUid::from_u128(7);
        changes.publish(3, vec![Effect::AgentChanged { uid, may_change_desired: true }]);
        let SessionChanges { agents, moved } = changes.next_desired().await;
        assert_eq!(agents, AgentSet::Named(BTreeSet::from([uid])));
        assert!(moved.is_empty());
    }
}

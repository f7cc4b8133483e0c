//! The agents that use one socket.
//!
//! Most sockets carry one agent. It is stored inline, so that finding it follows no pointer.

use std::sync::Arc;

use ampora_ids::InstanceUid;
use smallvec::SmallVec;

use crate::sessions::agent::Agent;

/// A set of agents, sorted by uid.
#[derive(Debug, Default)]
pub(super) struct AttachedAgents(SmallVec<[(InstanceUid, Arc<Agent>); 1]>);

impl AttachedAgents {
    fn position(&self, uid: InstanceUid) -> Result<usize, usize> {
        self.0.binary_search_by_key(&uid.as_u128(), |(uid, _)| uid.as_u128())
    }

    pub(super) fn get(&self, uid: InstanceUid) -> Option<&Arc<Agent>> {
        Some(&self.0[self.position(uid).ok()?].1)
    }

    /// Adds an agent, or replaces the one with the same uid.
    pub(super) fn insert(&mut self, agent: Arc<Agent>) {
        match self.position(agent.uid) {
            Ok(at) => self.0[at].1 = agent,
            Err(at) => {
                self.0.reserve_exact(1);
                self.0.insert(at, (agent.uid, agent));
            }
        }
    }

    pub(super) fn remove(&mut self, uid: InstanceUid) {
        if let Ok(at) = self.position(uid) {
            self.0.remove(at);
        }
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(&Agent) -> bool) {
        self.0.retain(|(_, agent)| keep(agent));
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Agent>> {
        self.0.iter().map(|(_, agent)| agent)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

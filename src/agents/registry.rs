//! The agents that this node serves, by uid.
//!
//! The map is sharded to reduce lock contention, and ordered to make iteration deterministic.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::ids::InstanceUid;
use ampora_raft::records::Transport;
use parking_lot::RwLock;

use super::agent::Agent;

/// Enough to make contention rare, and few enough to iterate quickly.
const SHARDS: usize = 64;

type Shard = RwLock<BTreeMap<InstanceUid, Arc<Agent>>>;

/// A concurrent map from uid to agent.
#[derive(Debug)]
pub struct Registry {
    shards: [Shard; SHARDS],
}

/// The connection state of an agent, which is not replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Presence {
    /// Whether the agent has an open socket or is polling.
    pub connected: bool,
    /// The transport in use.
    pub transport: Transport,
    /// Wall time of its last message.
    pub seen_wall_ms: u64,
    /// The time since its last sign of life, scaled down for an agent that polls rarely.
    pub silent_ms: u64,
    /// Whether heartbeats are expected.
    pub heartbeats: bool,
}

impl Default for Registry {
    fn default() -> Self {
        Self {
            shards: std::array::from_fn(|_| RwLock::default()),
        }
    }
}

impl Registry {
    fn shard(&self, uid: InstanceUid) -> &Shard {
        // Version 7 UUIDs start with a timestamp, so use the last byte.
        &self.shards[usize::from(uid.as_bytes()[15]) % SHARDS]
    }

    /// The agent, when it is served here.
    pub fn get(&self, uid: InstanceUid) -> Option<Arc<Agent>> {
        self.shard(uid).read().get(&uid).cloned()
    }

    /// Runs `f` on the agent, creating it with `make` if necessary.
    ///
    /// The agent cannot be removed while `f` runs, so a connection never attaches to an
    /// unregistered agent.
    pub fn with<T>(
        &self,
        uid: InstanceUid,
        make: impl FnOnce() -> Agent,
        f: impl FnOnce(&Agent) -> T,
    ) -> (Arc<Agent>, T) {
        let shard = self.shard(uid);
        {
            let shard = shard.read();
            if let Some(agent) = shard.get(&uid) {
                return (agent.clone(), f(agent));
            }
        }
        // `make` reads the fleet, so call it without the lock.
        let created = Arc::new(make());
        let mut shard = shard.write();
        let agent = shard.entry(uid).or_insert(created);
        (agent.clone(), f(agent))
    }

    /// Removes the agent if `gone` returns `true` under the lock.
    pub fn remove_if(&self, uid: InstanceUid, gone: impl FnOnce(&Agent) -> bool) {
        let mut shard = self.shard(uid).write();
        if shard.get(&uid).is_some_and(|agent| gone(agent)) {
            shard.remove(&uid);
        }
    }

    /// The transport over which the agent is connected here.
    pub fn transport(&self, uid: InstanceUid) -> Option<Transport> {
        self.get(uid)?
            .with(|state| state.connected.then_some(state.transport))
    }

    /// All uids, shard by shard.
    pub fn uids(&self) -> Vec<InstanceUid> {
        self.shards
            .iter()
            .flat_map(|shard| shard.read().keys().copied().collect::<Vec<_>>())
            .collect()
    }

    /// Returns the connection state of an agent. `window_ms` is the configured heartbeat window.
    pub fn presence(&self, uid: InstanceUid, now_ms: u64, window_ms: u64) -> Option<Presence> {
        let agent = self.get(uid)?;
        Some(agent.with(|state| {
            Presence {
                connected: state.connected,
                transport: state.transport,
                seen_wall_ms: state.seen_wall_ms,
                silent_ms: state
                    .intervals
                    .relative_ms(now_ms.saturating_sub(state.last_seen_ms), window_ms),
                heartbeats: state.heartbeats,
            }
        }))
    }
}

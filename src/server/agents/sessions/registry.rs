//! The agents that this node serves, by uid.
//!
//! The map is sharded to reduce lock contention, and each shard is sorted for iteration to make that deterministic.

use std::borrow::Borrow;
use std::collections::{BTreeSet, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::records::Transport;
use ampora_ids::InstanceUid;
use ampora_time::{BootTime, WallTime};
use parking_lot::RwLock;

use super::agent::{Agent, ConnectionState, POLLS};

/// The number of shards: enough to make contention rare, and few enough to iterate quickly.
const SHARDS: usize = 64;

/// The number of visited agents after which a scan lets other tasks run, at the end of a shard.
const AGENTS_PER_YIELD: usize = 4096;

/// The pause between two periodic scans, per agent that they visit. A visit takes about half a microsecond.
const PAUSE_PER_AGENT: Duration = Duration::from_micros(30);

/// Returns the pause after a periodic scan of `agents`: the `usual` one, or longer if the scans would otherwise take
/// more than a few percent of a core.
pub(crate) fn pause_after_scan(usual: Duration, agents: usize) -> Duration {
    usual.max(PAUSE_PER_AGENT.saturating_mul(u32::try_from(agents).unwrap_or(u32::MAX)))
}

type Shard = RwLock<HashSet<ByUid>>;

/// An agent that is hashed and compared by its uid. A `HashMap` would store the uid again in each of its slots, half of
/// which are empty.
#[derive(Debug)]
struct ByUid(Arc<Agent>);

impl Borrow<InstanceUid> for ByUid {
    fn borrow(&self) -> &InstanceUid {
        &self.0.uid
    }
}

impl Hash for ByUid {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.uid.hash(hasher);
    }
}

impl PartialEq for ByUid {
    fn eq(&self, other: &Self) -> bool {
        self.0.uid == other.0.uid
    }
}

impl Eq for ByUid {}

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
    /// The wall time of the agent's last message.
    pub seen_at: WallTime,
    /// The time since the agent was last seen. For an agent that polls rarely, it is scaled down so that it can be
    /// compared with the configured heartbeat window.
    pub silent_ms: u64,
    /// Whether heartbeats are expected.
    pub expects_heartbeats: bool,
}

impl Presence {
    /// Describes an agent at the boot time `now`. `window_ms` is the configured heartbeat window.
    pub(crate) fn of(state: &ConnectionState, now: BootTime, window_ms: u64) -> Self {
        Self {
            connected: state.ownership.is_connected(),
            transport: state.transport,
            seen_at: state.seen_at,
            silent_ms: state.intervals.scaled_silence_ms(now.ms_since(state.silent_since()), window_ms),
            expects_heartbeats: state.expects_heartbeats,
        }
    }

    /// Returns whether the agent is connected, and its heartbeats are overdue.
    pub(crate) fn is_silent(&self, window_ms: u64) -> bool {
        self.connected && self.expects_heartbeats && self.silent_ms > window_ms
    }
}

impl Default for Registry {
    fn default() -> Self {
        Self { shards: std::array::from_fn(|_| RwLock::default()) }
    }
}

impl Registry {
    fn shard(&self, uid: InstanceUid) -> &Shard {
        // Version 7 UUIDs start with a timestamp, so the last byte is more evenly distributed than the first.
        &self.shards[usize::from(uid.as_bytes()[15]) % SHARDS]
    }

    /// Returns the agent if this node serves it.
    pub fn get(&self, uid: InstanceUid) -> Option<Arc<Agent>> {
        self.shard(uid).read().get(&uid).map(|agent| Arc::clone(&agent.0))
    }

    /// Returns the agent, creating it with `make` if necessary.
    ///
    /// An idle agent can be removed at any time, so check [`ConnectionState::is_removed`] before connecting it.
    pub fn get_or_insert(&self, uid: InstanceUid, make: impl FnOnce() -> Agent) -> Arc<Agent> {
        self.get(uid).unwrap_or_else(|| {
            // `make` reads the fleet, so call it without the lock.
            let created = Arc::new(make());
            let mut shard = self.shard(uid).write();
            let agent = shard.get(&uid).map_or(created, |agent| Arc::clone(&agent.0));
            shard.insert(ByUid(Arc::clone(&agent)));
            agent
        })
    }

    /// Removes the agent if `is_idle` returns `true`. The closure is called with the agent's lock held.
    pub fn remove_if(&self, uid: InstanceUid, is_idle: impl FnOnce(&mut ConnectionState) -> bool) {
        let mut shard = self.shard(uid).write();
        let flag_removed_if_idle = |state: &mut ConnectionState| {
            state.is_removed = is_idle(state);
            state.is_removed
        };
        if shard.get(&uid).is_some_and(|agent| agent.0.with(flag_removed_if_idle)) {
            shard.remove(&uid);
        }
    }

    /// Iterates over the agents of each shard, in no particular order. No lock is held between items.
    #[expect(clippy::disallowed_methods, reason = "the callers sort")]
    fn by_shard(&self) -> impl Iterator<Item = Vec<Arc<Agent>>> {
        self.shards.iter().map(|shard| shard.read().iter().map(|agent| Arc::clone(&agent.0)).collect())
    }

    /// Iterates over the agents whose state satisfies `test`. No lock is held between items.
    pub fn select(&self, test: impl Fn(&mut ConnectionState) -> bool) -> impl Iterator<Item = Arc<Agent>> {
        self.by_shard().flat_map(move |mut agents| {
            agents.retain(|agent| agent.with(&test));
            agents.sort_unstable_by_key(|agent| agent.uid);
            agents
        })
    }

    /// Visits all agents in no particular order. If they are many, other tasks run in between.
    async fn visit(&self, mut visit: impl FnMut(Arc<Agent>)) {
        let mut since_yield = 0;
        for agents in self.by_shard() {
            since_yield += agents.len();
            agents.into_iter().for_each(&mut visit);
            if since_yield >= AGENTS_PER_YIELD {
                since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
    }

    /// Like [`Self::select`], for a test that few agents satisfy. Other tasks can run during the search.
    pub async fn find(&self, test: impl Fn(&mut ConnectionState) -> bool) -> Vec<Arc<Agent>> {
        let mut found = Vec::new();
        self.visit(|agent| found.extend(agent.with(&test).then_some(agent))).await;
        found.sort_unstable_by_key(|agent| agent.uid);
        found
    }

    /// Returns all uids, so that those of one connection are neighbors.
    pub async fn uids_by_connection(&self) -> Vec<InstanceUid> {
        let mut keys = Vec::new();
        self.visit(|agent| keys.push((agent.with(|state| state.last_connection), agent.uid))).await;
        keys.sort_unstable();
        keys.into_iter().map(|(_, uid)| uid).collect()
    }

    /// Returns the transport over which the agent is connected to this node.
    pub fn transport(&self, uid: InstanceUid) -> Option<Transport> {
        self.get(uid)?.with(|state| state.ownership.is_connected().then_some(state.transport))
    }

    /// Returns all uids, shard by shard.
    #[expect(clippy::disallowed_methods, reason = "each shard is sorted")]
    pub fn uids(&self) -> Vec<InstanceUid> {
        let mut uids = Vec::new();
        for shard in &self.shards {
            let start = uids.len();
            uids.extend(shard.read().iter().map(|agent| agent.0.uid));
            uids[start..].sort_unstable_by_key(InstanceUid::as_u128);
        }
        uids
    }

    /// Returns the number of connections that agents use. A polling agent counts as one, and so does a gateway.
    pub fn connection_count(&self) -> usize {
        let mut polling = 0;
        let mut sockets = BTreeSet::new();
        for agent in self.select(|state| state.ownership.is_connected()) {
            match agent.lock().ownership.connection() {
                Some(POLLS) => polling += 1,
                socket => sockets.extend(socket),
            }
        }
        polling + sockets.len()
    }

    /// Returns the number of agents.
    pub fn count(&self) -> usize {
        self.shards.iter().map(|shard| shard.read().len()).sum()
    }

    /// Returns the connection state of an agent. `window_ms` is the configured heartbeat window.
    pub fn presence(&self, uid: InstanceUid, now: BootTime, window_ms: u64) -> Option<Presence> {
        let agent = self.get(uid)?;
        Some(agent.with(|state| Presence::of(state, now, window_ms)))
    }
}

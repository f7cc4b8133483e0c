//! The state of each agent that this node serves, and the registry that holds it.
//!
//! [`agent::Agent`] combines an agent's OpAMP session, its connection and its [`ownership`]. The higher modules change
//! that state under the agent's lock. This module also notices agents that are silent or have not described themselves.

pub mod agent;
pub(crate) mod downloads;
pub mod full_states;
pub mod interval;
pub(crate) mod last_reported;
pub mod last_seen;
pub mod ownership;
pub mod registry;
pub(crate) mod scrubbing;
pub mod silence;
pub mod source;
pub mod undescribed;
pub mod wake;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_base::net::limits::{ActiveTeams, SharedWork};
use ampora_fleet::records::{AgentRecord, ConfigStatus, Transport};
use ampora_ids::{ConfigHash, InstanceUid, RolloutId};
use ampora_proto::session::{ConnectionKey, Outgoing, OwnTelemetry, SharedHash, StoredState, still_unhealthy};
use ampora_proto::wire;
use ampora_time::BootTime;
use parking_lot::{Mutex, RwLock};

use self::agent::{Agent, ConnectionState};
use self::full_states::FullStateLimiter;
use self::registry::{Presence, Registry};
use self::scrubbing::Scrubbing;
use crate::node::LocalNode;

/// The interval between checks whether the release of an idle agent has been committed.
const RELEASE_CHECK_MS: u64 = 500;

/// The agents of this node, with the deadlines and requests that wait for them.
#[derive(Debug)]
pub struct Sessions {
    pub(crate) node: Arc<LocalNode>,
    /// Agents served here.
    pub registry: Registry,
    /// The next deadline of each session, in boot time. Outdated entries are harmless.
    pub timers: Mutex<BTreeSet<(BootTime, InstanceUid)>>,
    /// The rate limiter for full state requests.
    pub full_states: FullStateLimiter,
    /// The teams that have a connection to this node.
    pub(crate) teams: ActiveTeams,
    /// The work that the messages of each team cause.
    pub(crate) work: SharedWork,
    /// The agents whose restart would discard a queue. An entry outlasts a reconnect.
    pub(crate) stuck_queues: RwLock<BTreeMap<InstanceUid, StuckQueue>>,
    /// The agents that lack a package.
    pub(crate) downloads: Mutex<downloads::Downloads>,
    /// The locks and caches for removing secrets from reports.
    pub(crate) scrubbing: Scrubbing,
    /// A small cache that lets sessions share one allocation of their desired hash: the latest hash for each first
    /// byte.
    hashes: Mutex<BTreeMap<u8, SharedHash>>,
}

/// A queue in the memory of a collector, from which the exporter sends nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StuckQueue {
    /// The rollout that is known to change that exporter, and so may repair it.
    pub(crate) altered_by: Option<RolloutId>,
}

impl Sessions {
    pub(crate) fn new(node: Arc<LocalNode>, full_states: FullStateLimiter) -> Self {
        let teams = ActiveTeams::default();
        Self {
            node,
            registry: Registry::default(),
            timers: Mutex::default(),
            full_states,
            work: SharedWork::new(&teams, ampora_base::process::processors()),
            teams,
            stuck_queues: RwLock::default(),
            downloads: Mutex::default(),
            scrubbing: Scrubbing::default(),
            hashes: Mutex::default(),
        }
    }

    /// Sends the offers that this node could not make, such as for lack of the secrets key.
    pub fn repeat_omitted_offers(&self) {
        self.registry.select(|state| state.session.repeat_omitted_offer()).for_each(|agent| agent.wake());
    }

    /// Returns the agent from the registry. A missing agent is added, with a session restored from its fleet record.
    pub(crate) fn agent(&self, uid: InstanceUid, transport: Transport) -> Arc<Agent> {
        self.registry.get_or_insert(uid, || {
            let view = self.node.consensus.view();
            let record = view.fleet.agent_record(uid);
            let stored = record.map_or_else(StoredState::default, |record| stored_state(record));
            Agent::new(uid, &stored, transport)
        })
    }

    /// Returns the connection state of an agent.
    pub fn presence(&self, uid: InstanceUid) -> Option<Presence> {
        let window_ms = self.node.settings.heartbeat_window_ms;
        self.registry.presence(uid, self.node.clock.boot_time(), window_ms)
    }

    /// Moves the agent's timer to the next deadline of its session. An idle agent gets a timer that eventually removes
    /// it from the registry.
    pub(crate) fn schedule(&self, uid: InstanceUid, state: &mut ConnectionState) {
        let release_check = state.is_idle().then(|| self.node.clock.boot_time() + RELEASE_CHECK_MS);
        let at = release_check.or_else(|| state.session.poll_timeout()).unwrap_or(BootTime::MAX);
        if at != state.timer_at {
            let mut timers = self.timers.lock();
            timers.remove(&(std::mem::replace(&mut state.timer_at, at), uid));
            timers.extend((at != BootTime::MAX).then_some((at, uid)));
        }
    }

    /// Takes the next server-initiated message for an agent on the socket `connection`.
    pub fn next_unsolicited(&self, agent: &Agent, connection: ConnectionKey, now: BootTime) -> Option<Outgoing> {
        let mut state = agent.lock();
        let is_owned = state.ownership.is_owned();
        state.session.set_owned(is_owned);
        let outgoing = state.ownership.uses(connection).then(|| state.session.next_unsolicited(now))?;
        // A session has no deadlines for offers while the node may not act.
        self.schedule(agent.uid, &mut state);
        outgoing
    }

    /// Returns a hash whose memory the sessions with the same desired configuration share.
    pub(crate) fn intern_hash(&self, ConfigHash(hash): ConfigHash) -> SharedHash {
        let mut hashes = self.hashes.lock();
        let shared = hashes.entry(hash[0]).or_default();
        if **shared != hash {
            *shared = hash.into();
        }
        Arc::clone(shared)
    }

    /// Requests the full state of agents whose reports were lost, subject to the rate limit.
    pub(crate) fn request_full_states(&self, uids: BTreeSet<InstanceUid>) {
        for uid in uids {
            let Some(agent) = self.registry.get(uid) else {
                continue;
            };
            agent.with(|state| self.request_full_state(uid, state));
        }
    }

    /// Requests the full state of an agent as soon as the rate limit allows, without waiting for its next message.
    pub(crate) fn request_full_state(&self, uid: InstanceUid, state: &mut ConnectionState) {
        state.session.request_full_state();
        self.full_states.defer(state.quota_key(&self.node, Some(uid)), uid);
    }
}

/// Extracts the initial session state from a fleet record.
fn stored_state(record: &AgentRecord) -> StoredState {
    let config = &record.config;
    StoredState {
        known: true,
        last_sequence: record.released().and_then(|released| released.last_sequence),
        capabilities: record.capabilities,
        has_description: record.is_described(),
        reported_hash: config.reported_hash.clone().map(Into::into),
        status: match config.status {
            ConfigStatus::Unset => wire::RemoteConfigStatuses::Unset,
            ConfigStatus::Applied => wire::RemoteConfigStatuses::Applied,
            ConfigStatus::Applying => wire::RemoteConfigStatuses::Applying,
            ConfigStatus::Failed => wire::RemoteConfigStatuses::Failed,
        },
        failed_hash: config.refused_hash().map(|hash| hash.0),
        sent_hash: config.sent_hash.map(|hash| hash.0),
        sent_telemetry: (record.rollout_history.telemetry.as_ref())
            .map(|offer| OwnTelemetry { credential_tag: offer.credential_tag, has_logs: offer.has_logs }),
        custom_capabilities: record.custom_capability_names().map(ToString::to_string).collect(),
        has_more_custom_capabilities: record.has_more_custom_capabilities(),
        unhealthy: record
            .health
            .as_ref()
            .filter(|health| !health.healthy)
            .map(|health| still_unhealthy(&health.last_error, &health.status)),
    }
}

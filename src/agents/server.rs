//! The state shared by all tasks that serve agents, and the handling of disconnects.
//!
//! This module is independent of the transports, which pass messages through [`super::exchange`].

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ampora_proto::identity::Aliases;
use ampora_proto::session::{ConnectionKey, Known, Session, still_unhealthy};
use ampora_proto::wire;
use ampora_raft::consensus::Consensus;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{AgentRecord, ConfigStatus, ReleaseReason, Transport};
use ampora_raft::time::Clock;
use parking_lot::Mutex;

use super::agent::{Agent, State};
use super::agent_types::AgentTypes;
use super::batches::{Author, Batches};
use super::bodies::{ReportedBodies, Reporter};
use super::changes::Changes;
use super::delivery::Evidence;
use super::delivery::accepted::Accepted;
use super::forward::Elsewhere;
use super::full_states::FullStates;
use super::liveness::{Liveness, Renewals};
use super::offers::Offers;
use super::registry::{Presence, Registry};
use super::sockets::Sockets;
use super::takeovers::Takeovers;
use crate::access::attempts::Attempts;
use crate::entropy::Entropy;
use crate::history::queue::Queue;
use crate::history::said::Ended;
use crate::tasks::Tasks;

/// The interval between checks whether a release has been committed.
const RELEASE_LOOK_MS: u64 = 500;

/// The settings for serving agents.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `opamp.max_message_bytes`, both directions.
    pub message_bytes_max: usize,
    /// `opamp.heartbeat_window_seconds`.
    pub heartbeat_window_ms: u64,
    /// `opamp.auth: token`: agents need an enrollment token.
    pub needs_token: bool,
    /// `agents.max_per_token`.
    pub agents_per_token_max: Option<u32>,
}

/// Serves the agents connected to this node.
pub struct AgentServer {
    /// The log and the fleet.
    pub consensus: Consensus,
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub entropy: Entropy,
    /// Background tasks, such as pending claims and lease renewal.
    pub tasks: Tasks,
    /// This node.
    pub author: Author,
    /// This node's epoch and liveness lease.
    pub liveness: Liveness,
    /// Renews the liveness lease.
    pub renewals: Arc<dyn Renewals>,
    /// The configuration.
    pub settings: Settings,
    /// Agents served here.
    pub registry: Registry,
    /// Claims, releases and reports on their way to the log.
    pub batches: Arc<Batches>,
    /// Unprocessed effects of `apply`.
    pub changes: Arc<Changes>,
    /// Delivery outcomes that are not committed yet.
    pub evidence: Evidence,
    /// Dispatches that are still to be counted.
    pub accepted: Accepted,
    /// Encoded configurations.
    pub offers: Offers,
    /// Bodies that agents reported.
    pub bodies: ReportedBodies,
    /// Session deadlines in boot time. Outdated entries are harmless.
    pub timers: Mutex<BTreeSet<(u64, InstanceUid)>>,
    /// The client for other nodes, once it is available.
    pub elsewhere: OnceLock<Arc<dyn Elsewhere>>,
    /// Sessions recently taken from other nodes.
    pub takeovers: Takeovers,
    /// Replacement uids issued to agents.
    pub aliases: Mutex<Aliases>,
    /// Agent types that have a metric label.
    pub agent_types: AgentTypes,
    /// Open sockets by enrollment token.
    pub sockets: Sockets,
    /// Failed authentication attempts by client.
    pub attempts: Attempts,
    /// The rate limiter for full state requests.
    pub full_states: FullStates,
    /// Agents whose full state request was deferred.
    pub unasked: Mutex<BTreeSet<InstanceUid>>,
    /// Events waiting to be written to history.
    pub history: Queue,
}

impl std::fmt::Debug for AgentServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Room")
            .field("author", &self.author)
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl AgentServer {
    /// Whether offers, commands and marks may be sent. Without a valid lease, a node only
    /// acknowledges messages.
    pub fn may_act(&self) -> bool {
        self.liveness.may_act(self.clock.boot_ms())
    }

    /// Returns the context for storing the agent's bodies.
    pub fn reporter(&self, uid: InstanceUid) -> Reporter {
        let view = self.consensus.view();
        let record = view.fleet.agent_record(uid);
        Reporter::new(uid, record.map(|record| &**record), self.clock.boot_ms())
    }

    /// Runs `f` on the agent's state, first restoring its session from the fleet if necessary. The
    /// agent stays registered unless `f` leaves it idle.
    pub fn with_agent<T>(
        &self,
        uid: InstanceUid,
        transport: Transport,
        f: impl FnOnce(&mut State) -> T,
    ) -> (Arc<Agent>, T) {
        self.registry.with(
            uid,
            || {
                let view = self.consensus.view();
                let record = view.fleet.agent_record(uid);
                let is_recorded = record.is_some();
                let known = record.map_or_else(Known::default, |record| known(record));
                let agent = Agent::new(uid, Session::new(uid, &known), transport);
                agent.with(|state| state.recorded = is_recorded);
                agent
            },
            |agent| agent.with(f),
        )
    }

    /// Handles a disconnect. Releases the session unless the agent already uses another connection.
    pub fn leave(&self, agent: &Agent, connection: ConnectionKey, reason: ReleaseReason) {
        let released = agent.with(|state| {
            state.holder.connection_gone(connection);
            state
                .displaced
                .take_if(|displaced| *displaced == connection);
            if state.link.as_ref().map(|link| link.connection) != Some(connection) {
                return None;
            }
            state.link = None;
            state.connected = false;
            state.latest = None;
            state.empty_messages = 0;
            state.session.connection_lost(connection);
            self.arm(agent.uid, state.session.poll_timeout());
            let Some(fence) = state.fence.take() else {
                self.unsay(agent.uid, state);
                return None;
            };
            self.ended(
                agent.uid,
                state,
                fence,
                Ended::released(reason, self.author.node),
            );
            state.session.set_owned(false);
            Some((fence, state.session.complete_to()))
        });
        if let Some((fence, last_sequence)) = released {
            self.batches
                .release(agent.uid, fence, reason, last_sequence);
        }
        self.drop_if_idle(agent.uid);
    }

    /// Drops the reports of an agent that disconnected before its claim was granted, since another
    /// node may get newer ones. The next owner requests the full state.
    pub(super) fn unsay(&self, uid: InstanceUid, state: &mut State) {
        state.words.forget();
        if self.batches.unsay(uid) {
            state.session.request_full_state();
        }
    }

    /// Records a pong on the agent's socket.
    pub fn sign_of_life(&self, agent: &Agent, connection: ConnectionKey) {
        let now_ms = self.clock.boot_ms();
        agent.with(|state| {
            let here = state.link.as_ref().map(|link| link.connection) == Some(connection);
            if here {
                state.alive_ms = now_ms;
            }
            // Pongs keep an agent from going stale only if no heartbeats are expected.
            if here && !state.heartbeats {
                state.heard_ms = now_ms;
            }
        });
    }

    /// Returns the connection state of an agent.
    pub fn presence(&self, uid: InstanceUid) -> Option<Presence> {
        let window_ms = self.settings.heartbeat_window_ms;
        self.registry.presence(uid, self.clock.boot_ms(), window_ms)
    }

    /// Keeps a polling agent from going stale during a retry delay that the server requested
    /// (C-306).
    pub fn excuse(&self, agent: &Agent, wait: Duration) {
        let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        let until_ms = self.clock.boot_ms().saturating_add(wait_ms);
        agent.with(|state| {
            if state.connected && state.transport == Transport::Http {
                state.heard_ms = state.heard_ms.max(until_ms);
            }
        });
    }

    /// Removes an idle agent from the registry once its release is committed. An agent that
    /// reconnects earlier keeps its session state.
    pub fn drop_if_idle(&self, uid: InstanceUid) {
        let view = self.consensus.view();
        let session = view
            .fleet
            .agent_record(uid)
            .and_then(|record| record.session);
        let held = session.is_some_and(|session| {
            session.node == self.author.node && session.epoch == self.liveness.epoch()
        });
        let mut waits = false;
        self.registry.remove_if(uid, |agent| {
            agent.with(|state| {
                let served = state.connected
                    || state.claiming
                    || state.fence.is_some()
                    || state.displaced.is_some();
                let idle = !served && state.session.can_drop();
                waits = idle && held;
                idle && !held
            })
        });
        if waits {
            self.arm(uid, Some(self.clock.boot_ms() + RELEASE_LOOK_MS));
        }
    }

    /// Moves an agent's record to its new uid (C-068).
    pub fn rename(&self, from: InstanceUid, to: InstanceUid) {
        // The outcome is irrelevant: a concurrent rename has the same result.
        drop(self.batches.rename(from, to));
    }

    /// Schedules a timer for the agent's session.
    pub fn arm(&self, uid: InstanceUid, at_ms: Option<u64>) {
        if let Some(at_ms) = at_ms {
            self.timers.lock().insert((at_ms, uid));
        }
    }
}

/// Extracts the initial session state from a fleet record.
fn known(record: &AgentRecord) -> Known {
    let config = &record.config;
    Known {
        known: true,
        last_sequence: record.released.and_then(|released| released.last_sequence),
        capabilities: record.capabilities,
        has_description: record.is_described(),
        reported_hash: config.reported_hash.clone().map(Into::into),
        status: match config.status {
            ConfigStatus::Unset => wire::RemoteConfigStatuses::Unset,
            ConfigStatus::Applied => wire::RemoteConfigStatuses::Applied,
            ConfigStatus::Applying => wire::RemoteConfigStatuses::Applying,
            ConfigStatus::Failed => wire::RemoteConfigStatuses::Failed,
        },
        failed_hash: config.failed_hash.map(|hash| hash.0),
        sent_hash: config.sent_hash.map(|hash| hash.0),
        custom_capabilities: record
            .custom_capability_names()
            .map(ToString::to_string)
            .collect(),
        has_more_custom_capabilities: record.has_more_custom_capabilities(),
        unhealthy: record
            .health
            .as_ref()
            .filter(|health| !health.healthy)
            .map(|health| still_unhealthy(&health.last_error, &health.status)),
    }
}

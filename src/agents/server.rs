//! The state shared by all tasks that serve agents, and the handling of disconnects.
//!
//! This module is independent of the transports, which pass messages through [`super::exchange`].

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ampora_proto::identity::Aliases;
use ampora_proto::session::{ConnectionKey, Session, StoredState, still_unhealthy};
use ampora_proto::wire;
use ampora_raft::consensus::Consensus;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{AgentRecord, ConfigStatus, ReleaseReason, Transport};
use ampora_raft::time::Clock;
use parking_lot::Mutex;

use super::agent::{Agent, ConnectionState};
use super::agent_types::AgentTypes;
use super::batches::{Batcher, Proposer};
use super::bodies::{BodyReporter, ReportedBodies};
use super::capacity::Capacity;
use super::changes::Changes;
use super::delivery::PendingMarks;
use super::delivery::accepted::AcceptedDispatches;
use super::forward::RemoteNodes;
use super::full_states::FullStateLimiter;
use super::liveness::{LeaseRenewer, LocalLiveness};
use super::offers::OfferCache;
use super::registry::{Presence, Registry};
use super::sockets::SocketsByToken;
use super::takeovers::Takeovers;
use crate::access::attempts::FailedAttempts;
use crate::entropy::Entropy;
use crate::history::event::DisconnectReason;
use crate::history::queue::HistoryQueue;
use crate::tasks::Tasks;

/// The interval between checks whether a release has been committed.
const RELEASE_CHECK_MS: u64 = 500;

/// The settings for serving agents.
#[derive(Clone, Copy, Debug)]
pub struct AgentSettings {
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
    pub proposer: Proposer,
    /// This node's epoch and liveness lease.
    pub liveness: LocalLiveness,
    /// Renews the liveness lease.
    pub renewals: Arc<dyn LeaseRenewer>,
    /// The configuration.
    pub settings: AgentSettings,
    /// Agents served here.
    pub registry: Registry,
    /// Claims, releases and reports on their way to the log.
    pub batches: Arc<Batcher>,
    /// Unprocessed effects of `apply`.
    pub changes: Arc<Changes>,
    /// Delivery outcomes that are not committed yet.
    pub pending_marks: PendingMarks,
    /// Dispatches that are still to be counted.
    pub accepted: AcceptedDispatches,
    /// Encoded configurations.
    pub offers: OfferCache,
    /// Bodies that agents reported.
    pub bodies: ReportedBodies,
    /// Session deadlines in boot time. Outdated entries are harmless.
    pub timers: Mutex<BTreeSet<(u64, InstanceUid)>>,
    /// The client for other nodes, once it is available.
    pub remote_nodes: OnceLock<Arc<dyn RemoteNodes>>,
    /// Sessions recently taken from other nodes.
    pub takeovers: Takeovers,
    /// Disconnected agents that can make room for new ones.
    pub capacity: Capacity,
    /// Replacement uids issued to agents.
    pub aliases: Mutex<Aliases>,
    /// Agent types that have a metric label.
    pub agent_types: AgentTypes,
    /// Open sockets by enrollment token.
    pub sockets: SocketsByToken,
    /// Failed authentication attempts by client.
    pub attempts: FailedAttempts,
    /// The rate limiter for full state requests.
    pub full_states: FullStateLimiter,
    /// Agents whose full state request was deferred.
    pub deferred_full_states: Mutex<BTreeSet<InstanceUid>>,
    /// Events waiting to be written to history.
    pub history: HistoryQueue,
}

impl std::fmt::Debug for AgentServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AgentServer")
            .field("proposer", &self.proposer)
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
    pub fn reporter(&self, uid: InstanceUid) -> BodyReporter {
        let view = self.consensus.view();
        let record = view.fleet.agent_record(uid);
        BodyReporter::new(uid, record.map(|record| &**record), self.clock.boot_ms())
    }

    /// Runs `f` on the agent's state, first restoring its session from the fleet if necessary. The
    /// agent stays registered unless `f` leaves it idle.
    pub fn with_agent<T>(
        &self,
        uid: InstanceUid,
        transport: Transport,
        f: impl FnOnce(&mut ConnectionState) -> T,
    ) -> (Arc<Agent>, T) {
        self.registry.with(
            uid,
            || {
                let view = self.consensus.view();
                let record = view.fleet.agent_record(uid);
                let is_recorded = record.is_some();
                let known = record.map_or_else(StoredState::default, |record| stored_state(record));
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
            self.schedule(agent.uid, state.session.poll_timeout());
            let Some(fence) = state.fence.take() else {
                self.discard_pending(agent.uid, state);
                return None;
            };
            self.record_disconnected(
                agent.uid,
                state,
                fence,
                DisconnectReason::released(reason, self.proposer.node),
            );
            state.session.set_owned(false);
            Some((fence, state.session.resumable_sequence()))
        });
        if let Some((fence, last_sequence)) = released {
            self.batches
                .release(agent.uid, fence, reason, last_sequence);
        }
        self.drop_if_idle(agent.uid);
    }

    /// Drops the reports of an agent that disconnected before its claim was granted, since another
    /// node may get newer ones. The next owner requests the full state.
    pub(super) fn discard_pending(&self, uid: InstanceUid, state: &mut ConnectionState) {
        state.last_reported.forget();
        if self.batches.discard_pending(uid) {
            state.session.request_full_state();
        }
    }

    /// Records a pong on the agent's socket.
    pub fn record_pong(&self, agent: &Agent, connection: ConnectionKey) {
        let now_ms = self.clock.boot_ms();
        agent.with(|state| {
            let is_linked = state.link.as_ref().map(|link| link.connection) == Some(connection);
            if is_linked {
                state.alive_ms = now_ms;
            }
            // Pongs keep an agent from going stale only if no heartbeats are expected.
            if is_linked && !state.heartbeats {
                state.last_seen_ms = now_ms;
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
    pub fn extend_deadline(&self, agent: &Agent, wait: Duration) {
        let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        let until_ms = self.clock.boot_ms().saturating_add(wait_ms);
        agent.with(|state| {
            if state.connected && state.transport == Transport::Http {
                state.last_seen_ms = state.last_seen_ms.max(until_ms);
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
        let is_owner = session.is_some_and(|session| {
            session.node == self.proposer.node && session.epoch == self.liveness.epoch()
        });
        let mut awaits_release = false;
        self.registry.remove_if(uid, |agent| {
            agent.with(|state| {
                let served = state.connected
                    || state.claiming
                    || state.fence.is_some()
                    || state.displaced.is_some();
                let idle = !served && state.session.can_drop();
                awaits_release = idle && is_owner;
                idle && !is_owner
            })
        });
        if awaits_release {
            self.schedule(uid, Some(self.clock.boot_ms() + RELEASE_CHECK_MS));
        }
    }

    /// Moves an agent's record to its new uid (C-068).
    pub fn rename(&self, from: InstanceUid, to: InstanceUid) {
        // The outcome is irrelevant: a concurrent rename has the same result.
        drop(self.batches.rename(from, to));
    }

    /// Schedules a timer for the agent's session.
    pub fn schedule(&self, uid: InstanceUid, at_ms: Option<u64>) {
        if let Some(at_ms) = at_ms {
            self.timers.lock().insert((at_ms, uid));
        }
    }
}

/// Extracts the initial session state from a fleet record.
fn stored_state(record: &AgentRecord) -> StoredState {
    let config = &record.config;
    StoredState {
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

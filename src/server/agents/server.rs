//! The state shared by all tasks that serve agents.
//!
//! This module is independent of the transports, which pass messages through [`super::exchange`].

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU16};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ampora_base::access::attempts::FailedAttempts;
use ampora_base::config::{Auth, Config};
use ampora_base::entropy::Entropy;
use ampora_base::tasks::Tasks;
use ampora_fleet::records::{AgentRecord, ConfigStatus, SessionRecord, Transport};
use ampora_history::queue::HistoryQueue;
use ampora_ids::{Fence, InstanceUid};
use ampora_proto::identity::Aliases;
use ampora_proto::session::{OwnTelemetry, StoredState, still_unhealthy};
use ampora_proto::wire;
use ampora_raft::Consensus;
use ampora_secrets::Vault;
use ampora_time::{BootTime, Clock};
use parking_lot::Mutex;

use super::admission::SocketQueue;
use super::agent::Agent;
use super::agent_types::AgentTypes;
use super::batches::{Batcher, Proposer};
use super::bodies::{BodyReporter, BodyScope, ReportedBodies};
use super::capacity::Capacity;
use super::changes::Changes;
use super::components::KnownComponents;
use super::connection_settings::heartbeat_seconds;
use super::delivery::PendingMarks;
use super::delivery::accepted::AcceptedDispatches;
use super::forward::RemoteNodes;
use super::full_states::FullStateLimiter;
use super::issuance::Issuance;
use super::liveness::{LeaseRenewer, LocalLiveness};
use super::offers::OfferCache;
use super::registry::{Presence, Registry};
use super::sockets::OpenSockets;
use super::source::MessageSource;
use super::takeovers::Takeovers;
use crate::flow::Telemetry;

/// The settings for serving agents.
#[derive(Clone, Debug)]
pub struct AgentSettings {
    /// `opamp.max_message_bytes`, which limits both received and sent messages.
    pub message_bytes_max: usize,
    /// `opamp.heartbeat_window_seconds`.
    pub heartbeat_window_ms: u64,
    /// `opamp.auth: token`: agents need an enrollment token.
    pub needs_token: bool,
    /// `agents.max_per_token`.
    pub agents_per_token_max: Option<u32>,
    /// `opamp.path`.
    pub path: String,
    /// `opamp.heartbeat_interval_seconds`.
    pub heartbeat_interval: Option<Duration>,
    /// `opamp.heartbeat_budget_per_second`.
    pub heartbeat_budget: u32,
    /// `agents.certificate_lifetime_seconds`.
    pub certificate_lifetime_ms: u64,
}

impl From<&Config> for AgentSettings {
    fn from(config: &Config) -> Self {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Self {
            message_bytes_max: usize::try_from(config.opamp.max_message_bytes).unwrap_or(usize::MAX),
            heartbeat_window_ms: ms(config.opamp.heartbeat_window),
            needs_token: config.opamp.auth == Some(Auth::Token),
            agents_per_token_max: config.agents.max_per_token,
            path: config.opamp.path.clone(),
            heartbeat_interval: config.opamp.heartbeat_interval,
            heartbeat_budget: config.opamp.heartbeat_budget_per_second,
            certificate_lifetime_ms: ms(config.agents.certificate_lifetime),
        }
    }
}

impl Default for AgentSettings {
    fn default() -> Self {
        Self::from(&Config::default())
    }
}

/// The parts of an [`AgentServer`] that differ between production, the simulator and tests.
pub struct ServerParts {
    /// The replicated log and the state that results from it (the fleet).
    pub consensus: Consensus,
    /// The keys that open the values of secrets.
    pub vault: Arc<Vault>,
    /// The source of boot time and wall time.
    pub clock: Arc<dyn Clock>,
    /// The source of random numbers.
    pub entropy: Entropy,
    /// This node's ID and the agent limit that it proposes with claims.
    pub proposer: Proposer,
    /// This node's epoch and liveness lease.
    pub liveness: LocalLiveness,
    /// Renews the liveness lease.
    pub renewals: Arc<dyn LeaseRenewer>,
    /// The settings for serving agents.
    pub settings: AgentSettings,
    /// Changes to the fleet that this node's tasks have not processed yet.
    pub changes: Arc<Changes>,
    /// The store for large reports, such as effective configurations and health trees.
    pub bodies: ReportedBodies,
    /// The rate limiter for full state requests.
    pub full_states: FullStateLimiter,
    /// Events waiting to be written to history.
    pub history: HistoryQueue,
}

/// Serves the agents connected to this node.
pub struct AgentServer {
    /// The replicated log and the state that results from it (the fleet).
    pub consensus: Consensus,
    /// The keys that open the values of secrets.
    pub vault: Arc<Vault>,
    /// The source of boot time and wall time.
    pub clock: Arc<dyn Clock>,
    /// The source of random numbers.
    pub entropy: Entropy,
    /// Background tasks, such as pending claims and lease renewal.
    pub tasks: Tasks,
    /// This node's ID and the agent limit that it proposes with claims.
    pub proposer: Proposer,
    /// This node's epoch and liveness lease.
    pub liveness: LocalLiveness,
    /// Renews the liveness lease.
    pub renewals: Arc<dyn LeaseRenewer>,
    /// The settings for serving agents.
    pub settings: AgentSettings,
    /// Agents served here.
    pub registry: Registry,
    /// Claims, releases and reports that wait to be proposed to the log.
    pub batches: Arc<Batcher>,
    /// New sockets that wait until the node can record their agents.
    pub(crate) admission: SocketQueue,
    /// Changes to the fleet that this node's tasks have not processed yet.
    pub changes: Arc<Changes>,
    /// Delivery outcomes that are not committed yet.
    pub pending_marks: PendingMarks,
    /// Dispatches that this node accepted and whose deliveries it has not counted yet.
    pub accepted: AcceptedDispatches,
    /// Encoded configurations.
    pub offers: OfferCache,
    /// The store for large reports, such as effective configurations and health trees.
    pub bodies: ReportedBodies,
    /// Session deadlines in boot time. Outdated entries are harmless.
    pub timers: Mutex<BTreeSet<(BootTime, InstanceUid)>>,
    /// The client for other nodes, once it is available.
    pub remote_nodes: OnceLock<Arc<dyn RemoteNodes>>,
    /// Sessions recently taken from other nodes.
    pub takeovers: Takeovers,
    /// Disconnected agents that can be removed to make room for new ones.
    pub capacity: Capacity,
    /// Replacement uids issued to agents.
    pub aliases: Mutex<Aliases>,
    /// Whether `aliases` may have entries. It is only written while `aliases` is locked, and lets most messages avoid
    /// that lock.
    pub has_aliases: AtomicBool,
    /// Agent types that have their own label value in metrics.
    pub agent_types: AgentTypes,
    /// Open sockets with their principals.
    pub sockets: OpenSockets,
    /// The state for issuing credentials.
    pub issuance: Issuance,
    /// The heartbeat interval to offer, in seconds; 0 for none.
    pub heartbeat_seconds: AtomicU16,
    /// Failed authentication attempts by client.
    pub attempts: FailedAttempts,
    /// The rate limiter for full state requests.
    pub full_states: FullStateLimiter,
    /// Agents whose full state request was deferred.
    pub deferred_full_states: Mutex<BTreeSet<InstanceUid>>,
    /// The lists of components that agents need not send again.
    pub(crate) known_components: KnownComponents,
    /// Agents that this node has claimed, and whose bodies it may lack.
    pub arrivals: Mutex<BTreeSet<InstanceUid>>,
    /// Events waiting to be written to history.
    pub history: HistoryQueue,
    /// The own metrics and logs of agents.
    pub telemetry: Telemetry,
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
    /// Creates a server without agents.
    pub fn new(parts: ServerParts) -> Arc<Self> {
        Arc::new(Self {
            batches: Arc::new(Batcher::new(parts.liveness.epoch())),
            issuance: Issuance::new(parts.clock.boot_time()),
            heartbeat_seconds: heartbeat_seconds(&parts.settings, 0).into(),
            consensus: parts.consensus,
            vault: parts.vault,
            clock: parts.clock,
            entropy: parts.entropy,
            proposer: parts.proposer,
            liveness: parts.liveness,
            renewals: parts.renewals,
            settings: parts.settings,
            changes: parts.changes,
            bodies: parts.bodies,
            known_components: KnownComponents::default(),
            full_states: parts.full_states,
            history: parts.history,
            tasks: Default::default(),
            registry: Default::default(),
            admission: Default::default(),
            pending_marks: Default::default(),
            accepted: Default::default(),
            offers: Default::default(),
            timers: Default::default(),
            remote_nodes: Default::default(),
            takeovers: Default::default(),
            capacity: Default::default(),
            aliases: Default::default(),
            has_aliases: Default::default(),
            agent_types: Default::default(),
            sockets: Default::default(),
            attempts: Default::default(),
            deferred_full_states: Default::default(),
            telemetry: Default::default(),
            arrivals: Default::default(),
        })
    }

    /// Whether this node may send offers and instructions, and propose changes to the state of deliveries. Without a
    /// valid lease, a node only acknowledges messages.
    pub fn may_act(&self) -> bool {
        self.liveness.may_act(self.clock.boot_time())
    }

    /// Sends the offers that this node could not make, such as for lack of the secrets key.
    pub fn repeat_omitted_offers(&self) {
        self.registry.select(|state| state.session.repeat_omitted_offer()).for_each(|agent| agent.wake());
    }

    /// Returns the context for storing the agent's bodies.
    pub fn body_reporter(&self, uid: InstanceUid) -> BodyReporter {
        let view = self.consensus.view();
        let record = view.fleet.agent_record(uid);
        BodyReporter::new(uid, record.map(|record| &**record), self.clock.boot_time())
    }

    /// Returns the agents with which the sender of a message may share parts of its reports.
    pub fn body_scope(&self, uid: InstanceUid, source: &MessageSource) -> BodyScope {
        let view = self.consensus.view();
        let granted = || view.fleet.team_of(source.principal.as_ref()?);
        let team = view.fleet.agent_record(uid).and_then(|agent| agent.team()).or_else(granted).cloned();
        BodyScope { quota_key: source.quota_key(), team }
    }

    /// Returns the agent from the registry. A missing agent is added, with a session restored from its fleet record.
    pub fn agent(&self, uid: InstanceUid, transport: Transport) -> Arc<Agent> {
        self.registry.get_or_insert(uid, || {
            let view = self.consensus.view();
            let record = view.fleet.agent_record(uid);
            let stored = record.map_or_else(StoredState::default, |record| stored_state(record));
            Agent::new(uid, &stored, transport)
        })
    }

    /// Returns the fence of the agent's session if the fleet records this node, in its current epoch, as the owner.
    pub fn recorded_fence(&self, uid: InstanceUid) -> Option<Fence> {
        let session = self.consensus.view().fleet.agent_record(uid)?.session?;
        (session.node == self.proposer.node && session.epoch == self.liveness.epoch()).then_some(session.fence)
    }

    /// Returns the agent's session if another live node owns it.
    pub fn owned_elsewhere(&self, uid: InstanceUid) -> Option<SessionRecord> {
        let view = self.consensus.view();
        let session = view.fleet.valid_session(view.fleet.agent_record(uid)?)?;
        (session.node != self.proposer.node).then_some(session)
    }

    /// Returns the connection state of an agent.
    pub fn presence(&self, uid: InstanceUid) -> Option<Presence> {
        let window_ms = self.settings.heartbeat_window_ms;
        self.registry.presence(uid, self.clock.boot_time(), window_ms)
    }

    /// Schedules a timer for the agent's session. Does nothing if `at` is `None`.
    pub fn schedule(&self, uid: InstanceUid, at: Option<BootTime>) {
        if let Some(at) = at {
            self.timers.lock().insert((at, uid));
        }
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
        failed_hash: config.failed_hash.map(|hash| hash.0),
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

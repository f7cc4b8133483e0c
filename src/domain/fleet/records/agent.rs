//! Agent records: identity, labels, last reported state and session.
//!
//! An encoded record has at most [`AgentRecord::BYTES_MAX`] bytes.

use std::sync::Arc;

use ampora_ids::{BodyHash, ConfigHash, Epoch, Fence, InstanceUid, NodeId};
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{
    AgentPackages, Attempt, Condition, Description, ErrorClass, Health, HostReaders, PipelineSet, RevisionSpecRef,
    RolloutHistory, TelemetryOffer, Unrenderable,
};

/// The replicated record of one agent.
///
/// Every node keeps all records in memory. The parts that many agents have in common are therefore behind an `Arc`,
/// which the [`Interner`](crate::state::Interner) shares between them, and the fields that most agents lack are boxed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRecord {
    /// The agent's instance UID in OpAMP.
    pub uid: InstanceUid,
    /// The agent's description; empty until it sends one.
    pub description: Arc<Description>,
    /// The agent's server labels, components and packages.
    pub profile: Arc<Profile>,
    /// The most recent nonzero capability bits that the agent reported.
    pub capabilities: u64,
    /// A summary of the agent's health; `None` until it reports any.
    pub health: Option<Health>,
    /// The state of the agent's remote configuration.
    pub config: Arc<ConfigState>,
    /// The revisions that the agent was given. It does not count toward [`AgentRecord::BYTES_MAX`], and adds less than
    /// 8 KiB.
    pub rollout_history: Arc<RolloutHistory>,
    /// The hash of the reported effective configuration.
    pub effective: Option<BodyHash>,
    /// The last node that stored all *bodies* of the agent: the large parts of its reports, which are not replicated.
    /// After the agent has moved, its new owner has the newer bodies.
    pub body_node: NodeId,
    /// The current session; `None` if no node owns the agent.
    pub session: Option<SessionRecord>,
    /// How the last session ended; `None` while there is a session.
    pub released: Option<Box<Released>>,
    /// Wall time at which the agent first connected, for display.
    pub first_seen: WallTime,
    /// Wall time of the last change, for display. Changes to the session do not count.
    pub last_change: WallTime,
    /// Fleet time at which the agent first connected; see [`Self::arrived_at`].
    #[serde(default, skip_serializing_if = "PackedFleetTime::is_zero")]
    pub first_seen_fleet: PackedFleetTime,
}

// With its reference counts, a record fills an allocation of 256 bytes. The allocator's next size is 320.
const _: () = assert!(size_of::<AgentRecord>() <= 240);

/// A fleet time in six bytes, which fit into the padding of an [`AgentRecord`]. That is enough for 8 900 years.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "FleetTime", into = "FleetTime")]
pub struct PackedFleetTime([u8; 6]);

impl PackedFleetTime {
    fn is_zero(&self) -> bool {
        *self == Self::default()
    }
}

impl From<FleetTime> for PackedFleetTime {
    fn from(time: FleetTime) -> Self {
        match time.as_ms().to_be_bytes() {
            [0, 0, bytes @ ..] => Self(bytes),
            _ => Self([u8::MAX; 6]),
        }
    }
}

impl From<PackedFleetTime> for FleetTime {
    fn from(packed: PackedFleetTime) -> Self {
        let mut bytes = [0; 8];
        bytes[2..].copy_from_slice(&packed.0);
        Self::from_ms(u64::from_be_bytes(bytes))
    }
}

/// The fields of a record that rarely change, and that are equal for agents with the same token and the same build.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    /// Labels given by operators or by the enrollment token, sorted by key. They take precedence over reported labels
    /// with the same key.
    pub server_labels: Vec<(Arc<str>, Arc<str>)>,
    /// The agent's own hash of its components: opaque, at most 64 bytes.
    pub components_hash: Option<Box<[u8]>>,
    /// The hash of the stored component list, if the agent sent one.
    pub components: Option<BodyHash>,
    /// A summary of the agent's package statuses.
    pub packages: Option<Box<AgentPackages>>,
    /// Names of the custom capabilities that the agent announced.
    pub custom_capabilities: CapabilityNames,
}

/// The custom capabilities of an agent, as far as they fit into its record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapabilityNames {
    /// The names that fit.
    pub names: Box<[Arc<str>]>,
    /// Whether the agent announced further names.
    pub has_more: bool,
}

impl AgentRecord {
    /// Returns the hashes of the large reports that the record refers to.
    pub fn bodies(&self) -> impl Iterator<Item = BodyHash> + use<> {
        [self.effective, self.profile.components, self.health.as_ref().and_then(|health| health.body)]
            .into_iter()
            .flatten()
    }

    /// The maximum size of an encoded record.
    pub const BYTES_MAX: usize = 8192;

    /// Returns a copy with other server labels.
    #[must_use]
    pub fn with_server_labels(&self, labels: Vec<(Arc<str>, Arc<str>)>) -> Self {
        Self { profile: Arc::new(Profile { server_labels: labels, ..Profile::clone(&self.profile) }), ..self.clone() }
    }

    /// Returns `true` if no selector can tell the records apart.
    pub fn has_labels_of(&self, other: &Self) -> bool {
        self.description == other.description
            && (Arc::ptr_eq(&self.profile, &other.profile) || self.profile.server_labels == other.profile.server_labels)
    }

    /// Returns the fleet time at which the agent first connected; zero if the record comes from version 0.4.0.
    pub fn arrived_at(&self) -> FleetTime {
        self.first_seen_fleet.into()
    }

    /// Returns how the last session ended; `None` while there is a session.
    pub fn released(&self) -> Option<Released> {
        self.released.as_deref().copied()
    }

    /// Returns `true` if the agent's last session ended with a disconnect message.
    pub fn has_left(&self) -> bool {
        self.released().is_some_and(|released| released.reason == ReleaseReason::Goodbye)
    }

    /// Returns the health to show. An agent that has disconnected cleanly has none, because its last report only says
    /// that it is stopping.
    pub fn shown_health(&self) -> Option<&Health> {
        if self.has_left() { None } else { self.health.as_ref() }
    }

    /// Returns the latest attempt to move the agent to another revision.
    pub fn attempt(&self) -> Option<&Attempt> {
        self.rollout_history.attempt.as_ref()
    }

    /// Returns `true` if the agent's last report of its health was bad.
    pub fn is_unhealthy(&self) -> bool {
        self.health.as_ref().is_some_and(|health| !health.healthy)
    }

    /// Returns the meaning of the agent's last report of its health.
    pub fn condition(&self) -> Condition {
        self.health.as_ref().map_or(Condition::Healthy, Health::condition)
    }

    /// Returns `true` if the agent accepts remote configuration (OpAMP's capability `AcceptsRemoteConfig`).
    pub fn accepts_config(&self) -> bool {
        self.capabilities & 0x2 != 0
    }

    /// Returns `true` if the agent reports the status of its configuration (`ReportsRemoteConfig`).
    pub fn reports_status(&self) -> bool {
        self.capabilities & 0x1000 != 0
    }

    /// Returns `true` if the agent can send its own metrics (`ReportsOwnMetrics`).
    pub fn reports_own_metrics(&self) -> bool {
        self.capabilities & 0x40 != 0
    }

    /// Returns `true` if the agent can send its own log (`ReportsOwnLogs`).
    pub fn reports_own_logs(&self) -> bool {
        self.capabilities & 0x80 != 0
    }

    /// Returns `true` if the agent can send its own metrics, was asked for them, and that offer has not been withdrawn.
    pub fn sent_telemetry(&self) -> bool {
        self.reports_own_metrics() && self.rollout_history.telemetry.is_some()
    }

    /// Returns what a revision offers this agent. Two revisions with equal offers look the same to the agent.
    pub fn offer_of(&self, spec: &RevisionSpecRef) -> Offer {
        Offer { hash: self.hash_of(spec), telemetry: spec.flow && self.reports_own_metrics() }
    }

    /// Returns the files with this hash, together with the telemetry that the agent was offered last.
    pub(crate) fn offered_with(&self, hash: ConfigHash) -> Offer {
        Offer { hash, telemetry: self.sent_telemetry() }
    }

    /// Returns the hash of the configuration that the agent reports as applied. If the agent cannot report it, returns
    /// the last hash that was sent to the agent.
    pub fn running_hash(&self) -> Option<ConfigHash> {
        let config = &self.config;
        if !self.reports_status() {
            return config.sent_hash;
        }
        // A supervisor reports APPLIED even while its collector crashes with that configuration.
        config.reported().filter(|hash| config.status == ConfigStatus::Applied && config.failed_hash != Some(*hash))
    }

    /// Returns `true` if the agent has confirmed the files of a revision, and was offered its telemetry. Agents do not
    /// confirm telemetry.
    pub fn runs(&self, spec: &RevisionSpecRef) -> bool {
        self.running_hash().is_some_and(|hash| self.offered_with(hash) == self.offer_of(spec))
    }

    /// Returns `true` if the agent has confirmed files, but does not [run](Self::runs) this revision.
    pub fn runs_other_than(&self, spec: &RevisionSpecRef) -> bool {
        self.running_hash().is_some() && !self.runs(spec)
    }

    /// Returns `true` if the agent [runs](Self::runs) a revision, and has not been sent other files since.
    pub fn stays_on(&self, spec: &RevisionSpecRef) -> bool {
        self.config.sent_hash.is_none_or(|sent| Some(sent) == self.running_hash()) && self.runs(spec)
    }

    /// Returns `true` if the last configuration that failed on the agent is its rendering of this revision.
    pub fn has_failed_to_apply(&self, spec: &RevisionSpecRef) -> bool {
        self.config.failed_hash.is_some_and(|failed| failed == self.hash_of(spec))
    }

    /// The stored names of custom capabilities.
    pub fn custom_capability_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.profile.custom_capabilities.names.iter()
    }

    /// Returns `true` if the agent announced more custom capabilities than are stored.
    pub fn has_more_custom_capabilities(&self) -> bool {
        self.profile.custom_capabilities.has_more
    }

    /// Returns `true` if the agent may support a custom capability. Only the agent's session has the complete list.
    pub fn may_support_custom_capability(&self, capability: &Arc<str>) -> bool {
        self.profile.custom_capabilities.names.contains(capability) || self.has_more_custom_capabilities()
    }

    /// Returns `true` if the agent has sent a description.
    ///
    /// Without one, the record only holds a session. The agent is then in no group, list or count. Otherwise it would
    /// match selectors such as `env!=prod` merely because its labels are not known yet.
    pub fn is_described(&self) -> bool {
        // The name of a description is never empty: it is the host, the instance or the uid.
        self.description.has_name
    }
}

/// The remote configuration status of OpAMP, as stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigStatus {
    /// No status was reported, or an unknown one.
    #[default]
    Unset,
    /// The configuration is in use.
    Applied,
    /// The agent is applying the configuration.
    Applying,
    /// The agent could not apply the configuration.
    Failed,
}

/// The content of a revision as one agent receives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The hash of the files.
    pub hash: ConfigHash,
    /// Whether the agent is asked for its own metrics.
    pub telemetry: bool,
}

/// The reported and sent remote configurations of an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigState {
    /// The last reported hash: opaque, at most 64 bytes.
    pub reported_hash: Option<Box<[u8]>>,
    /// The status reported for that hash.
    pub status: ConfigStatus,
    /// The hash of the last configuration that failed on this agent; see [`Self::refused_hash`].
    pub failed_hash: Option<ConfigHash>,
    /// The error text of that failure, at most 512 bytes. It is kept when the agent reports a rollback.
    pub error: Arc<str>,
    /// The hash of the last offer that was sent to the agent. It is used instead of `reported_hash` if the agent cannot
    /// report its status.
    pub sent_hash: Option<ConfigHash>,
    /// The pipelines of the effective configuration; `None` if they are unknown or were reported before that offer.
    pub pipelines: Option<PipelineSet>,
    /// Whether the agent has withdrawn its report that `failed_hash` failed, but was still unhealthy then, so that the
    /// hash still counts as failed. Its collector may still be starting.
    pub is_failure_retracted: bool,
    /// The known facts that `error` states, for the gates.
    pub error_class: ErrorClass,
    /// The readers in the last effective configuration to which Ampora had not added its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_readers: Option<HostReaders>,
}

impl ConfigState {
    pub(crate) fn clear_failure(&mut self) {
        self.failed_hash = None;
        self.error = Arc::default();
        self.error_class = ErrorClass::default();
        self.is_failure_retracted = false;
    }

    /// Returns the hash that a new session must not offer. As within one session, that ends with an offer of other files,
    /// so that an agent which was away during a rollback returns like the connected ones.
    pub fn refused_hash(&self) -> Option<ConfigHash> {
        self.failed_hash.filter(|failed| self.sent_hash.is_none_or(|sent| sent == *failed))
    }

    /// Returns the reported hash, if it has the length of this server's hashes.
    pub fn reported(&self) -> Option<ConfigHash> {
        self.reported_hash.as_deref()?.try_into().ok().map(ConfigHash)
    }
}

/// A reported remote configuration status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigReport {
    /// The hash; empty if the agent has no configuration.
    pub hash: Vec<u8>,
    pub status: ConfigStatus,
    /// The error text, at most 512 bytes.
    pub error: Arc<str>,
    /// The known facts that `error` states, for the gates.
    pub error_class: ErrorClass,
}

impl ConfigReport {
    /// Creates a report, and classifies its error.
    pub fn new(hash: Vec<u8>, status: ConfigStatus, error: impl Into<Arc<str>>) -> Self {
        let error: Arc<str> = error.into();
        let error_class = ErrorClass::of(&error);
        Self { hash, status, error, error_class }
    }
}

/// How an agent is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transport {
    /// An open socket.
    WebSocket,
    /// HTTP polling.
    Http,
}

/// A session of an agent. It is valid while `node` is live in `epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRecord {
    /// The owner of the agent.
    pub node: NodeId,
    /// The epoch of the owner.
    pub epoch: Epoch,
    /// The fence that all operations for this agent must carry.
    pub fence: Fence,
    /// The agent's transport when the session was claimed.
    pub transport: Transport,
}

/// Why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseReason {
    /// The agent sent a disconnect message.
    Goodbye,
    /// The connection was lost, or the agent stopped polling.
    Lost,
    /// The node shut down or had more than its share, and the agent connects to another one.
    Drained,
    /// The owner stopped without releasing the session.
    OwnerDied,
    /// The token or credential of the agent's connection was no longer valid.
    Revoked,
}

/// How and when the last session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Released {
    /// Why the session ended.
    pub reason: ReleaseReason,
    /// Fleet time of the end.
    pub at: FleetTime,
    /// Wall time of the end, for display.
    pub wall_time: WallTime,
    /// The last sequence number received, if the session ended cleanly.
    pub last_sequence: Option<u64>,
}

/// Changes to the reported state of an agent. `None` keeps a field; a value replaces it completely.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentUpdate {
    /// A new description.
    pub description: Option<Arc<Description>>,
    /// New capability bits, never 0.
    pub capabilities: Option<u64>,
    /// A new health summary. `Fleet::apply` keeps the old `since` if `healthy` did not change.
    pub health: Option<Health>,
    /// A new remote configuration status.
    pub config: Option<ConfigReport>,
    /// The hash of an offer that was sent to the agent.
    pub sent_hash: Option<ConfigHash>,
    /// An offer of own telemetry that was sent to the agent, or `Some(None)` for its withdrawal. If it belongs to a
    /// revision, the same update has the revision's hash as `sent_hash`, even if the agent had those files already.
    pub sent_telemetry: Option<Option<Arc<TelemetryOffer>>>,
    /// An offer that the node could not render.
    pub unrenderable: Option<Arc<Unrenderable>>,
    /// A new effective configuration.
    pub effective: Option<BodyHash>,
    /// The pipelines of `effective`, if they are known and it was reported after `sent_hash` was sent.
    pub pipelines: Option<PipelineSet>,
    /// A new hash of the components. It invalidates the list of the previous hash.
    pub components_hash: Option<Vec<u8>>,
    /// The component list for that hash.
    pub components: Option<BodyHash>,
    /// New package statuses.
    pub packages: Option<AgentPackages>,
    /// A new list of custom capabilities.
    pub custom_capabilities: Option<CapabilityNames>,
    /// The reporting node stores every body to which the updated record refers, and so becomes the agent's body node.
    pub moves_body_node: bool,
    /// The readers of the host, if `effective` shows them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_readers: Option<HostReaders>,
}

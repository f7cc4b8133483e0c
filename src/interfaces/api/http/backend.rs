//! The interface between the REST handlers and a node, independent of HTTP.
//!
//! The node implements it with consensus, storage and the agent registry. Tests implement it with an in-memory fleet.
//!
//! The *owner* of an agent is the node that the agent is connected to. A *body* is a large piece of content that is
//! stored by its hash: the files of a version, or a report of an agent. The *body node* of an agent stores its reports.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use ampora_cluster::peer::Reading;
use ampora_fleet::proposal::{Origin, Proposal};
use ampora_fleet::records::{AuditRecord, NodeRole, Transport};
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_flow::volume::Usage;
use ampora_history::reader::{FleetSnapshot, HistoryError, HistorySlice};
use ampora_ids::{BodyHash, ConfigHash, DispatchId, InstanceUid, KeyId, NodeId};
use ampora_index::flow::{Answer, Archive, ClusterFlow, Question, volume};
use ampora_index::incidents::Alerts;
pub use ampora_raft::{ClockStatus, Committed, MemberStep, Progress, ProposeError, RaftStatus, View};
use ampora_secrets::Vault;
use ampora_storage_history::query::Query;
use ampora_time::{BootTime, DeadlineTime, FleetTime, WallTime};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use serde_json::Value;

/// The operations that the REST handlers need from a node.
pub trait Backend: Send + Sync + 'static {
    /// Returns a consistent copy of the fleet as this node has applied it, in O(1).
    fn view(&self) -> View;

    /// Submits a proposal and waits, up to a deadline, until this node has applied it. A subsequent
    /// read sees the change.
    ///
    /// # Errors
    ///
    /// The [`ProposeError`] indicates whether the proposal may have taken effect.
    fn submit(&self, origin: Origin, proposal: Proposal) -> BoxFuture<'_, Result<Committed, ProposeError>>;

    /// Returns the members that this node cannot reach. Only a node that leads or is looking for a
    /// leader has this information.
    fn unreachable_members(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }

    /// Records that this node accepted a dispatch with a selector, so that the dispatch's deliveries
    /// are counted when they are created.
    fn dispatch_accepted(&self, _dispatch: DispatchId) {}

    /// Asks each owner for the last-seen times of the agents listed under it. Agents whose owner times out are omitted.
    fn last_seen(&self, _owners: BTreeMap<NodeId, Vec<InstanceUid>>) -> BoxFuture<'_, BTreeMap<InstanceUid, LastSeen>> {
        Box::pin(std::future::ready(BTreeMap::new()))
    }

    /// Returns the flow of data through the whole cluster, in constant time.
    fn flow(&self) -> Arc<ClusterFlow> {
        Arc::default()
    }

    /// Returns the alerts (the causes of incidents) that this node last detected, in constant time.
    fn alerts(&self) -> Arc<Alerts> {
        Arc::default()
    }

    /// Returns past rates that include at least those of one group, or of the whole fleet.
    fn flow_archive(&self, _group: Option<&str>) -> Arc<RwLock<Archive>> {
        Arc::clone(&self.flow().archive)
    }

    /// Returns the recorded volume of a group in a period. Takes time in proportion to its streams in all steps.
    fn past_volume(&self, group: &str, period: &Range<WallTime>) -> Usage {
        let Some(group) = self.view().fleet.group(group).map(|group| volume::identity(group)) else {
            return Usage::default();
        };
        self.flow().volume_history.read().usage(&group, period, self.now().wall_time)
    }

    /// Asks a node about the telemetry of the agents that it owns. Returns `None` if it does not answer within seconds.
    fn ask_owner(&self, _owner: NodeId, _question: Question) -> BoxFuture<'_, Option<Answer>> {
        Box::pin(std::future::ready(None))
    }

    /// Waits until the view includes every change that any node acknowledged before this call.
    ///
    /// # Errors
    ///
    /// Fails if no leader has a quorum.
    fn read_barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>>;

    /// Returns the Raft status of this node.
    fn status(&self) -> RaftStatus;

    /// Reads the canonical bytes of a configuration body. Returns `None` if parts are missing.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be read.
    fn read_body(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>>;

    /// Reads audit records by sequence number.
    ///
    /// Returns one result per number, in order: the record, `None` if it is missing, or an error.
    fn read_audit(&self, numbers: RangeInclusive<u64>) -> BoxFuture<'_, Vec<io::Result<Option<Arc<AuditRecord>>>>>;

    /// Reads a row that is not held in memory, if it exists. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// Fails if the row cannot be read.
    fn row(&self, key: &RowKey) -> io::Result<Option<Row>>;

    /// Reads the files of a reported effective configuration. Returns `None` if neither this node
    /// nor the agent's body node provides them.
    ///
    /// # Errors
    ///
    /// Fails if the stored body cannot be read.
    fn reported_files(&self, body: ReportedBodyRef) -> BoxFuture<'_, io::Result<Option<Vec<ReportedFile>>>>;

    /// Reads the redacted copy of an agent's effective configuration from history. Returns `None` if no
    /// reachable store has it.
    fn history_config(&self, _agent: InstanceUid, _hash: BodyHash) -> BoxFuture<'_, Option<String>> {
        Box::pin(std::future::ready(None))
    }

    /// Reads a reported health tree or component list as JSON. Returns `None` if neither this node
    /// nor the agent's body node provides it.
    ///
    /// # Errors
    ///
    /// Fails if the stored body cannot be read.
    fn reported_json(&self, kind: ReportedKind, body: ReportedBodyRef) -> BoxFuture<'_, io::Result<Option<Value>>>;

    /// Reads a page of an agent's history.
    ///
    /// # Errors
    ///
    /// Fails if the history store cannot serve the query.
    fn history(&self, query: Query) -> BoxFuture<'_, Result<HistorySlice, HistoryError>>;

    /// Returns the state of up to `limit` agents at a past wall time. They are in UID order, starting after the UID
    /// `after`.
    ///
    /// # Errors
    ///
    /// Fails if the history store cannot serve the query.
    fn fleet_at(
        &self,
        at: WallTime,
        after: Option<InstanceUid>,
        limit: u16,
    ) -> BoxFuture<'_, Result<FleetSnapshot, HistoryError>>;

    /// Returns the connection state of an agent, or `None` if this node does not serve it.
    fn presence(&self, uid: InstanceUid) -> Option<Presence>;

    /// Reads the clocks.
    fn now(&self) -> Now;

    /// Returns what this node knows about cluster time.
    fn clock_status(&self) -> ClockStatus {
        ClockStatus { is_agreed: true, ..ClockStatus::default() }
    }

    /// Returns random bytes, for request IDs, idempotency keys and tokens.
    fn random(&self) -> [u8; 16];

    /// Returns the health of this node's subsystems.
    fn health(&self) -> NodeHealth;

    /// Returns this node's secrets keys.
    fn vault(&self) -> &Arc<Vault>;

    /// Asks the other members to get a secrets key that this node has.
    ///
    /// # Errors
    ///
    /// Returns the members without the key if the cluster must not switch to it.
    fn distribute_key(&self, _key: KeyId) -> BoxFuture<'_, Result<(), Vec<NodeId>>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Returns the files of packages; `None` while this node is starting.
    fn packages(&self) -> Option<Arc<ampora_packages::PackageStore>> {
        None
    }

    /// Measures the resource usage of all members. Returns `None` while this node is starting.
    fn usage(&self) -> BoxFuture<'_, Option<ClusterUsage>> {
        Box::pin(std::future::ready(Some(ClusterUsage::new())))
    }

    /// Renders all metrics in the Prometheus text format.
    fn metrics(&self) -> String;

    /// Opens the peer listener if it is closed, and records its address in the fleet.
    ///
    /// # Errors
    ///
    /// Fails if the listener cannot be opened or the address cannot be recorded.
    fn open_peer_listener(&self) -> BoxFuture<'_, Result<(), ClusterError>>;

    /// Asks the leader to change the voters or transfer leadership. The caller must check that the
    /// change is safe.
    ///
    /// # Errors
    ///
    /// See [`Backend::submit`].
    fn change_membership(&self, step: MemberStep) -> BoxFuture<'_, Result<(), ProposeError>>;

    /// Returns the live nodes that answer the leader now. Takes up to two seconds if one of them does not.
    ///
    /// # Errors
    /// Fails if no leader responds.
    fn responsive_nodes(&self) -> BoxFuture<'_, Result<BTreeSet<NodeId>, ProposeError>>;

    /// Waits until a member has the given role. Returns `false` after a timeout of some seconds.
    fn wait_for_role(&self, node: NodeId, role: NodeRole) -> BoxFuture<'_, bool>;

    /// Asks the leader for the replication progress of all members. Returns `None` on timeout.
    fn progress(&self) -> BoxFuture<'_, Option<Progress>>;

    /// Makes this standalone node join another cluster, and restarts the node as a member.
    ///
    /// # Errors
    ///
    /// Fails, without any change, if the cluster is unreachable or rejects the node.
    fn join_cluster(&self, address: String, token: String) -> BoxFuture<'_, Result<(), ClusterError>>;
}

/// The resource usage of each member, or the reason why it is unknown.
pub type ClusterUsage = BTreeMap<NodeId, Result<Vec<Reading>, String>>;

/// An error from an operation that involves other nodes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClusterError {
    /// The peer listener cannot be opened.
    #[error("{0}")]
    Listener(String),
    /// The join token is malformed.
    #[error("{0}")]
    Token(String),
    /// The other cluster rejected the request.
    #[error("{0}")]
    Refused(String),
    /// No member of the other cluster is reachable.
    #[error("{0}")]
    Unreachable(String),
    /// A proposal failed.
    #[error(transparent)]
    Log(#[from] ProposeError),
    /// An internal error on this node.
    #[error("{0}")]
    Failed(String),
}

/// A reference to a body that an agent reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedBodyRef {
    pub hash: BodyHash,
    /// The node that stores the body.
    pub body_node: NodeId,
}

/// The kind of a reported body that is shown as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportedKind {
    /// A component health tree.
    Health,
    /// A list of available components.
    Components,
}

/// One file of a reported effective configuration, exactly as the agent sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedFile {
    /// The key in OpAMP's config map; may be empty.
    pub name: Arc<str>,
    /// The content type; may be empty.
    pub content_type: Arc<str>,
    pub body: Bytes,
}

impl From<ReportedFile> for ampora_proto::config::File {
    fn from(ReportedFile { name, content_type, body }: ReportedFile) -> Self {
        Self { name: name.to_string(), content_type: content_type.to_string(), body }
    }
}

/// The connection state of an agent, known only to its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Presence {
    /// The transport that the agent uses.
    pub transport: Transport,
    /// Wall time of the last message, for display.
    pub last_seen: WallTime,
}

/// The time of an agent's last message, as reported by its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastSeen {
    /// Wall time of the last message, for display.
    pub last_seen: WallTime,
}

/// The readings of all clocks at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic time that starts when the host boots.
    pub boot_time: BootTime,
    /// Cluster time: the time of day on which most voters agree.
    pub wall_time: WallTime,
    /// The replicated monotonic time (fleet time) that a new Raft log entry would get.
    pub fleet_time: FleetTime,
}

impl Now {
    /// Returns this moment on the clock by which tokens and change requests expire.
    pub(crate) fn deadline_time(self, fleet: &Fleet) -> DeadlineTime {
        fleet.deadline_time(self.fleet_time, self.wall_time)
    }
}

/// The health state of a subsystem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubsystemState {
    /// The subsystem works normally.
    Ok,
    /// The subsystem is impaired, but the node can serve agents.
    Degraded,
    /// The subsystem does not work.
    Failed,
}

/// The health of a subsystem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubsystemHealth {
    pub state: SubsystemState,
    /// The cause of a degraded or failed state; otherwise empty.
    pub reason: String,
}

impl SubsystemHealth {
    /// Returns a healthy state.
    #[must_use]
    pub fn ok() -> SubsystemHealth {
        SubsystemHealth { state: SubsystemState::Ok, reason: String::new() }
    }
}

/// Health of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeHealth {
    /// Whether startup is complete: rows are loaded, the log is replayed and listeners are open.
    pub started: bool,
    /// The replicated log.
    pub raft: SubsystemHealth,
    /// The durable store.
    pub storage: SubsystemHealth,
    /// The history store and its spool.
    pub history: SubsystemHealth,
    /// The OpAMP listener.
    pub opamp: SubsystemHealth,
    /// The address of Postgres, which the reason of `history` may contain.
    pub postgres_address: Option<Arc<str>>,
}

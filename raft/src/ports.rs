//! The interfaces that consensus needs: a store for rows, a receiver of effects, metrics, and a network.
//!
//! Rows are the persistent form of the replicated state. Effects are notifications of changes to that state.

use std::fmt;
use std::io;
use std::time::Duration;

use ampora_fleet::effect::Effect;
use ampora_fleet::proposal::Entry;
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use futures_util::future::BoxFuture;
use openraft::alias::{LogIdOf, StoredMembershipOf};
use openraft::vote::RaftLeaderIdExt;
use openraft::{Membership, RaftTypeConfig};
use serde::{Deserialize, Serialize};
use tracing::Span;

use crate::type_config::TypeConfig;
use crate::wire::{RaftRequest, RaftResponse};

/// How far a state machine has applied the log. The content is opaque outside this module, but can be stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedState {
    pub(crate) last: Option<LogIdOf<TypeConfig>>,
    pub(crate) membership: StoredMembershipOf<TypeConfig>,
}

type LeaderId = <TypeConfig as RaftTypeConfig>::LeaderId;

impl AppliedState {
    /// Returns the applied state of a new single-node cluster whose data was restored up to `index`.
    pub fn founded(node: NodeId, index: u64) -> Self {
        let last = LogIdOf::<TypeConfig>::new(LeaderId::new_committed(Self::FOUNDING_TERM, node.0), index);
        // There is no address: the listener is not open yet, and no other node needs it.
        let membership = Membership::new_with_defaults(vec![[node.0].into()], []);
        Self { last: Some(last), membership: StoredMembershipOf::<TypeConfig>::new(Some(last), membership) }
    }

    /// The term of the state that [`Self::founded`] creates. The first election has a higher term.
    pub const FOUNDING_TERM: u64 = 1;

    /// The voters after the last applied entry.
    pub fn voters(&self) -> Vec<NodeId> {
        self.membership.voter_ids().map(NodeId).collect()
    }

    /// The id of the last applied entry.
    pub fn last(&self) -> Option<LogIdOf<TypeConfig>> {
        self.last
    }

    /// The index of the last applied entry; 0 before the first.
    pub fn index(&self) -> u64 {
        self.last.as_ref().map_or(0, |id| id.index)
    }
}

/// The changes made by one entry.
#[derive(Debug)]
pub struct EntryChanges {
    /// The log position and membership after the entry.
    pub state: AppliedState,
    /// The fleet after the entry. It holds the new values of the rows in `dirty`.
    pub fleet: Fleet,
    /// The keys of the in-memory rows that the entry changed or removed.
    pub dirty: Vec<RowKey>,
    /// Changes to rows that are only on disk. `None` removes the row.
    pub puts: Vec<(RowKey, Option<Row>)>,
}

/// The content of a store when it is opened.
#[derive(Debug)]
pub struct LoadedState {
    /// The log position that the rows correspond to.
    pub state: AppliedState,
    /// All rows except those that are only on disk.
    pub rows: Vec<(RowKey, Row)>,
}

/// Stores rows. Writes can be asynchronous, because each entry is already durable in the log.
pub trait RowStore: fmt::Debug + Send + Sync + 'static {
    /// Reads all flushed rows.
    ///
    /// # Errors
    /// If a row is damaged or unreadable.
    fn load(&self) -> io::Result<LoadedState>;

    /// Queues the changes of an entry. Returns immediately and preserves the order.
    fn stage(&self, change: EntryChanges);

    /// Returns `true` if the queue is so long that proposals must be rejected.
    fn is_overloaded(&self) -> bool;

    /// Returns the length of the queue as a percentage of the length at which the store is overloaded.
    fn backlog_percent(&self) -> usize;

    /// Returns why writes are currently rejected, for example because the disk is almost full.
    fn refusal(&self) -> Option<String>;

    /// The log index that the flushed rows correspond to.
    fn durable_index(&self) -> u64;

    /// Waits until the flushed rows correspond to `index` or a later one.
    fn wait_durable(&self, index: u64) -> BoxFuture<'static, io::Result<()>>;

    /// Reads a row that is only on disk, whether flushed or not.
    ///
    /// # Errors
    /// If the row is damaged or unreadable.
    fn read(&self, key: &RowKey) -> io::Result<Option<Row>>;

    /// Replaces all rows with those of a snapshot. The change is atomic, even if it is interrupted.
    ///
    /// # Errors
    /// If the store cannot be written.
    fn install(&self, state: &AppliedState, rows: &[(RowKey, Row)]) -> io::Result<()>;
}

/// Receives the effects of entries after the new state is published. Effects of entries replayed at startup are
/// omitted.
pub trait EffectSink: Send + Sync + 'static {
    /// Receives the effects of the entry at `index`. Must not block.
    fn publish(&self, index: u64, effects: Vec<Effect>);

    /// Notes that a snapshot replaced the fleet at `index`, so that anything may have changed. Must not block.
    fn fleet_replaced(&self, _index: u64) {}

    /// Starts the span that covers the application of a traced entry. Must not block.
    fn apply_span(&self, _index: u64, _entry: &Entry) -> Span {
        Span::none()
    }
}

/// Receives durations for metrics.
pub trait Timings: Send + Sync + 'static {
    /// Records the time from a proposal to its outcome.
    fn record_proposal(&self, took: Duration);
}

/// Sends Raft requests to other nodes.
pub trait PeerNetwork: fmt::Debug + Send + Sync + 'static {
    /// Sends a request and returns the response. Gives up after `time_limit`.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotConnected`] means that the request was not sent. After any other error it may have taken
    /// effect.
    fn call(
        &self,
        target: NodeId,
        request: RaftRequest,
        time_limit: Duration,
    ) -> BoxFuture<'static, io::Result<RaftResponse>>;
}

/// The network of a node without peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl PeerNetwork for NoPeers {
    fn call(
        &self,
        _target: NodeId,
        _request: RaftRequest,
        _time_limit: Duration,
    ) -> BoxFuture<'static, io::Result<RaftResponse>> {
        let error = io::Error::new(io::ErrorKind::NotConnected, "this node has no peers");
        Box::pin(std::future::ready(Err(error)))
    }
}

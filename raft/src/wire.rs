//! The messages that nodes exchange about the log.
//!
//! Their content is opaque outside this module. Implementations of [`crate::PeerNetwork`] serialize them as they are.
//! New variants must be added at the end, because the encoding depends on their order.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{Origin, Proposal};
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::sizes::encoded_bytes;
use ampora_ids::{Epoch, NodeId};
use ampora_time::{FleetTime, WallTime};
use openraft::alias::{SnapshotMetaOf, VoteOf};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::type_config::TypeConfig;

/// The target size of one part of a snapshot, as estimated by [`row_bytes`].
pub(super) const PART_BYTES: usize = 512 * 1024;

/// The maximum size of an encoded message: the largest batch of entries read from the log, plus overhead.
pub const MESSAGE_BYTES_MAX: usize = 6 * 1024 * 1024;

/// The minimum size that is charged for a row of a snapshot, because a small row takes more space in memory than
/// encoded.
const ROW_BYTES_MIN: usize = 256;

/// A request to another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RaftRequest(pub(super) Request);

/// The response to a [`RaftRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RaftResponse(pub(super) Response);

impl RaftRequest {
    /// Returns `true` if the request is sensitive to latency. All requests are, except parts of snapshots.
    pub fn is_urgent(&self) -> bool {
        !matches!(self.0, Request::Snapshot(_))
    }

    /// A short name for logs and metrics.
    pub fn name(&self) -> &'static str {
        (&self.0).into()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(super) enum Request {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
    Snapshot(SnapshotPart),
    TransferLeader(TransferLeaderRequest<TypeConfig>),
    /// A proposal from a follower. The leader assigns its time.
    Propose {
        origin: Origin,
        proposal: Box<Proposal>,
    },
    /// Renews the liveness lease of the sender.
    Renew {
        epoch: Epoch,
    },
    /// Requests the index that a node must have applied for a linearizable read.
    ReadIndex,
    /// Asks the leader to change the membership.
    Member(MemberStep),
    /// Requests the progress of all members.
    Progress,
    /// Requests the state that the receiver has recorded about the sender.
    MemberState,
    /// Asks to rejoin with an empty log, because the sender lost entries that it had confirmed. The response is
    /// [`Response::Member`].
    BeginAgain,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Append(AppendEntriesResponse<TypeConfig>),
    Vote(VoteResponse<TypeConfig>),
    /// The part was received. The sender can continue.
    SnapshotPart,
    /// The last part was received and the snapshot was processed.
    Snapshot(SnapshotResponse<TypeConfig>),
    TransferLeader(TransferLeaderResponse<TypeConfig>),
    Proposed(Result<Committed, ProposeError>),
    /// Whether the epoch is live.
    Renewed(Result<bool, ProposeError>),
    ReadIndex(Result<u64, ProposeError>),
    Member(Result<(), ProposeError>),
    /// The request was rejected for this reason.
    Refused(Arc<str>),
    /// `None` from a node that is not the leader.
    Progress(Option<Progress>),
    MemberState(MemberState),
}

/// Some rows of a snapshot. Parts are sent in order, and the first one starts a new snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SnapshotPart {
    pub(super) vote: VoteOf<TypeConfig>,
    pub(super) meta: SnapshotMetaOf<TypeConfig>,
    /// The number of the part, from 0.
    pub(super) number: u32,
    pub(super) rows: Vec<(RowKey, Row)>,
    pub(super) is_last: bool,
}

/// A committed entry that this node has applied.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Committed {
    /// The log index.
    pub index: u64,
    pub outcome: Outcome,
}

/// Why a proposal has no outcome. Nodes exchange these errors, so variants are only appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ProposeError {
    /// This node is not the leader and cannot reach one. The proposal had no effect.
    #[error("{why}")]
    NotLeader {
        /// The leader, if known.
        hint: Option<NodeId>,
        /// The reason why no leader accepts changes.
        why: String,
    },
    /// Writes are currently not possible. The proposal had no effect.
    #[error("{0}")]
    Unavailable(String),
    /// Too many writes are queued. The proposal had no effect.
    #[error("too many proposals are pending")]
    Overloaded,
    /// The proposal may have taken effect, or may still do so.
    #[error("the outcome is not known")]
    OutcomeUnknown,
    /// The log has stopped. The proposal had no effect.
    #[error("the node is stopping")]
    Stopped,
}

impl ProposeError {
    /// Returns [`Self::NotLeader`] with a generic reason. `hint` is the leader, if known.
    pub fn not_leader(hint: Option<NodeId>) -> Self {
        Self::NotLeader { hint, why: "this node is not the leader".to_owned() }
    }
}

/// One change of membership. Variants are only appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStep {
    /// Adds a node as a learner. The leader sends it the log, however far behind it is.
    AddLearner {
        node: NodeId,
        /// The address at which peers reach the node. It is only displayed.
        address: String,
    },
    /// Sets the voters. They must already be members. Current voters that are not in the set become learners.
    SetVoters(BTreeSet<NodeId>),
    /// Removes a voter or learner.
    Remove(NodeId),
    /// Transfers leadership to the given node, or to the voter with the most complete log.
    TransferLeadership(Option<NodeId>),
}

/// The progress of all members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The index of the last entry known to be committed.
    pub committed_index: u64,
    /// The last index that each follower has confirmed, and the last index that the leader has applied.
    pub reached: Vec<(NodeId, u64)>,
}

impl Progress {
    /// Returns the index that a member has [reached](Self::reached); `None` if the leader does not list it.
    #[must_use]
    pub fn index_of(&self, member: NodeId) -> Option<u64> {
        self.reached.iter().find(|(node, _)| *node == member).map(|(_, index)| *index)
    }
}

/// One member's view of another member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberState {
    /// Whether the responding member knows a leader with a quorum. That leader may be the member itself.
    pub has_leader: bool,
    /// The highest log index that the requesting node has confirmed; 0 if unknown.
    pub confirmed_index: u64,
    /// Whether the requesting node is considered live.
    pub is_live: bool,
    /// Fleet time at which the requesting node's lease ends. The value increases while another process renews the
    /// lease.
    pub lease_ends_at: FleetTime,
    /// The clock of the responding machine, which may differ from cluster time.
    pub wall_time: WallTime,
    /// The address of the requesting node, as known to the fleet.
    pub address: Option<Arc<str>>,
    /// Whether the responding member takes the requesting node for the leader, as it does for a moment after a crash of that node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_requester: bool,
}

impl MemberState {
    /// Returns `true` if the cluster has a leader other than the requesting node, which could therefore send it the log.
    pub fn has_other_leader(&self) -> bool {
        self.has_leader && !self.follows_requester
    }
}

/// An upper bound for the size of a row in a [`SnapshotPart`].
pub(super) fn row_bytes(row: &(RowKey, Row)) -> usize {
    encoded_bytes(row).max(ROW_BYTES_MIN)
}

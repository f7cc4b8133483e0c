//! Proposals: the commands that change the fleet, and the log entries made from them.
//!
//! New variants must be added at the end of an enum, because entries are stored.

mod batch;
mod dispatch;
mod notes;
mod proposer;
mod region;
mod rollout;
mod wrapped;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{ConfigHash, DispatchId, Epoch, Fence, InstanceUid, NodeId, RolloutId};
use crate::records::{
    BrowserChange, EnrollmentToken, FileMeta, JoinToken, LastBackup, MemberRole, Pace, Peer,
    RolloutRules, Token, Variables,
};
use crate::selector::Selector;

pub use batch::{NodeBatch, SessionOp};
pub use dispatch::{CreateDispatch, DispatchMove, Mark, MarkDeliveries, MarkTo};
pub use notes::{
    NoteClock, NoteProgress, NoteRead, NoteSnapshot, NoteVersionRead, RawBody, SilenceNote,
    SnapshotStep,
};
pub use proposer::ProposerKind;
pub use region::{ChangeRegion, RegionStep};
pub use rollout::{
    ForgetFailures, MoveRollout, RolloutCommand, RolloutMove, RolloutNote, StageMove, StageNote,
    StartRollout,
};

/// A log entry: a proposal with its time and origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Fleet time, stamped by the leader.
    pub time_ms: u64,
    /// The leader's wall clock, for display only.
    pub wall_ms: u64,
    /// The author of the proposal, and the key that identifies a retry.
    pub origin: Origin,
    /// The proposal.
    pub proposal: Proposal,
}

/// The origin of a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The name of the token, or `node:<id>` for proposals of the system.
    pub actor: Arc<str>,
    /// The id of the request that caused it.
    pub request_id: Arc<str>,
    /// Makes retries safe. Set if an operator's request has an idempotency key, supplied or generated.
    pub idempotency: Option<Idempotency>,
}

/// An idempotency key and the digest of its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotency {
    /// At most 128 bytes.
    pub key: Arc<str>,
    /// SHA-256 over method, path, query, actor and body.
    pub digest: [u8; 32],
}

/// A change to the fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proposal {
    /// Sets the lineage: the random id of the cluster's log. Rejected if the lineage is already set.
    Initialize {
        /// Chosen at random by the first node.
        lineage: u128,
    },
    /// Registers a starting node. It gets a new epoch, and all sessions of its older epochs become void.
    RegisterNode(RegisterNode),
    /// Claims, releases and reports of one node, in order.
    NodeBatch(NodeBatch),
    /// Stores one part of a configuration body.
    StageBody(StageBody),
    /// Creates a version of a configuration whose body is complete.
    CreateVersion(CreateVersion),
    /// Creates or changes a group.
    PutGroup(PutGroup),
    /// Removes a group.
    DeleteGroup {
        /// The group.
        name: Arc<str>,
        /// The revision from `If-Match`.
        revision: Option<u64>,
    },
    /// Creates a dispatch.
    CreateDispatch(CreateDispatch),
    /// Creates the next deliveries of a dispatch with a selector.
    ExpandDispatch {
        /// The dispatch.
        dispatch: DispatchId,
        /// The cursor that the proposer read. If it changed, another proposal expanded the dispatch first.
        cursor: Option<InstanceUid>,
    },
    /// Changes the state of deliveries.
    MarkDeliveries(MarkDeliveries),
    /// Cancels the queued deliveries of a dispatch.
    CancelDispatch {
        /// The dispatch.
        dispatch: DispatchId,
    },
    /// Expires queued deliveries whose deadline has passed.
    ExpireDeliveries {
        /// The maximum number of deliveries, up to 256.
        limit: u16,
    },
    /// Creates a token, or replaces the one with the same id.
    PutToken {
        /// The token.
        token: Token,
    },
    /// A proposal by an operator. Changes leave an audit record in the same entry.
    ByOperator {
        /// The client's address; empty if unknown.
        from: Arc<str>,
        /// The operator's proposal; see [`Proposal::proposer`] for the allowed ones.
        #[serde(deserialize_with = "wrapped::deserialize_inner")]
        proposal: Box<Proposal>,
    },
    /// Records how the leader's wall clock relates to fleet time.
    NoteWallTime {
        /// Whether the leader was just elected. If so, the time without a leader is added to deadline time.
        begins: bool,
    },
    /// Drops the oldest audit records.
    TrimAudit {
        /// The oldest record that the proposer read. If it changed, another proposal removed records first.
        first: u64,
        /// The number of records, at most [`crate::fleet::limits::AUDIT_TRIM_MAX`].
        count: u16,
    },
    /// Records that an operator reads unredacted data.
    NoteRead(NoteRead),
    /// Replaces the labels that operators gave an agent.
    SetLabels(SetLabels),
    /// Removes a disconnected agent from the fleet. Takes several entries if many deliveries wait for the agent.
    ForgetAgent {
        /// The agent.
        agent: InstanceUid,
        /// The fence of a silent agent's session. That session is ended instead of preventing the removal.
        fence: Option<Fence>,
    },
    /// Removes data that has reached the end of its retention.
    Retention(Retention),
    /// Creates a version, unless another one was created since the proposer read the configuration.
    CreateVersionAfter {
        /// The newest version that the proposer read; 0 if the configuration must not exist.
        newest: u32,
        /// The version.
        version: CreateVersion,
    },
    /// Advances a rollout. Proposed by the system.
    MoveRollout(MoveRollout),
    /// Allows a version to be offered again to agents on which it failed. Proposed by the system.
    ForgetFailures(ForgetFailures),
    /// Offers the quarantined version of a group again.
    LiftQuarantine {
        /// The group.
        name: Arc<str>,
        /// The revision from `If-Match`.
        revision: Option<u64>,
    },
    /// Reverts a group to its previously settled version.
    RevertGroup {
        /// The group.
        name: Arc<str>,
        /// The revision from `If-Match`.
        revision: Option<u64>,
    },
    /// Sets when a rollout counts as failed. A node proposes it at startup if its settings differ from the stored ones.
    PutRolloutRules {
        /// The rules.
        rules: RolloutRules,
    },
    /// Creates a token with a new id.
    CreateToken {
        /// The token.
        token: Token,
        /// Wall time at which the token expires, for display.
        expires_wall_ms: Option<u64>,
    },
    /// Revokes a token.
    DeleteToken {
        /// The id.
        id: Arc<str>,
    },
    /// Creates an enrollment token with a new id.
    CreateEnrollmentToken {
        /// The token. `apply` sets its creator.
        token: EnrollmentToken,
    },
    /// Revokes an enrollment token. The enrollments of its agents become void.
    DeleteEnrollmentToken {
        /// The id.
        id: Arc<str>,
    },
    /// Removes expired tokens, and the enrollments of revoked enrollment tokens.
    SweepTokens {
        /// The maximum number of tokens to remove, and of enrollments; at most 128.
        limit: u16,
    },
    /// Records that an operator takes or reads a snapshot.
    NoteSnapshot(NoteSnapshot),
    /// Announces a new leader, and starts a grace period during which no node is marked dead.
    LeaderStart {
        /// The length of the grace period in fleet time.
        grace_ms: u64,
    },
    /// Renews liveness leases, then marks the nodes whose lease has expired as dead.
    Tick {
        /// The duration of the renewed leases.
        ttl_ms: u64,
        /// The nodes and epochs to renew, at most [`crate::fleet::limits::RENEWALS_MAX`].
        renewals: Vec<(NodeId, Epoch)>,
    },
    /// Starts the shutdown of a node. Its leases are released; its sessions stay until the node releases them.
    DrainNode {
        /// The node.
        node: NodeId,
        /// The node's epoch. The proposal is rejected unless this epoch is live.
        epoch: Epoch,
    },
    /// Completes the orderly shutdown of a node.
    LeaveNode {
        /// The node.
        node: NodeId,
        /// The node's epoch. The proposal is rejected unless this epoch is live.
        epoch: Epoch,
    },
    /// Acquires a named lease. If the node already holds it, the outcome contains the same fence again.
    AcquireLease {
        /// The name of the lease, at most [`crate::fleet::limits::KEY_BYTES_MAX`] bytes.
        name: Arc<str>,
        /// The node that acquires it.
        node: NodeId,
        /// The node's epoch. The proposal is rejected unless this epoch is live.
        epoch: Epoch,
        /// How much fleet time must pass after the holder fails before another node can acquire the lease.
        lock_delay_ms: u64,
    },
    /// Releases a named lease that is still held under this fence.
    ReleaseLease {
        /// The lease.
        name: Arc<str>,
        /// The fence.
        fence: Fence,
    },
    /// A proposal that is rejected unless the proposer holds a lease under this fence.
    UnderLease {
        /// The lease.
        name: Arc<str>,
        /// The fence.
        fence: Fence,
        /// The proposal. It must belong to [`ProposerKind::System`] and must not be wrapped itself.
        #[serde(deserialize_with = "wrapped::deserialize_inner")]
        proposal: Box<Proposal>,
    },
    /// Sets the address and key of a known node.
    PutPeer {
        /// The node.
        peer: Peer,
    },
    /// Creates a join token with a new id.
    CreateJoinToken {
        /// The token.
        token: JoinToken,
    },
    /// Adds a node that presents a join token. Repeating it with the same key has no further effect.
    RedeemJoinToken {
        /// The hash that identifies the token.
        hash: [u8; 32],
        /// The node. Its id is the requested one, or 0 for the next free id.
        peer: Peer,
        /// The name of the node, for the audit record.
        name: Arc<str>,
    },
    /// Removes a node that is no longer a member. Its sessions and leases become void, and its id is never reused.
    RemoveNode {
        /// The node.
        node: NodeId,
    },
    /// Raises the feature level to one that every node supports.
    SetFeatureLevel {
        /// The new level, not lower than the current one.
        level: u16,
    },
    /// Sets the desired role of a member. The leader carries it out.
    SetMemberRole {
        /// The member.
        node: NodeId,
        /// The role that the proposer read, for the audit record.
        before: MemberRole,
        /// The new role.
        role: MemberRole,
    },
    /// Records a transfer of leadership. The node that proposed it carries it out.
    TransferLeader {
        /// The previous leader, for the audit record.
        before: Option<NodeId>,
        /// The new leader; `None` for the member with the most complete log.
        to: Option<NodeId>,
        /// The term that the proposer read. The transfer is not carried out in a later term.
        term: u64,
    },
    /// Records which log entries members have confirmed, and compares the state of the nodes.
    NoteProgress(NoteProgress),
    /// Like [`Proposal::NoteWallTime`], but with the clocks of a majority instead of the leader's.
    NoteClock(NoteClock),
    /// Records that an operator reads a configuration version unredacted.
    NoteVersionRead(NoteVersionRead),
    /// Revokes a join token.
    DeleteJoinToken {
        /// The id.
        id: Arc<str>,
    },
    /// Records the progress of rollouts. At most [`crate::fleet::limits::ROLLOUT_NOTES_MAX`].
    NoteRollouts(Vec<RolloutNote>),
    /// Pauses, resumes or rolls back a rollout.
    SteerRollout {
        /// The rollout.
        rollout: RolloutId,
        /// The action to perform.
        to: RolloutCommand,
    },
    /// Removes a configuration that no group uses. Takes several entries if it has many versions.
    DeleteConfiguration {
        /// Its name.
        name: Arc<str>,
    },
    /// Signs a browser in or out under the API token with this id. An expired or used login link starts no session.
    ChangeBrowserSessions(Arc<str>, BrowserChange),
    /// Records that agents fell silent, or are no longer silent. At most [`crate::fleet::limits::OPS_MAX`].
    NoteSilence(Vec<(InstanceUid, SilenceNote)>),
    /// Advances a bulk action.
    MoveDispatch {
        /// The dispatch.
        dispatch: DispatchId,
        /// The step.
        to: DispatchMove,
    },
    /// Creates or changes a group together with its variables, and assigns the version as rendered with them.
    PutRenderedGroup(PutGroup, Box<Rendered>),
    /// Starts rolling out a version to a group according to a plan, unless the group has an open rollout.
    StartRollout(Box<StartRollout>),
    /// Changes the link to another cluster.
    ChangeRegion(Box<ChangeRegion>),
    /// Records that a scheduled backup was stored under this name. The name has at most 128 bytes.
    NoteBackup(Arc<str>, LastBackup),
}

/// See [`Proposal::RegisterNode`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterNode {
    /// The node.
    pub node: NodeId,
    /// The display name.
    pub name: Arc<str>,
    /// The version of the program.
    pub version: Arc<str>,
    /// The address for agents.
    pub opamp_address: Arc<str>,
    /// The address for operators.
    pub admin_address: Arc<str>,
}

/// See [`Proposal::StageBody`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageBody {
    /// The hash of the version that the part belongs to.
    pub hash: ConfigHash,
    /// The number of the part, from 0.
    pub part: u16,
    /// The number of parts, 1 to 64.
    pub parts: u16,
    /// The content, at most 256 KiB.
    pub bytes: bytes::Bytes,
}

/// See [`Proposal::CreateVersion`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateVersion {
    /// The configuration. It is created if it does not exist.
    pub configuration: Arc<str>,
    /// The hash of all files.
    pub hash: ConfigHash,
    /// The files, sorted by name.
    pub files: Vec<FileMeta>,
    /// The operator's comment, at most 512 bytes.
    pub comment: Arc<str>,
}

/// See [`Proposal::PutGroup`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutGroup {
    /// The group.
    pub name: Arc<str>,
    /// The expected revision; `Some(0)` if the group must not exist.
    pub revision: Option<u64>,
    /// Selects the members; `None` keeps the current selector.
    pub selector: Option<Selector>,
    /// `None` keeps the current priority, or uses 0 for a new group.
    pub priority: Option<i32>,
    /// The change to the assignment.
    pub assign: Assign,
    /// `None` keeps the current pace.
    pub pace: Option<Pace>,
}

/// See [`Proposal::PutRenderedGroup`]. The result of replacing the variables in a version's files (*rendering*).
///
/// `apply` cannot read files, so it checks only that the proposer rendered the right version with the right values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rendered {
    /// All variables of the group.
    pub values: Variables,
    /// Whether the values replace those of the group. If `false`, they must equal the group's current values.
    pub sets_values: bool,
    /// The hash of the assigned version before and after rendering; `None` if nothing is assigned.
    pub hashes: Option<(ConfigHash, ConfigHash)>,
}

/// How [`PutGroup`] changes the assignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Assign {
    /// Keeps it.
    Keep,
    /// Removes it.
    Nothing,
    /// Assigns a version.
    Version {
        /// The configuration.
        configuration: Arc<str>,
        /// The number; `None` for the newest version.
        version: Option<u32>,
    },
}

/// See [`Proposal::SetLabels`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLabels {
    /// The agent.
    pub agent: InstanceUid,
    /// The complete new set of labels. If a key is repeated, its last value is used. Limits are
    /// [`crate::fleet::limits::SERVER_LABELS_MAX`] and related constants.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
}

/// See [`Proposal::Retention`]. The proposer lists what to remove, and `apply` checks by fleet time that each item is
/// due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retention {
    /// Removes disconnected agents at the end of their retention. If the node that owned an agent has died, the
    /// retention period starts with this entry.
    ForgetAgents {
        /// The candidates, at most [`crate::fleet::limits::AGENTS_STEP`].
        agents: Vec<InstanceUid>,
        /// How long an agent must have been disconnected, in fleet time, before it is removed.
        after_ms: u64,
        /// Replaces `after_ms` for agents without configuration and labels.
        bare_after_ms: u64,
    },
    /// Removes unreferenced versions beyond [`crate::fleet::limits::VERSIONS_KEPT`], with their bodies.
    TrimVersions {
        /// The configuration.
        configuration: Arc<str>,
    },
    /// Removes dispatches that finished [`crate::fleet::limits::DISPATCH_KEPT_MS`] ago, with their deliveries.
    RetireDispatches {
        /// The candidates, at most [`crate::fleet::limits::DISPATCHES_STEP`].
        dispatches: Vec<DispatchId>,
    },
    /// Removes idempotency keys older than [`crate::fleet::limits::KEY_KEPT_MS`].
    ExpireKeys,
    /// Removes bodies that were uploaded but never used by a version.
    DropStaged {
        /// Removes only bodies whose first part has this log index or a lower one.
        until_index: u64,
    },
}

//! Rows: the key-value pairs in which the replicated state is stored on disk.
//!
//! Keys are ordered bytes, and values are typed records. Implementations of [`crate::consensus::RowStore`] define how
//! values are encoded and stored.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{ConfigHash, DispatchId, InstanceUid, NodeId, RolloutId};
use crate::outcome::Outcome;
use crate::records::{
    AgentRecord, AuditHead, AuditRecord, BodyMeta, BrowserSessions, ClusterHead, Configuration, Delivery, Dispatch,
    Downtime, Enrollment, EnrollmentToken, FleetMeta, Group, GroupVariables, JoinToken, LastBackup, Lease, Liveness,
    LogProgress, MemberNote, Node, Peer, Regions, Rollout, RolloutRecord, RolloutRules, Silence, Token, TokenNote,
};

/// The key of a row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RowKey {
    /// The global data of the fleet.
    Meta,
    /// A node.
    Node(NodeId),
    /// An agent.
    Agent(InstanceUid),
    /// A configuration with the list of its versions.
    Configuration(Arc<str>),
    /// The metadata of a body.
    BodyMeta(ConfigHash),
    /// A part of a body. Only on disk, not in memory.
    BodyPart(ConfigHash, u16),
    /// A group.
    Group(Arc<str>),
    /// A dispatch.
    Dispatch(DispatchId),
    /// A delivery.
    Delivery(DispatchId, InstanceUid),
    /// A token.
    Token(Arc<str>),
    /// The outcome of a request with an idempotency key.
    Idempotency(Arc<str>),
    /// The head of the audit chain.
    AuditHead,
    /// An audit record. Only on disk, not in memory.
    Audit(u64),
    /// The difference between deadline time and fleet time.
    Downtime,
    /// The rollout state of a group.
    Rollout(Arc<str>),
    /// The settings for rollouts.
    RolloutRules,
    /// An enrollment token.
    EnrollmentToken(Arc<str>),
    /// The enrollment of an agent.
    Enrollment(InstanceUid),
    /// Additional information about an operator's token.
    TokenNote(Arc<str>),
    /// The liveness lease of a node.
    Liveness(NodeId),
    /// A named lease.
    Lease(Arc<str>),
    /// The address and key of a node.
    Peer(NodeId),
    /// A join token.
    JoinToken(Arc<str>),
    /// The node ids that have been used, and the grace period after an election.
    ClusterHead,
    /// The fact that a node was demoted or removed.
    MemberNote(NodeId),
    /// The log entries that members have confirmed.
    LogProgress,
    /// The record of a rollout.
    RolloutRecord(RolloutId),
    /// The browser sessions of the API token with this id.
    BrowserSessions(Arc<str>),
    /// The silence of a connected agent.
    Silence(InstanceUid),
    /// The variables of a group.
    Variables(Arc<str>),
    /// The links to other clusters.
    Regions,
    /// The last scheduled backup.
    LastBackup,
}

/// The value of a row. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Row {
    /// See [`RowKey::Meta`].
    Meta(Arc<FleetMeta>),
    /// See [`RowKey::Node`].
    Node(Arc<Node>),
    /// See [`RowKey::Agent`].
    Agent(Arc<AgentRecord>),
    /// See [`RowKey::Configuration`].
    Configuration(Arc<Configuration>),
    /// See [`RowKey::BodyMeta`].
    BodyMeta(Arc<BodyMeta>),
    /// See [`RowKey::BodyPart`].
    BodyPart(Bytes),
    /// See [`RowKey::Group`].
    Group(Arc<Group>),
    /// See [`RowKey::Dispatch`].
    Dispatch(Arc<Dispatch>),
    /// See [`RowKey::Delivery`].
    Delivery(Arc<Delivery>),
    /// See [`RowKey::Token`].
    Token(Arc<Token>),
    /// See [`RowKey::Idempotency`].
    Idempotency(Arc<IdempotencyRow>),
    /// See [`RowKey::AuditHead`].
    AuditHead(Arc<AuditHead>),
    /// See [`RowKey::Audit`].
    Audit(Arc<AuditRecord>),
    /// See [`RowKey::Downtime`].
    Downtime(Arc<Downtime>),
    /// See [`RowKey::Rollout`].
    Rollout(Arc<Rollout>),
    /// See [`RowKey::RolloutRules`].
    RolloutRules(RolloutRules),
    /// See [`RowKey::EnrollmentToken`].
    EnrollmentToken(Arc<EnrollmentToken>),
    /// See [`RowKey::Enrollment`].
    Enrollment(Arc<Enrollment>),
    /// See [`RowKey::TokenNote`].
    TokenNote(Arc<TokenNote>),
    /// See [`RowKey::Liveness`].
    Liveness(Arc<Liveness>),
    /// See [`RowKey::Lease`].
    Lease(Arc<Lease>),
    /// See [`RowKey::Peer`].
    Peer(Arc<Peer>),
    /// See [`RowKey::JoinToken`].
    JoinToken(Arc<JoinToken>),
    /// See [`RowKey::ClusterHead`].
    ClusterHead(Arc<ClusterHead>),
    /// See [`RowKey::MemberNote`].
    MemberNote(Arc<MemberNote>),
    /// See [`RowKey::LogProgress`].
    LogProgress(Arc<LogProgress>),
    /// See [`RowKey::RolloutRecord`].
    RolloutRecord(Arc<RolloutRecord>),
    /// See [`RowKey::BrowserSessions`].
    BrowserSessions(Arc<BrowserSessions>),
    /// See [`RowKey::Silence`].
    Silence(Arc<Silence>),
    /// See [`RowKey::Variables`].
    Variables(Arc<GroupVariables>),
    /// See [`RowKey::Regions`].
    Regions(Arc<Regions>),
    /// See [`RowKey::LastBackup`].
    LastBackup(LastBackup),
}

/// The outcome of a request with an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyRow {
    /// The digest of the request.
    pub digest: [u8; 32],
    /// The outcome.
    pub outcome: Outcome,
    /// The log index of the entry. If there are too many keys, the oldest are removed first.
    pub index: u64,
    /// Fleet time of the entry, for retention.
    pub at_ms: u64,
}

impl RowKey {
    /// The kinds of rows that are only on disk, ascending: [`Self::BodyPart`] and [`Self::Audit`].
    pub const DISK_ONLY_KINDS: [u8; 2] = [5, 12];

    /// Returns `true` if the row is only on disk. It is read and written through the store.
    pub fn is_disk_only(&self) -> bool {
        Self::DISK_ONLY_KINDS.contains(&self.kind())
    }

    /// Encodes the key: one byte for the kind, then the fields. Numbers are big-endian; names have no length prefix.
    ///
    /// The format must not change. Within a kind, the encoded bytes sort in the same order as `RowKey` values.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![self.kind()];
        match self {
            Self::Meta
            | Self::AuditHead
            | Self::LastBackup
            | Self::Downtime
            | Self::RolloutRules
            | Self::Regions
            | Self::ClusterHead
            | Self::LogProgress => {}
            Self::Node(id) | Self::Liveness(id) | Self::Peer(id) | Self::MemberNote(id) => {
                bytes.extend(id.0.to_be_bytes());
            }
            Self::Agent(uid) | Self::Enrollment(uid) | Self::Silence(uid) => bytes.extend(uid.as_bytes()),
            Self::BodyMeta(hash) => bytes.extend(hash.0),
            Self::BodyPart(hash, part) => {
                bytes.extend(hash.0);
                bytes.extend(part.to_be_bytes());
            }
            Self::Dispatch(id) => bytes.extend(id.0.to_be_bytes()),
            Self::RolloutRecord(id) => bytes.extend(id.0.to_be_bytes()),
            Self::Audit(seq) => bytes.extend(seq.to_be_bytes()),
            Self::Delivery(id, uid) => {
                bytes.extend(id.0.to_be_bytes());
                bytes.extend(uid.as_bytes());
            }
            Self::Configuration(name)
            | Self::Group(name)
            | Self::Token(name)
            | Self::Idempotency(name)
            | Self::Rollout(name)
            | Self::Variables(name)
            | Self::EnrollmentToken(name)
            | Self::TokenNote(name)
            | Self::BrowserSessions(name)
            | Self::Lease(name)
            | Self::JoinToken(name) => bytes.extend(name.as_bytes()),
        }
        bytes
    }

    /// Decodes a key written by [`RowKey::to_bytes`]. Returns `None` for other bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        let name = || std::str::from_utf8(rest).ok().map(Arc::<str>::from);
        let node = || Some(NodeId(u64::from_be_bytes(rest.try_into().ok()?)));
        Some(match kind {
            0 if rest.is_empty() => Self::Meta,
            1 => Self::Node(node()?),
            2 => Self::Agent(InstanceUid::from_bytes(rest.try_into().ok()?)),
            3 => Self::Configuration(name()?),
            4 => Self::BodyMeta(ConfigHash(rest.try_into().ok()?)),
            5 => {
                let (hash, part) = rest.split_first_chunk::<32>()?;
                Self::BodyPart(ConfigHash(*hash), u16::from_be_bytes(part.try_into().ok()?))
            }
            6 => Self::Group(name()?),
            7 => Self::Dispatch(DispatchId(u64::from_be_bytes(rest.try_into().ok()?))),
            8 => {
                let (id, uid) = rest.split_first_chunk::<8>()?;
                let uid = InstanceUid::from_bytes(uid.try_into().ok()?);
                Self::Delivery(DispatchId(u64::from_be_bytes(*id)), uid)
            }
            9 => Self::Token(name()?),
            10 => Self::Idempotency(name()?),
            11 if rest.is_empty() => Self::AuditHead,
            12 => Self::Audit(u64::from_be_bytes(rest.try_into().ok()?)),
            20 if rest.is_empty() => Self::Downtime,
            16 => Self::Rollout(name()?),
            17 if rest.is_empty() => Self::RolloutRules,
            13 => Self::EnrollmentToken(name()?),
            14 => Self::Enrollment(InstanceUid::from_bytes(rest.try_into().ok()?)),
            15 => Self::TokenNote(name()?),
            18 => Self::Liveness(node()?),
            19 => Self::Lease(name()?),
            21 => Self::Peer(node()?),
            22 => Self::JoinToken(name()?),
            23 if rest.is_empty() => Self::ClusterHead,
            24 => Self::MemberNote(node()?),
            25 if rest.is_empty() => Self::LogProgress,
            26 => Self::RolloutRecord(RolloutId(u64::from_be_bytes(rest.try_into().ok()?))),
            40 => Self::BrowserSessions(name()?),
            45 => Self::Silence(InstanceUid::from_bytes(rest.try_into().ok()?)),
            46 => Self::Variables(name()?),
            60 if rest.is_empty() => Self::Regions,
            61 if rest.is_empty() => Self::LastBackup,
            _ => return None,
        })
    }

    /// The first byte of the encoding. The number of an existing kind must never change.
    fn kind(&self) -> u8 {
        match self {
            Self::Meta => 0,
            Self::Node(_) => 1,
            Self::Agent(_) => 2,
            Self::Configuration(_) => 3,
            Self::BodyMeta(_) => 4,
            Self::BodyPart(..) => 5,
            Self::Group(_) => 6,
            Self::Dispatch(_) => 7,
            Self::Delivery(..) => 8,
            Self::Token(_) => 9,
            Self::Idempotency(_) => 10,
            Self::AuditHead => 11,
            Self::Audit(_) => 12,
            Self::Downtime => 20,
            Self::Rollout(_) => 16,
            Self::RolloutRules => 17,
            Self::EnrollmentToken(_) => 13,
            Self::Enrollment(_) => 14,
            Self::TokenNote(_) => 15,
            Self::Liveness(_) => 18,
            Self::Lease(_) => 19,
            Self::Peer(_) => 21,
            Self::JoinToken(_) => 22,
            Self::ClusterHead => 23,
            Self::MemberNote(_) => 24,
            Self::LogProgress => 25,
            Self::RolloutRecord(_) => 26,
            Self::BrowserSessions(_) => 40,
            Self::Silence(_) => 45,
            Self::Variables(_) => 46,
            Self::Regions => 60,
            Self::LastBackup => 61,
        }
    }
}

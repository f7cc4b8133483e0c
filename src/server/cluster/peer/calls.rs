//! The calls and responses between nodes.
//!
//! Nodes of different versions exchange these types during an upgrade, so their encoding must stay the same. Add new
//! variants only at the end, and never change a struct.

use std::net::IpAddr;
use std::sync::Arc;

use ampora_ids::{BodyHash, InstanceUid, KeyId, NodeId};
use ampora_raft::{RaftRequest, RaftResponse};
use ampora_secrets::Key;
use ampora_storage_history::event::EventKind;
use ampora_storage_history::query::{PAGE_MAX, PartialPage, Query};
use ampora_time::WallTime;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::key::KeyHash;
use super::trust::PeerIdentity;
use super::usage::NodeUsage;

/// The maximum number of agents in a [`PeerCall::LastSeen`], enough for one page of the agent list.
pub(super) const UIDS_MAX: usize = 1000;

/// The maximum number of headers in a forwarded poll.
pub(super) const HEADERS_MAX: usize = 16;

/// The maximum total size of the names and values of those headers.
pub(super) const HEADER_BYTES_MAX: usize = 16 * 1024;

/// The maximum size of a name, version or address. The limit is needed because these texts are logged and may come from
/// non-members.
const TEXT_BYTES_MAX: usize = 1024;

/// A request from one node to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerCall {
    /// A Raft request; answered by [`PeerAnswer::Raft`].
    Raft(RaftRequest),
    /// Requests the node's identity; answered by [`PeerAnswer::Hello`]. Non-members with a join token may also make
    /// this call.
    Hello(Hello),
    /// Forwards an agent's HTTP poll to the node that owns the agent's session; answered by [`PeerAnswer::Exchanged`].
    Exchange(ForwardedPoll),
    /// Requests the last-seen times of up to 1000 agents; answered by [`PeerAnswer::LastSeen`].
    LastSeen(Vec<InstanceUid>),
    /// Fetches content that an agent reported, such as its effective configuration, from the node that stores it;
    /// answered by [`PeerAnswer::Body`].
    Body(BodyHash),
    /// Requests membership; answered by [`PeerAnswer::Redeemed`]. The caller must authenticate with a join token.
    Join(JoinRequest),
    /// Queries the node's local history of an agent; answered by [`PeerAnswer::History`].
    History(Query),
    /// Announces the caller's `host:port`; answered by [`PeerAnswer::Members`].
    AnnounceAddress(Arc<str>),
    /// Requests the node's resource usage; answered by [`PeerAnswer::Usage`].
    Usage,
    /// Asks whether an agent of the node is alive; answered by [`PeerAnswer::Probed`]. If the node has no recent sign
    /// of life, it pings the agent, so that a later call can succeed.
    Probe {
        uid: InstanceUid,
        /// The maximum age of a ping whose answer counts as proof.
        within_ms: u64,
    },
    /// An encoded message about collectors' own telemetry; answered by [`PeerAnswer::Telemetry`].
    Telemetry(Bytes),
    /// Requests a secrets key; answered by [`PeerAnswer::Key`].
    FetchKey(KeyId),
    /// Asks the node to get a secrets key, from its file or from a member; answered by [`PeerAnswer::HasKey`].
    AcquireKey(KeyId),
    /// An encoded message about the files of packages; answered by [`PeerAnswer::Packages`].
    Packages(Bytes),
}

/// The response to a [`PeerCall`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerAnswer {
    /// A Raft response.
    Raft(RaftResponse),
    /// The identity of the responding node.
    Hello(Hello),
    /// The result of a join request.
    Redeemed(JoinResponse),
    /// The response to a forwarded poll, which the caller relays to the agent.
    Exchanged(ForwardedReply),
    /// One item per requested agent, in order; `None` for unknown agents.
    LastSeen(Vec<Option<AgentActivity>>),
    /// The body of at most 8 MiB, or `None` if the node does not have it.
    Body(Option<Bytes>),
    /// The call was not served.
    Refused(CallRefusal),
    /// The caller has been removed from the cluster.
    Removed(RemovalNotice),
    /// At most one page of history.
    History(PartialPage),
    /// The members that have announced their address, including the responding node.
    Members(Vec<MemberAddress>),
    /// The resource usage, or `None` while the node is starting.
    Usage(Option<NodeUsage>),
    /// The state of the probed agent.
    Probed(ProbeResult),
    /// The encoded answer, or `None` if the node is starting or does not understand the message.
    Telemetry(Option<Bytes>),
    /// The key, or `None` if the node does not have it or does not share its keys.
    Key(Option<Key>),
    /// Whether the node has the key now.
    HasKey(bool),
    /// The encoded answer, or `None` if the node is starting or does not understand the message.
    Packages(Option<Bytes>),
}

/// The answer to the question whether an agent is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeResult {
    /// The agent has answered a ping, or has polled.
    Alive,
    /// The agent polls or is behind a gateway, so only its next message can tell.
    Undecided,
    /// The agent is not connected, or its socket has not answered.
    Silent,
}

/// The reason why a call was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CallRefusal {
    /// Only members may make this call.
    #[error("the peer only serves members of its cluster")]
    NotAMember,
    /// The call is corrupt or comes from a newer version.
    #[error("the peer does not understand the call; it may run an older version")]
    Unreadable,
    /// The call or its response exceeds a size limit.
    #[error("the call, or its answer, is too large to be sent between nodes")]
    TooLarge,
    /// The call did not complete within the caller's timeout.
    #[error("the peer did not answer in time")]
    TimedOut,
    /// The caller did not authenticate with a join token.
    #[error("this call requires a join token")]
    NoToken,
    /// The joining node failed to prove that it holds its private key.
    #[error("the joining node has not proven that it holds its key")]
    Unproven,
}

/// The identity and version of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The software version.
    pub version: Arc<str>,
    /// The highest supported feature level.
    pub level: u16,
    /// The ID (lineage) of the node's cluster, if it has joined one.
    pub cluster_id: Option<u128>,
    /// The node ID, if one has been assigned.
    pub node: Option<NodeId>,
}

/// A request to join the cluster. Repeating it with the same public key has no further effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The `SubjectPublicKeyInfo` of the joining node's key.
    pub public_key: Bytes,
    /// The proof that the node holds the matching private key. It is valid only in this TLS session.
    pub signature: Bytes,
    /// The `host:port` of the node's peer listener.
    pub peer_address: Arc<str>,
    /// The display name.
    pub name: Arc<str>,
    /// The software version.
    pub version: Arc<str>,
    /// The highest supported feature level.
    pub level: u16,
    /// The configured node ID, if any.
    pub wanted: Option<NodeId>,
}

/// Tells a node that it has been removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovalNotice {
    /// The ID (lineage) of the cluster that removed the node.
    pub cluster_id: u128,
    /// The ID that the node had in that cluster.
    pub node: NodeId,
}

/// The result of a join request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinResponse {
    /// The node has joined the cluster.
    Joined(JoinAccepted),
    /// The request was refused without any change.
    Refused {
        /// A machine-readable code, such as `join_token_spent`.
        code: Arc<str>,
        /// A human-readable message.
        text: Arc<str>,
    },
}

/// The information that a node receives when it joins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinAccepted {
    /// The node's permanent ID.
    pub node: NodeId,
    /// The ID (lineage) of the cluster.
    pub cluster_id: u128,
    /// The members of the cluster.
    pub members: Vec<MemberAddress>,
}

/// The information needed to connect to a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberAddress {
    pub node: NodeId,
    /// The hash of the node's public key.
    pub key: KeyHash,
    /// The `host:port` of the node's peer listener.
    pub address: Arc<str>,
}

/// An agent's HTTP poll, forwarded to the owner of its session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedPoll {
    /// The client address, as determined by the forwarding node.
    pub client: IpAddr,
    /// The identity with which the agent has authenticated; `None` if tokens are not required.
    pub principal: Option<ampora_fleet::records::Principal>,
    /// The headers that the owner needs: at most 16, and 16 KiB in total.
    pub headers: Vec<(Arc<str>, Bytes)>,
    /// The uncompressed message.
    pub body: Bytes,
}

/// The response to a forwarded poll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedReply {
    /// The HTTP status code.
    pub status: u16,
    /// The headers for the agent, with the same limits as in the request.
    pub headers: Vec<(Arc<str>, Bytes)>,
    /// The uncompressed message.
    pub body: Bytes,
}

/// The time of an agent's last message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentActivity {
    /// The wall time at which the node received the message. It is for display only.
    pub seen_at: WallTime,
    /// The time that has elapsed since the message was received.
    pub silent_ms: u64,
}

impl PeerCall {
    /// Returns whether the call is within the size limits.
    pub(super) fn is_within_limits(&self) -> bool {
        match self {
            Self::Exchange(poll) => are_headers_within_limits(&poll.headers),
            Self::LastSeen(uids) => uids.len() <= UIDS_MAX,
            Self::History(query) => usize::from(query.limit) <= PAGE_MAX && query.kinds.len() <= EventKind::ALL.len(),
            Self::Hello(hello) => is_text_within_limit(&hello.version),
            Self::Join(join) => {
                [&join.peer_address, &join.name, &join.version].into_iter().all(|text| is_text_within_limit(text))
            }
            Self::AnnounceAddress(address) => is_text_within_limit(address),
            Self::Raft(_)
            | Self::Body(_)
            | Self::Usage
            | Self::Probe { .. }
            | Self::Telemetry(_)
            | Self::FetchKey(_)
            | Self::AcquireKey(_)
            | Self::Packages(_) => true,
        }
    }

    /// Returns whether a non-member may make this call.
    pub(super) fn allows_non_members(&self) -> bool {
        match self {
            Self::Hello(_) | Self::Join(_) => true,
            Self::Raft(_)
            | Self::Exchange(_)
            | Self::LastSeen(_)
            | Self::Probe { .. }
            | Self::Telemetry(_)
            | Self::FetchKey(_)
            | Self::AcquireKey(_)
            | Self::Packages(_)
            | Self::Body(_)
            | Self::History(_)
            | Self::Usage
            | Self::AnnounceAddress(_) => false,
        }
    }
}

fn is_text_within_limit(text: &str) -> bool {
    text.len() <= TEXT_BYTES_MAX
}

fn are_headers_within_limits(headers: &[(Arc<str>, Bytes)]) -> bool {
    let bytes = headers.iter().map(|(name, value)| name.len() + value.len());
    headers.len() <= HEADERS_MAX && bytes.sum::<usize>() <= HEADER_BYTES_MAX
}

/// Handles calls from other nodes. The future that a method returns is dropped when the call times out or the
/// connection closes.
pub trait PeerHandler: Send + Sync + 'static {
    /// Handles a Raft request.
    fn raft(&self, from: NodeId, request: RaftRequest) -> BoxFuture<'_, RaftResponse>;

    /// Returns this node's identity.
    fn hello(&self, from: PeerIdentity, hello: Hello) -> BoxFuture<'_, Hello>;

    /// Handles a join request. `token` identifies the caller's join token. `key` is the hash of the caller's own
    /// key, which it has proven to hold.
    fn join(&self, token: KeyHash, key: KeyHash, join: JoinRequest) -> BoxFuture<'_, JoinResponse>;

    /// Handles an agent's poll that another node received.
    fn exchange(&self, from: NodeId, poll: ForwardedPoll) -> BoxFuture<'_, ForwardedReply>;

    /// Returns the last-seen times of agents, in the order of `uids`.
    fn last_seen(&self, from: NodeId, uids: Vec<InstanceUid>) -> BoxFuture<'_, Vec<Option<AgentActivity>>>;

    /// Returns content that an agent reported, such as its effective configuration, if this node stores it.
    fn body(&self, from: NodeId, hash: BodyHash) -> BoxFuture<'_, Option<Bytes>>;

    /// Records a member's address and returns all announced addresses.
    fn record_address(&self, _from: NodeId, _address: Arc<str>) -> BoxFuture<'_, Vec<MemberAddress>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    /// Tells whether an agent has proven to be alive in the last `within_ms`, and pings it otherwise.
    fn probe(&self, _uid: InstanceUid, _within_ms: u64) -> ProbeResult {
        ProbeResult::Silent
    }

    /// Answers an encoded message about collectors' own telemetry.
    fn telemetry(&self, _from: NodeId, _message: Bytes) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(std::future::ready(None))
    }

    /// Answers an encoded message about the files of packages.
    fn packages(&self, _message: Bytes) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(std::future::ready(None))
    }

    /// Returns a secrets key that this node shares with members.
    fn fetch_key(&self, _id: KeyId) -> Option<Key> {
        None
    }

    /// Tries to get a secrets key, and returns whether this node has it.
    fn acquire_key(&self, _id: KeyId) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Measures this node's resource usage.
    fn usage(&self) -> BoxFuture<'_, Option<NodeUsage>> {
        Box::pin(std::future::ready(None))
    }

    /// Queries this node's local history of an agent. The default is an empty page.
    fn history(&self, _from: NodeId, _query: Query) -> BoxFuture<'_, PartialPage> {
        Box::pin(std::future::ready(PartialPage::default()))
    }
}

#[cfg(test)]
mod tests;

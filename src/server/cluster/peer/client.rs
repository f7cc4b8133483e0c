//! The client for calls to other nodes.
//!
//! Calls are divided into classes, called lanes, so that urgent calls never wait behind large ones. The client opens
//! one connection per peer and lane, on demand.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::entropy::Entropy;
use ampora_base::observability::peers::PeerRejection;
use ampora_base::tasks::Tasks;
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::{PeerNetwork, RaftRequest, RaftResponse};
use ampora_storage::codec::{EnvelopeKind, decode_message, encode_message};
use ampora_storage_history::query::{PartialPage, Query};
use ampora_time::Clock;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::address_book::{AddressBook, PeerEndpoint};
use super::calls::{
    AgentActivity, ForwardedPoll, ForwardedReply, Hello, JoinRequest, JoinResponse, MemberAddress, PeerAnswer,
    PeerCall, ProbeResult, RemovalNotice,
};
use super::frames::{self, FrameKind};
use super::join_proof::{ChannelBinding, channel_binding};
use super::key::{KeyHash, NodeKey};
use super::link::{Lane, LinkContext, PeerLink, connect, explain_tls_error, unknown_peer};
use super::outages::Outages;
use super::serve::SMALL_FRAME_BYTES;

/// A client for calls to other nodes. Clones share their connections.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<PeersInner>,
}

struct PeersInner {
    context: LinkContext,
    tasks: Tasks,
    /// Runs the links. A link outlives the call that creates it, so it must not depend on the runtime of that caller.
    runtime: Handle,
    links: Mutex<BTreeMap<(NodeId, Lane), PeerLink>>,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let links = self.shared.links.lock();
        f.debug_set().entries(links.keys()).finish()
    }
}

impl Peers {
    /// Creates a client for the nodes in `book` that authenticates with `key`. Each connection runs
    /// in `tasks`, on `runtime`.
    pub fn new(key: Arc<NodeKey>, book: AddressBook, tasks: &Tasks, runtime: Handle, entropy: Entropy) -> Self {
        Self {
            shared: Arc::new(PeersInner {
                context: LinkContext { key, book, entropy, outages: Outages::default() },
                tasks: tasks.clone(),
                runtime,
                links: Mutex::default(),
            }),
        }
    }

    /// Sends a call and waits up to `time_limit` for the response.
    ///
    /// # Errors
    /// Fails if the node is unknown, unreachable or does not respond, and fails immediately while
    /// it is known to be down. [`io::ErrorKind::NotConnected`] means that the call was not sent.
    /// After any other error, it may have been processed.
    pub fn request<'a>(
        &'a self,
        node: NodeId,
        call: &'a PeerCall,
        time_limit: Duration,
    ) -> BoxFuture<'a, io::Result<PeerAnswer>> {
        Box::pin(async move {
            let body = encode_message(EnvelopeKind::PeerCall, call)?;
            let lane = choose_lane(call, body.len());
            let answer = self.link(node, lane)?.request(body, time_limit).await?;
            decode_answer(&answer)
        })
    }

    /// Sends a Raft request.
    ///
    /// # Errors
    /// Fails like [`Peers::request`], or if the node refuses.
    pub async fn raft(&self, node: NodeId, request: RaftRequest, time_limit: Duration) -> io::Result<RaftResponse> {
        let answer = self.request(node, &PeerCall::Raft(request), time_limit).await?;
        if let PeerAnswer::Raft(response) = answer {
            return Ok(response);
        }
        Err(unexpected_answer(&answer))
    }

    /// Requests the node's identity and version.
    ///
    /// # Errors
    /// Fails like [`Peers::request`], or if the node refuses.
    pub async fn hello(&self, node: NodeId, hello: Hello, time_limit: Duration) -> io::Result<Hello> {
        let answer = self.request(node, &PeerCall::Hello(hello), time_limit).await?;
        if let PeerAnswer::Hello(hello) = answer {
            return Ok(hello);
        }
        Err(unexpected_answer(&answer))
    }

    /// Forwards an agent's poll to the owner of its session.
    ///
    /// # Errors
    /// Fails like [`Peers::request`], or if the node refuses or the poll is too large.
    pub async fn exchange(
        &self,
        node: NodeId,
        poll: ForwardedPoll,
        time_limit: Duration,
    ) -> io::Result<ForwardedReply> {
        let answer = self.request(node, &PeerCall::Exchange(poll), time_limit).await?;
        if let PeerAnswer::Exchanged(reply) = answer {
            return Ok(reply);
        }
        Err(unexpected_answer(&answer))
    }

    /// Requests the last-seen times of up to 1000 agents.
    ///
    /// # Errors
    /// Fails like [`Peers::request`], or if the node refuses.
    pub async fn last_seen(
        &self,
        node: NodeId,
        uids: Vec<InstanceUid>,
        time_limit: Duration,
    ) -> io::Result<Vec<Option<AgentActivity>>> {
        let uid_count = uids.len();
        let answer = self.request(node, &PeerCall::LastSeen(uids), time_limit).await?;
        if let PeerAnswer::LastSeen(activities) = &answer
            && activities.len() == uid_count
        {
            return Ok(activities.clone());
        }
        Err(unexpected_answer(&answer))
    }

    /// Asks the node whether one of its agents has proven to be alive in the last `within_ms`.
    ///
    /// # Errors
    /// Fails like [`Peers::request`], or if the node refuses.
    pub async fn probe(
        &self,
        node: NodeId,
        uid: InstanceUid,
        within_ms: u64,
        time_limit: Duration,
    ) -> io::Result<ProbeResult> {
        let answer = self.request(node, &PeerCall::Probe { uid, within_ms }, time_limit).await?;
        if let PeerAnswer::Probed(result) = answer {
            return Ok(result);
        }
        Err(unexpected_answer(&answer))
    }

    /// Fetches content that an agent reported to the node, such as its effective configuration.
    ///
    /// # Errors
    /// Fails like [`Peers::request`], or if the node refuses.
    pub async fn body(&self, node: NodeId, hash: BodyHash, time_limit: Duration) -> io::Result<Option<Bytes>> {
        let answer = self.request(node, &PeerCall::Body(hash), time_limit).await?;
        if let PeerAnswer::Body(body) = answer {
            return Ok(body);
        }
        Err(unexpected_answer(&answer))
    }

    /// Queries the node's local history of an agent.
    ///
    /// # Errors
    /// Fails like [`Peers::request`], or if the node refuses.
    pub async fn history(&self, node: NodeId, query: Query, time_limit: Duration) -> io::Result<PartialPage> {
        let answer = self.request(node, &PeerCall::History(query), time_limit).await?;
        if let PeerAnswer::History(page) = answer {
            return Ok(page);
        }
        Err(unexpected_answer(&answer))
    }

    /// Returns the peers that are known to be unreachable. Only a leader or candidate calls its peers often enough to
    /// detect outages.
    #[must_use]
    pub fn unreachable(&self) -> BTreeSet<NodeId> {
        let outages = &self.shared.context.outages;
        outages.unreachable(SystemClock.boot_time())
    }

    /// Announces this node's address. Returns the addresses that have been announced to `node`.
    ///
    /// # Errors
    /// Fails like [`Peers::request`], or if the node refuses.
    pub async fn announce_address(
        &self,
        node: NodeId,
        own_address: Arc<str>,
        time_limit: Duration,
    ) -> io::Result<Vec<MemberAddress>> {
        let answer = self.request(node, &PeerCall::AnnounceAddress(own_address), time_limit).await?;
        if let PeerAnswer::Members(members) = answer {
            return Ok(members);
        }
        Err(unexpected_answer(&answer))
    }

    /// Returns the link to a node. Creating a link also drops the links to nodes that have left the address book.
    fn link(&self, node: NodeId, lane: Lane) -> io::Result<PeerLink> {
        let endpoints = self.shared.context.book.all();
        let mut links = self.shared.links.lock();
        if let Some(link) = links.get(&(node, lane)).filter(|link| !link.is_closed()) {
            return Ok(link.clone());
        }
        links.retain(|(node, _), _| endpoints.contains_key(node));
        self.shared.context.outages.retain(|node| endpoints.contains_key(node));
        if !endpoints.contains_key(&node) {
            return Err(unknown_peer());
        }
        let (link, driver) = PeerLink::new(node, lane, self.shared.context.clone());
        let stopping = self.shared.tasks.stopping();
        self.shared.tasks.spawn_on(&self.shared.runtime, async move {
            tokio::select! {
                () = driver => {}
                () = stopping.cancelled() => {}
            }
        });
        links.insert((node, lane), link.clone());
        Ok(link)
    }
}

impl PeerNetwork for Peers {
    fn call(
        &self,
        target: NodeId,
        request: RaftRequest,
        time_limit: Duration,
    ) -> BoxFuture<'static, io::Result<RaftResponse>> {
        let peers = self.clone();
        async move { peers.raft(target, request, time_limit).await }.boxed()
    }
}

/// Chooses the lane for a call whose encoded size is `bytes`.
fn choose_lane(call: &PeerCall, bytes: usize) -> Lane {
    match call {
        PeerCall::Raft(request) if !request.is_urgent() => Lane::Bulk,
        PeerCall::Raft(request) => match request.name() {
            "append" | "vote" | "pre_vote" | "transfer_leader" => Lane::Raft,
            _ => Lane::Log,
        },
        PeerCall::Body(_) | PeerCall::History(_) | PeerCall::Telemetry(_) | PeerCall::Packages(_) => Lane::Bulk,
        PeerCall::Hello(_)
        | PeerCall::Exchange(_)
        | PeerCall::LastSeen(_)
        | PeerCall::Join(_)
        | PeerCall::Usage
        | PeerCall::Probe { .. }
        | PeerCall::FetchKey(_)
        | PeerCall::AcquireKey(_)
        | PeerCall::AnnounceAddress(_)
            if bytes > SMALL_FRAME_BYTES =>
        {
            Lane::Bulk
        }
        PeerCall::Hello(_)
        | PeerCall::Exchange(_)
        | PeerCall::LastSeen(_)
        | PeerCall::Join(_)
        | PeerCall::Usage
        | PeerCall::Probe { .. }
        | PeerCall::FetchKey(_)
        | PeerCall::AcquireKey(_)
        | PeerCall::AnnounceAddress(_) => Lane::Calls,
    }
}

/// Requests to join the cluster through the node at `address`, which must hold one of the `expected_keys`.
///
/// This node authenticates with `token_key`, which is derived from the join token. The request also carries a proof
/// that this node holds `own_key`.
///
/// # Errors
/// Fails if the address is unreachable, or the node there has an unexpected key or does not know
/// the token ([`io::ErrorKind::PermissionDenied`]).
pub async fn join(
    address: &str,
    expected_keys: &[KeyHash],
    token_key: &NodeKey,
    own_key: &NodeKey,
    mut request: JoinRequest,
    time_limit: Duration,
) -> io::Result<JoinResponse> {
    let call = |channel: &ChannelBinding| {
        let proof = own_key.prove(channel)?;
        request.public_key = proof.public_key;
        request.signature = proof.signature;
        Ok(PeerCall::Join(request))
    };
    let answer = call_at(address, expected_keys, token_key, call, time_limit).await?;
    if let PeerAnswer::Redeemed(response) = answer {
        return Ok(response);
    }
    Err(unexpected_answer(&answer))
}

/// Requests the identity of the node at `address`, authenticating with a join token.
///
/// # Errors
/// Fails like [`join`].
pub async fn hello_at(
    address: &str,
    expected_keys: &[KeyHash],
    token_key: &NodeKey,
    hello: Hello,
    time_limit: Duration,
) -> io::Result<Hello> {
    let call = |_: &ChannelBinding| Ok(PeerCall::Hello(hello));
    let answer = call_at(address, expected_keys, token_key, call, time_limit).await?;
    if let PeerAnswer::Hello(hello) = answer {
        return Ok(hello);
    }
    Err(unexpected_answer(&answer))
}

/// Announces this node's address to the member at `address`, which must hold one of the `expected_keys`.
/// Returns the addresses that have been announced to that member.
///
/// # Errors
/// Fails if no member responds at the address.
pub async fn announce_address(
    address: &str,
    expected_keys: &[KeyHash],
    key: &NodeKey,
    own_address: Arc<str>,
    time_limit: Duration,
) -> io::Result<Vec<MemberAddress>> {
    let call = |_: &ChannelBinding| Ok(PeerCall::AnnounceAddress(own_address));
    let answer = call_at(address, expected_keys, key, call, time_limit).await?;
    if let PeerAnswer::Members(members) = answer {
        return Ok(members);
    }
    Err(unexpected_answer(&answer))
}

/// Asks a peer whether this node, identified by `key`, was removed from the cluster. Returns `None` if the peer knows
/// of no removal or does not answer.
pub async fn removal_at(
    peer: &PeerEndpoint,
    key: &NodeKey,
    hello: Hello,
    time_limit: Duration,
) -> Option<RemovalNotice> {
    let call = |_: &ChannelBinding| Ok(PeerCall::Hello(hello));
    match call_at(&peer.address, &[peer.key], key, call, time_limit).await {
        Ok(PeerAnswer::Removed(notice)) => Some(notice),
        Ok(_) | Err(_) => None,
    }
}

/// Makes one call on a dedicated connection. `build_call` runs after the handshake, so that it can bind the call to
/// the TLS session.
async fn call_at(
    address: &str,
    expected_keys: &[KeyHash],
    key: &NodeKey,
    build_call: impl FnOnce(&ChannelBinding) -> io::Result<PeerCall>,
    time_limit: Duration,
) -> io::Result<PeerAnswer> {
    let round_trip = async {
        let (mut stream, _) = connect(address, key, expected_keys.to_vec()).await?;
        let call = build_call(&channel_binding(stream.get_ref().1)?)?;
        let call = encode_message(EnvelopeKind::PeerCall, &call)?;
        // If the peer rejects the key, its TLS alert arrives after the handshake and may make the write fail. Read
        // before checking `write_result`, so that the alert is reported instead of the write error.
        let write_result = frames::write(&mut stream, 1, time_limit, FrameKind::Call, &call).await;
        let header = match frames::read_header(&mut stream, frames::FRAME_BYTES_MAX).await {
            Ok(Some(header)) => header,
            Ok(None) => return Err(io::ErrorKind::ConnectionReset.into()),
            Err(error) => return Err(error.into_io()),
        };
        write_result?;
        // The only call on this connection has the number 1.
        if (header.number, header.kind) != (1, FrameKind::Answer) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        frames::read_body(&mut stream, header.payload_bytes, || {}).await
    };
    let answer = timeout(time_limit, round_trip).await?.map_err(explain_tls_error)?;
    decode_answer(&answer)
}

fn decode_answer(answer: &[u8]) -> io::Result<PeerAnswer> {
    decode_message(EnvelopeKind::PeerAnswer, answer).inspect_err(|_| PeerRejection::Malformed.count())
}

/// Converts a refusal, a removal notice or a response of the wrong kind into an error.
fn unexpected_answer(answer: &PeerAnswer) -> io::Error {
    match answer {
        PeerAnswer::Refused(refusal) => io::Error::other(*refusal),
        PeerAnswer::Removed(_) => {
            io::Error::new(io::ErrorKind::PermissionDenied, "this node was removed from the peer's cluster")
        }
        PeerAnswer::Raft(_)
        | PeerAnswer::Hello(_)
        | PeerAnswer::Redeemed(_)
        | PeerAnswer::Exchanged(_)
        | PeerAnswer::LastSeen(_)
        | PeerAnswer::Probed(_)
        | PeerAnswer::Telemetry(_)
        | PeerAnswer::Key(_)
        | PeerAnswer::HasKey(_)
        | PeerAnswer::Body(_)
        | PeerAnswer::History(_)
        | PeerAnswer::Usage(_)
        | PeerAnswer::Packages(_)
        | PeerAnswer::Members(_) => {
            io::Error::new(io::ErrorKind::InvalidData, "the peer's response does not match the call")
        }
    }
}

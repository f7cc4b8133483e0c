//! Accepts connections from other nodes, authenticates them by their public keys, and limits their number.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::net;
use ampora_base::net::limits::{ConnectionSlot, ConnectionSlots, CutReason, WriteTimeout, count_cut};
use ampora_base::observability::log_limiter::IN_A_FLOOD;
use ampora_base::observability::peers::PeerRejection;
use ampora_base::tasks::Tasks;
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use super::calls::{PeerHandler, RemovalNotice};
use super::frames::FRAME_BYTES_MAX;
use super::join_proof::{ChannelBinding, channel_binding};
use super::key::{KeyHash, NodeKey};
use super::serve::{CallMemory, SMALL_FRAME_BYTES, ServeContext, serve};
use super::trust::{PeerIdentity, REGION_PROTOCOL, TrustedKeys, peer_key, server_settings};

/// The total connection limit. Above it, the oldest connection without a member's key is evicted.
const CONNECTIONS_MAX: usize = 256;

/// The limit per IP address for connections that have not presented a member's key.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 16;

/// The connection limit for each member, and for each node of another cluster.
///
/// A member opens one connection for each of the four classes of calls. The limit allows four more for reconnects, and
/// two spare. Above the limit, the oldest connection is closed, since it may be half-open.
const CONNECTIONS_PER_KEY_MAX: usize = 10;

/// The connection limit for non-members: joining and removed nodes.
const NON_MEMBER_CONNECTIONS_MAX: usize = 8;

/// The call limit per non-member connection: a hello, a join request, and one retry of each.
const NON_MEMBER_CALLS_MAX: u64 = 4;

/// The lifetime of a non-member connection, long enough to commit a join.
const NON_MEMBER_LIFETIME: Duration = Duration::from_secs(30);

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection is closed if a write makes no progress for this long.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the listener keeps reading from a refused connection, so that a TCP reset does not discard the refusal.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of bytes to read from a refused connection.
const LINGER_BYTES_MAX: u64 = 256 * 1024;

/// The name of this listener in metrics.
const LISTENER_NAME: &str = "peer";

/// The listener for other nodes.
#[derive(Clone, Copy, Debug)]
pub struct PeerListener;

struct PeerListenerState {
    settings: Arc<ServerConfig>,
    trust: TrustedKeys,
    handler: Arc<dyn PeerHandler>,
    slots: Arc<ConnectionSlots>,
    non_member_slots: Semaphore,
    /// The key of this node.
    own_key: KeyHash,
    memory: CallMemory,
    /// The number of connections from each address that have not presented a member's key.
    per_address: Mutex<BTreeMap<IpAddr, usize>>,
    /// The connections of each key, oldest first.
    per_key: Mutex<BTreeMap<KeyHash, VecDeque<CancellationToken>>>,
}

impl PeerListener {
    /// Listens on `address` until `tasks` is stopped, and returns the bound address. Connections
    /// run on the caller's runtime.
    ///
    /// # Errors
    /// Fails if the address cannot be bound or TLS cannot use the key.
    pub async fn open(
        address: SocketAddr,
        key: &NodeKey,
        trust: TrustedKeys,
        handler: Arc<dyn PeerHandler>,
        tasks: &Tasks,
    ) -> io::Result<SocketAddr> {
        let settings = server_settings(key, trust.clone()).map_err(io::Error::other)?;
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        let state = Arc::new(PeerListenerState {
            settings: Arc::new(settings),
            trust,
            handler,
            slots: ConnectionSlots::new(LISTENER_NAME, CONNECTIONS_MAX),
            non_member_slots: Semaphore::new(NON_MEMBER_CONNECTIONS_MAX),
            own_key: key.key_hash(),
            memory: CallMemory::new(),
            per_address: Mutex::default(),
            per_key: Mutex::default(),
        });
        let log_accept_error = |error: &io::Error| {
            tracing::warn!(%error, "the peer listener cannot accept a connection");
        };
        let connection_tasks = tasks.clone();
        net::accept(listener, tasks, log_accept_error, move |stream, peer| {
            on_accept(&state, stream, peer, &connection_tasks);
        });
        Ok(address)
    }
}

/// Spawns a task for a new connection if the limits allow it.
fn on_accept(state: &Arc<PeerListenerState>, stream: TcpStream, peer: SocketAddr, tasks: &Tasks) {
    let Some(address_permit) = AddressPermit::try_acquire(state, peer.ip()) else {
        return PeerRejection::Overloaded.count();
    };
    let Some(slot) = state.slots.take(peer.ip()) else {
        return PeerRejection::Overloaded.count();
    };
    let state = state.clone();
    let stopping = tasks.stopping();
    tasks.spawn(async move {
        let evicted = slot.evicted();
        let serving = async {
            let stream = WriteTimeout::new(stream, WRITE_TIMEOUT, LISTENER_NAME);
            if let Some((stream, credentials)) = handshake(&state, stream, peer).await {
                serve_caller(&state, stream, credentials, peer, &slot, address_permit).await;
            }
        };
        tokio::select! {
            () = serving => {}
            () = evicted.cancelled() => {}
            () = stopping.cancelled() => {}
        }
    });
}

/// The client's key, and the value that identifies its TLS session. Both are established by the handshake.
#[derive(Clone, Copy)]
struct PeerCredentials {
    key: KeyHash,
    channel: ChannelBinding,
}

impl PeerCredentials {
    fn from_stream(stream: &TlsStream<WriteTimeout<TcpStream>>) -> Option<Self> {
        let session = stream.get_ref().1;
        let key = peer_key(session)?;
        let channel = channel_binding(session).ok()?;
        Some(Self { key, channel })
    }
}

/// Performs the TLS handshake. Returns `None` if it fails.
async fn handshake(
    state: &PeerListenerState,
    stream: WriteTimeout<TcpStream>,
    peer: SocketAddr,
) -> Option<(TlsStream<WriteTimeout<TcpStream>>, PeerCredentials)> {
    let acceptor = TlsAcceptor::from(state.settings.clone());
    let handshake = acceptor.accept(stream).into_fallible();
    let Ok(result) = timeout(HANDSHAKE_TIMEOUT, handshake).await else {
        PeerRejection::Handshake.count();
        count_cut(LISTENER_NAME, CutReason::Silent);
        return None;
    };
    match result {
        Ok(stream) => match PeerCredentials::from_stream(&stream) {
            Some(credentials) => Some((stream, credentials)),
            None => {
                PeerRejection::Handshake.count();
                None
            }
        },
        Err((error, mut stream)) => {
            let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
            let (rejection, why) = classify_error(inner);
            rejection.count();
            tracing::warn!(
                peer.address = %peer,
                %error,
                suppressed = IN_A_FLOOD,
                "a connection to the peer listener was refused: {why}"
            );
            linger(&mut stream).await;
            None
        }
    }
}

/// Returns the metric label and log text for a failed handshake.
fn classify_error(error: Option<&rustls::Error>) -> (PeerRejection, &'static str) {
    match error {
        Some(rustls::Error::InvalidCertificate(_)) => {
            (PeerRejection::Key, "its key belongs to neither a member nor a join token")
        }
        Some(rustls::Error::NoCertificatesPresented) => (PeerRejection::Key, "it presented no key"),
        Some(rustls::Error::AlertReceived(_)) => {
            (PeerRejection::Handshake, "the client aborted the handshake because it expects a different node here")
        }
        Some(_) | None => (PeerRejection::Handshake, "it does not use the peer protocol"),
    }
}

/// Discards incoming bytes for a short time before a refused connection is closed.
///
/// Closing a socket with unread bytes causes a TCP reset, and the client would then lose the TLS alert.
async fn linger(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    drop(stream.shutdown().await);
    let mut rest = stream.take(LINGER_BYTES_MAX);
    let mut discard = tokio::io::sink();
    drop(timeout(LINGER_TIMEOUT, tokio::io::copy(&mut rest, &mut discard)).await);
}

/// Serves a connection with the limits that apply to its key.
async fn serve_caller(
    state: &Arc<PeerListenerState>,
    stream: TlsStream<WriteTimeout<TcpStream>>,
    credentials: PeerCredentials,
    peer: SocketAddr,
    slot: &ConnectionSlot,
    address_permit: AddressPermit,
) {
    let PeerCredentials { key, channel } = credentials;
    if stream.get_ref().1.alpn_protocol() == Some(REGION_PROTOCOL) {
        drop(address_permit);
        return serve_region(state, stream, key, peer).await;
    }
    let new_context = |frame_bytes_max, calls_max| ServeContext {
        key,
        channel,
        trust: state.trust.clone(),
        handler: state.handler.clone(),
        memory: state.memory.clone(),
        frame_bytes_max,
        calls_max,
    };
    let result = match state.trust.identify(&key) {
        None => return PeerRejection::Key.count(),
        Some(caller @ (PeerIdentity::TokenHolder(_) | PeerIdentity::Removed(_))) => {
            let Ok(_permit) = state.non_member_slots.try_acquire() else {
                return PeerRejection::Overloaded.count();
            };
            if let PeerIdentity::Removed(notice) = caller {
                log_removed(peer, notice);
            }
            let context = new_context(SMALL_FRAME_BYTES, NON_MEMBER_CALLS_MAX);
            let served = timeout(NON_MEMBER_LIFETIME, serve(stream, &context)).await;
            served.unwrap_or(Ok(()))
        }
        Some(PeerIdentity::Member(_)) => {
            drop(address_permit);
            if key == state.own_key {
                log_duplicate(peer);
            }
            // Mark the slot as busy, so that unauthenticated connections cannot evict a member's connection.
            slot.begin_request();
            let permit = KeyPermit::acquire(state, key);
            let context = new_context(FRAME_BYTES_MAX, u64::MAX);
            tokio::select! {
                result = serve(stream, &context) => result,
                () = permit.ended.cancelled() => Ok(()),
            }
        }
    };
    if let Err(error) = result {
        tracing::debug!(peer.address = %peer, %error, "a peer connection failed");
    }
}

/// Serves a node of another cluster. Its connection stays evictable, so that it cannot keep a member from connecting.
async fn serve_region(
    state: &Arc<PeerListenerState>,
    stream: TlsStream<WriteTimeout<TcpStream>>,
    key: KeyHash,
    peer: SocketAddr,
) {
    let handler = state.trust.region_handler(&key);
    let Some(serving) = handler.map(|handler| handler.serve(stream, key, peer)) else {
        return PeerRejection::Key.count();
    };
    let permit = KeyPermit::acquire(state, key);
    permit.ended.run_until_cancelled(serving).await;
}

/// Logs a connection that presented this node's own key. A node never calls itself, so the other process must be
/// running on a copy of this data directory.
fn log_duplicate(peer: SocketAddr) {
    tracing::warn!(
        peer.address = %peer,
        suppressed = IN_A_FLOOD,
        "refusing another process that was started with a copy of the data directory of \
         this node; this node keeps running"
    );
}

fn log_removed(peer: SocketAddr, notice: RemovalNotice) {
    tracing::info!(
        peer.address = %peer,
        peer.id = %notice.node,
        suppressed = IN_A_FLOOD,
        "notifying a node that it was removed from this cluster"
    );
}

/// Counts a connection without a member's key against the limit of its address.
struct AddressPermit {
    state: Arc<PeerListenerState>,
    address: IpAddr,
}

impl AddressPermit {
    /// Registers a connection, or returns `None` if the address has reached its limit.
    fn try_acquire(state: &Arc<PeerListenerState>, address: IpAddr) -> Option<Self> {
        let address = address.to_canonical();
        let mut per_address = state.per_address.lock();
        let count = per_address.entry(address).or_default();
        if *count >= CONNECTIONS_PER_ADDRESS_MAX {
            return None;
        }
        *count += 1;
        Some(Self { state: state.clone(), address })
    }
}

impl Drop for AddressPermit {
    fn drop(&mut self) {
        let mut per_address = self.state.per_address.lock();
        if let Some(count) = per_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                per_address.remove(&self.address);
            }
        }
    }
}

/// Counts a connection against the limit of its key.
struct KeyPermit {
    state: Arc<PeerListenerState>,
    key: KeyHash,
    /// Cancelled when the connection ends or must make room for a newer one.
    ended: CancellationToken,
}

impl KeyPermit {
    /// Registers a connection. If the key has reached its limit, its oldest connection is closed.
    fn acquire(state: &Arc<PeerListenerState>, key: KeyHash) -> Self {
        let ended = CancellationToken::new();
        let mut per_key = state.per_key.lock();
        let connections = per_key.entry(key).or_default();
        connections.retain(|ended| !ended.is_cancelled());
        if connections.len() >= CONNECTIONS_PER_KEY_MAX {
            PeerRejection::Overloaded.count();
            if let Some(oldest) = connections.pop_front() {
                oldest.cancel();
            }
        }
        connections.push_back(ended.clone());
        Self { state: state.clone(), key, ended }
    }
}

impl Drop for KeyPermit {
    fn drop(&mut self) {
        self.ended.cancel();
        let mut per_key = self.state.per_key.lock();
        if let Some(connections) = per_key.get_mut(&self.key) {
            connections.retain(|ended| !ended.is_cancelled());
            if connections.is_empty() {
                per_key.remove(&self.key);
            }
        }
    }
}

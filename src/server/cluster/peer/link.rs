//! An outgoing connection to one peer for one [`Lane`] of calls. It is opened on demand and reopened with backoff.
//!
//! Calls are multiplexed. When the connection closes, all pending calls fail immediately.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::entropy::Entropy;
use ampora_base::net::limits::WriteTimeout;
use ampora_base::observability::peers::PeerRejection;
use ampora_ids::NodeId;
use ampora_time::{BootTime, Clock};
use bytes::Bytes;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, split};
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::address_book::{AddressBook, PeerEndpoint};
use super::frames::{self, FRAME_BYTES_MAX, FrameKind};
use super::key::{KeyHash, NodeKey};
use super::listener::WRITE_TIMEOUT;
use super::outages::{OutageWatch, Outages};
use super::serve::{BUDGET_UNIT_BYTES, IN_FLIGHT_MAX, permits_for};
use super::trust::{client_settings, peer_key, server_name};

/// The maximum number of queued calls.
const QUEUED_CALLS_MAX: usize = 64;

/// The maximum total size of queued calls.
const QUEUED_BYTES_MAX: usize = 2 * FRAME_BYTES_MAX;

/// The time limit for connecting, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The initial backoff, which doubles with each failure.
const BACKOFF_MIN: Duration = Duration::from_millis(50);

/// The maximum backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// An idle connection is closed after this time, which is shorter than the listener's idle timeout.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A peer must be silent for at least this long before its connection is closed, even if calls time out sooner.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// The error kind of a call that was not sent. After any other error, the peer may have processed the call.
pub(super) const UNSENT: io::ErrorKind = io::ErrorKind::NotConnected;

/// The peer rejected this node's key in the handshake.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the peer rejects this key: it belongs to neither a member nor a known join token")]
pub struct KeyRejected;

/// A class of calls. Each lane has its own connection, so that urgent calls never queue behind others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Election and replication calls, which the peer can answer without waiting for a commit.
    Raft,
    /// Raft calls that wait until an entry is committed to the Raft log, and therefore stall without a quorum.
    Log,
    /// All other small calls.
    Calls,
    /// Calls with a large request or response.
    Bulk,
}

impl Lane {
    fn frame_kind(self) -> FrameKind {
        match self {
            Self::Raft | Self::Log => FrameKind::Urgent,
            Self::Calls | Self::Bulk => FrameKind::Call,
        }
    }
}

/// The state shared by all links of a node.
#[derive(Clone)]
pub(super) struct LinkContext {
    pub(super) key: Arc<NodeKey>,
    pub(super) book: AddressBook,
    pub(super) entropy: Entropy,
    pub(super) outages: Outages,
}

/// A handle for sending calls to one peer on one lane.
#[derive(Clone, Debug)]
pub(super) struct PeerLink {
    calls: mpsc::Sender<QueuedCall>,
    byte_budget: Arc<Semaphore>,
    /// Notified when a call times out, so that the driver checks whether the peer is silent.
    timed_out: Arc<Notify>,
}

#[derive(Debug)]
struct QueuedCall {
    body: Vec<u8>,
    time_limit: Duration,
    answer: oneshot::Sender<io::Result<Bytes>>,
    _budget: OwnedSemaphorePermit,
}

/// A call that waits for its answer.
struct PendingCall {
    sent_at: BootTime,
    time_limit: Duration,
    answer: oneshot::Sender<io::Result<Bytes>>,
    _slot: OwnedSemaphorePermit,
}

impl PeerLink {
    /// Creates a link and the future that drives it. The future ends when all clones are dropped.
    pub(super) fn new(node: NodeId, lane: Lane, context: LinkContext) -> (Self, impl Future<Output = ()> + Send) {
        let (calls, queued) = mpsc::channel(QUEUED_CALLS_MAX);
        let timed_out = Arc::new(Notify::new());
        let link = Self {
            calls,
            byte_budget: Arc::new(Semaphore::new(QUEUED_BYTES_MAX / BUDGET_UNIT_BYTES)),
            timed_out: timed_out.clone(),
        };
        // Outages are tracked on the Raft lane, the only one that a leader or candidate uses constantly.
        let is_watched = lane == Lane::Raft;
        let watch = is_watched.then(|| OutageWatch::new(node, context.outages.clone()));
        let driver = LinkDriver { node, lane, context, timed_out, failures: 0, next_call: None, watch };
        (link, driver.run(queued))
    }

    /// Returns whether the link's task has ended.
    pub(super) fn is_closed(&self) -> bool {
        self.calls.is_closed()
    }

    /// Sends a call and waits for its response. `time_limit` includes the time in the queue.
    pub(super) async fn request(&self, body: Vec<u8>, time_limit: Duration) -> io::Result<Bytes> {
        if body.len() > FRAME_BYTES_MAX {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let (answer, answer_rx) = oneshot::channel();
        let round_trip = async {
            let budget = self.byte_budget.clone();
            let permit = budget.acquire_many_owned(permits_for(body.len())).await;
            let outgoing = QueuedCall { body, time_limit, answer, _budget: permit.map_err(io::Error::other)? };
            let sent = self.calls.send(outgoing).await;
            sent.map_err(|_| io::Error::from(UNSENT))?;
            answer_rx.await.map_err(io::Error::other)?
        };
        timeout(time_limit, round_trip).await.unwrap_or_else(|_| {
            self.timed_out.notify_one();
            Err(io::Error::new(io::ErrorKind::TimedOut, "the other node did not answer in time"))
        })
    }
}

/// Opens and drives the connection of a link.
struct LinkDriver {
    node: NodeId,
    lane: Lane,
    context: LinkContext,
    timed_out: Arc<Notify>,
    /// The number of consecutive connection attempts without any response.
    failures: u32,
    /// A call that was taken from the queue but has not been sent yet.
    next_call: Option<QueuedCall>,
    /// Tracks outages of the peer. Only the Raft lane has one.
    watch: Option<OutageWatch>,
}

impl LinkDriver {
    async fn run(mut self, mut calls: mpsc::Receiver<QueuedCall>) {
        loop {
            if self.next_call.is_none() {
                self.next_call = calls.recv().await;
            }
            if self.next_call.is_none() {
                return;
            }
            let failure = match self.connect(&mut calls).await {
                Ok((stream, endpoint)) => {
                    let connection = LinkConnection::new(endpoint, self.watch.clone());
                    let ended = self.run_connection(&connection, stream, &mut calls).await;
                    let reason = ended.err().map(explain_tls_error);
                    connection.fail_pending(reason.as_ref());
                    if connection.received_ms.load(Ordering::Relaxed) > 0 {
                        self.failures = 0;
                        continue;
                    }
                    reason
                }
                Err(error) => Some(explain_tls_error(error)),
            };
            let Some(reason) = failure else {
                continue;
            };
            tracing::debug!(peer.id = %self.node, error = %reason, "another node cannot be reached");
            if let Some(watch) = &self.watch {
                watch.record_failure(&self.context.book, &reason);
            }
            if let Some(next_call) = self.next_call.take() {
                next_call.fail(&reason);
            }
            self.failures = self.failures.saturating_add(1);
            let pause = backoff(self.failures, self.context.entropy.number());
            // Fail all calls until the backoff has passed.
            drop(timeout(pause, fail_calls(&mut calls, &reason)).await);
        }
    }

    /// Connects to the peer. If the previous attempt failed, new calls fail instead of waiting for this attempt.
    async fn connect(
        &self,
        calls: &mut mpsc::Receiver<QueuedCall>,
    ) -> io::Result<(TlsStream<WriteTimeout<TcpStream>>, PeerEndpoint)> {
        let endpoint = self.context.book.get(self.node).ok_or_else(unknown_peer)?;
        let expected = vec![endpoint.key];
        let connecting = connect(&endpoint.address, &self.context.key, expected);
        let connected = if self.failures == 0 {
            connecting.await
        } else {
            let error = io::Error::new(UNSENT, "the other node is unreachable");
            tokio::select! {
                connected = connecting => connected,
                never = fail_calls(calls, &error) => match never {},
            }
        };
        connected.map(|(stream, _)| (stream, endpoint))
    }

    /// Sends calls until the connection fails or is no longer needed.
    async fn run_connection<S: AsyncRead + AsyncWrite>(
        &mut self,
        connection: &LinkConnection,
        stream: S,
        calls: &mut mpsc::Receiver<QueuedCall>,
    ) -> io::Result<()> {
        let (mut incoming, mut outgoing) = split(stream);
        let book = self.context.book.clone();
        let node = self.node;
        let kind = self.lane.frame_kind();
        let is_endpoint_current = || book.all().get(&node) == Some(&connection.endpoint);
        let next_call = &mut self.next_call;
        let writing = async {
            let mut number = 0;
            loop {
                let slot = connection.slots.clone().acquire_owned().await;
                let slot = slot.map_err(io::Error::other)?;
                if next_call.is_none() {
                    *next_call = match timeout(IDLE_TIMEOUT, calls.recv()).await {
                        Ok(Some(call)) => Some(call),
                        Ok(None) => return Ok(()),
                        Err(_) if connection.pending.lock().is_empty() => return Ok(()),
                        Err(_) => continue,
                    };
                }
                // The peer's address or key may have changed.
                if !is_endpoint_current() {
                    return Ok(());
                }
                let Some(call) = next_call.take().filter(|call| !call.answer.is_closed()) else {
                    continue;
                };
                number += 1;
                connection.add_pending(number, call.time_limit, call.answer, slot);
                frames::write(&mut outgoing, number, call.time_limit, kind, &call.body).await?;
            }
        };
        tokio::select! {
            ended = writing => ended,
            ended = connection.read_responses(&mut incoming) => ended,
            ended = connection.detect_silence(&self.timed_out) => ended,
        }
    }
}

/// The pending calls of one connection.
struct LinkConnection {
    endpoint: PeerEndpoint,
    slots: Arc<Semaphore>,
    pending: Mutex<BTreeMap<u64, PendingCall>>,
    /// When bytes last arrived, in milliseconds since boot, or 0 if none have arrived.
    received_ms: AtomicU64,
    /// The outage tracker, which is notified when the first response arrives.
    watch: Option<OutageWatch>,
}

impl LinkConnection {
    fn new(endpoint: PeerEndpoint, watch: Option<OutageWatch>) -> Self {
        Self {
            endpoint,
            slots: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
            pending: Mutex::default(),
            received_ms: AtomicU64::new(0),
            watch,
        }
    }

    fn add_pending(
        &self,
        number: u64,
        time_limit: Duration,
        answer: oneshot::Sender<io::Result<Bytes>>,
        slot: OwnedSemaphorePermit,
    ) {
        let pending = PendingCall { sent_at: SystemClock.boot_time(), time_limit, answer, _slot: slot };
        self.pending.lock().insert(number, pending);
    }

    /// Reads responses and passes them to their callers.
    async fn read_responses(&self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
        let on_bytes = || {
            let now = SystemClock.boot_time();
            if self.received_ms.swap(now.as_ms(), Ordering::Relaxed) == 0
                && let Some(watch) = &self.watch
            {
                watch.record_answer(&self.endpoint.address);
            }
        };
        loop {
            let header = match frames::read_header(stream, FRAME_BYTES_MAX).await {
                Ok(Some(header)) => header,
                Ok(None) => return Err(io::ErrorKind::ConnectionReset.into()),
                Err(error) => {
                    match error {
                        frames::FrameError::Oversize(_) => PeerRejection::Oversize.count(),
                        frames::FrameError::Malformed => PeerRejection::Malformed.count(),
                        frames::FrameError::Io(_) => {}
                    }
                    return Err(error.into_io());
                }
            };
            on_bytes();
            let is_expected = self.pending.lock().contains_key(&header.number);
            if header.kind != FrameKind::Answer || !is_expected {
                PeerRejection::Unsolicited.count();
                let reason = "the peer sent a frame that matches no pending call";
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            let body = frames::read_body(stream, header.payload_bytes, on_bytes).await?;
            if let Some(pending) = self.pending.lock().remove(&header.number) {
                // The caller may have timed out.
                drop(pending.answer.send(Ok(body)));
            }
        }
    }

    /// Fails when the peer has been silent for the whole timeout of a call. A live peer always
    /// responds in time, at least with a refusal.
    async fn detect_silence(&self, timed_out: &Notify) -> io::Result<()> {
        loop {
            timed_out.notified().await;
            let now = SystemClock.boot_time();
            let received_at = BootTime::from_ms(self.received_ms.load(Ordering::Relaxed));
            let is_silent = self.pending.lock().values().any(|pending| {
                let silent_ms = now.ms_since(pending.sent_at.max(received_at));
                Duration::from_millis(silent_ms) >= pending.time_limit.max(SILENCE_MIN)
            });
            if is_silent {
                let reason = "the other node does not answer any more";
                return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
            }
        }
    }

    /// Fails all pending calls with an error that marks them as possibly processed.
    fn fail_pending(&self, reason: Option<&io::Error>) {
        let aborted = io::ErrorKind::ConnectionAborted;
        let kind = reason.map_or(aborted, io::Error::kind);
        let kind = if kind == UNSENT { aborted } else { kind };
        let text = reason.map_or_else(|| "the connection was closed".to_owned(), ToString::to_string);
        let pending = std::mem::take(&mut *self.pending.lock());
        for pending in pending.into_values() {
            drop(pending.answer.send(Err(io::Error::new(kind, text.clone()))));
        }
    }
}

impl QueuedCall {
    /// Fails the call as not sent.
    fn fail(self, reason: &io::Error) {
        drop(self.answer.send(Err(io::Error::new(UNSENT, reason.to_string()))));
    }
}

/// Fails every queued call until the future is dropped.
async fn fail_calls(calls: &mut mpsc::Receiver<QueuedCall>, reason: &io::Error) -> Infallible {
    while let Some(call) = calls.recv().await {
        call.fail(reason);
    }
    std::future::pending().await
}

/// Connects to `address` and verifies that the node there holds one of the expected keys.
pub(super) async fn connect(
    address: &str,
    key: &NodeKey,
    expected: Vec<KeyHash>,
) -> io::Result<(TlsStream<WriteTimeout<TcpStream>>, KeyHash)> {
    let settings = client_settings(key, expected).map_err(io::Error::other)?;
    let connecting = async {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream = WriteTimeout::new(stream, WRITE_TIMEOUT, "peer");
        let name = ServerName::try_from(server_name(address)).map_err(io::Error::other)?;
        let stream = TlsConnector::from(Arc::new(settings)).connect(name, stream).await?;
        let server_key = peer_key(stream.get_ref().1);
        let server_key = server_key.ok_or(io::ErrorKind::InvalidData)?;
        Ok((stream, server_key))
    };
    timeout(CONNECT_TIMEOUT, connecting).await?
}

/// Returns an exponential backoff with jitter: between half and all of the nominal delay.
fn backoff(failures: u32, random: u64) -> Duration {
    let doublings = failures.saturating_sub(1).min(10);
    let nominal = BACKOFF_MIN.saturating_mul(1 << doublings).min(BACKOFF_MAX);
    let half_ms = u64::try_from(nominal.as_millis()).unwrap_or(u64::MAX) / 2;
    Duration::from_millis(half_ms + random % (half_ms + 1))
}

/// Replaces TLS errors about keys with messages that an operator understands.
pub(super) fn explain_tls_error(error: io::Error) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    match inner {
        Some(rustls::Error::AlertReceived(rustls::AlertDescription::AccessDenied)) => {
            io::Error::new(io::ErrorKind::PermissionDenied, KeyRejected)
        }
        Some(rustls::Error::AlertReceived(rustls::AlertDescription::NoApplicationProtocol)) => io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "the peer runs a version of ampora that cannot work with this one; if that is 0.4.0, then {}",
                ampora_storage::MIGRATION_STEPS
            ),
        ),
        Some(rustls::Error::InvalidCertificate(rustls::CertificateError::Other(other))) => {
            io::Error::new(io::ErrorKind::InvalidData, other.0.to_string())
        }
        Some(_) | None => error,
    }
}

pub(super) fn unknown_peer() -> io::Error {
    io::Error::new(UNSENT, "no address of that node is known")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_a_second_with_jitter() {
        let bounds = |failures| {
            let delay = |random| u64::try_from(backoff(failures, random).as_millis()).unwrap();
            (delay(0), delay(u64::MAX).max(delay(500)).max(delay(25)))
        };
        assert_eq!(bounds(1), (25, 50));
        assert_eq!(backoff(2, 50), Duration::from_millis(100));
        assert_eq!(backoff(3, 100), Duration::from_millis(200));
        assert_eq!((backoff(6, 0), backoff(6, 500)), (BACKOFF_MAX / 2, BACKOFF_MAX));
        assert_eq!(backoff(u32::MAX, 500), BACKOFF_MAX);
    }
}

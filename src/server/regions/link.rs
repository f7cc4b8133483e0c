//! The client for another region (Ampora cluster): one HTTP/2 connection to any of its nodes, with time and size limits
//! on every call.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::net::TaskExecutor;
use ampora_base::observability;
use ampora_base::tasks::Tasks;
use ampora_cluster::peer::{NodeKey, connect_region};
use ampora_fleet::records::Roster;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::CallError;

/// The maximum number of event streams. This leaves half of a connection's 128 concurrent requests for other calls.
const STREAMS_MAX: usize = 64;
/// The flow control window of a request. The connection's window is the sum of all request windows, so a stalled
/// stream does not delay others.
const WINDOW_BYTES: u32 = 256 * 1024;
/// The delay between connection attempts to successive addresses.
const CONNECT_STAGGER: Duration = Duration::from_millis(250);
/// The idle time before a ping, and also the timeout for its answer. An unanswered ping closes the connection and its
/// streams.
const PING_AFTER: Duration = Duration::from_secs(10);
/// The maximum size of a problem document.
const PROBLEM_BYTES_MAX: usize = 64 * 1024;

type Sender = SendRequest<Full<Bytes>>;

/// The client for one region. It connects on demand.
#[derive(Debug)]
pub struct Link {
    /// The name of the region.
    pub name: Arc<str>,
    key: Arc<NodeKey>,
    state: Mutex<LinkState>,
    /// Held while connecting, so that concurrent calls share one connection.
    connecting: tokio::sync::Mutex<()>,
    stream_permits: Arc<Semaphore>,
}

#[derive(Debug)]
struct LinkState {
    roster: Roster,
    sender: Option<Sender>,
    /// Cancelled when the connection is discarded.
    disconnected: CancellationToken,
    /// The index of the address to try first, modulo the number of addresses.
    first_address: usize,
}

impl LinkState {
    /// Discards the connection and ends its event streams. Returns `true` if there was a connection.
    fn disconnect(&mut self) -> bool {
        std::mem::take(&mut self.disconnected).cancel();
        self.sender.take().is_some()
    }
}

/// The body of an event stream.
pub struct RegionEvents {
    body: Incoming,
    disconnected: CancellationToken,
    _permit: OwnedSemaphorePermit,
}

impl RegionEvents {
    /// Returns the next chunk. The stream ends when the link disconnects, because the node that sends it may have
    /// been removed from the region.
    pub async fn chunk(&mut self) -> Option<Bytes> {
        let frame = self.disconnected.run_until_cancelled(self.body.frame()).await;
        frame??.ok()?.into_data().ok()
    }
}

impl Link {
    /// Creates a client that authenticates with `key` and trusts only the keys of `roster`.
    pub fn new(name: Arc<str>, key: Arc<NodeKey>, roster: Roster) -> Self {
        // Derive the first address from this node's key, to spread connections over the region's nodes.
        let first_address = usize::from(key.key_hash()[0]);
        Self {
            name,
            key,
            state: Mutex::new(LinkState {
                roster,
                sender: None,
                disconnected: CancellationToken::new(),
                first_address,
            }),
            connecting: tokio::sync::Mutex::default(),
            stream_permits: Arc::new(Semaphore::new(STREAMS_MAX)),
        }
    }

    /// Returns the latest known keys and addresses.
    pub fn roster(&self) -> Roster {
        self.state.lock().roster.clone()
    }

    /// Replaces the roster (the region's keys and addresses) if `roster` is newer. The next call connects again,
    /// because the connected node may have been removed.
    pub fn update_roster(&self, roster: &Roster) {
        let mut state = self.state.lock();
        if roster.supersedes(&state.roster) {
            state.roster.clone_from(roster);
            state.disconnect();
        }
    }

    /// Makes the next call connect again, preferably to another node. Returns `true` if there was a connection.
    pub fn disconnect(&self) -> bool {
        self.state.lock().disconnect()
    }

    /// Sends a request and returns a successful answer of at most `bytes_max` bytes.
    ///
    /// # Errors
    /// Fails if the region refuses the request, or its answer is not complete within `time_limit`.
    pub async fn call(
        &self,
        request: Request<Bytes>,
        time_limit: Duration,
        bytes_max: usize,
    ) -> Result<Response<Bytes>, CallError> {
        self.run_with_timeout(time_limit, async {
            let (head, body) = self.send(request).await?.into_parts();
            Ok(Response::from_parts(head, collect_body(body, bytes_max).await?))
        })
        .await
    }

    /// Opens an event stream.
    pub async fn open(&self, request: Request<Bytes>, time_limit: Duration) -> Result<RegionEvents, CallError> {
        self.run_with_timeout(time_limit, async {
            let permit = Arc::clone(&self.stream_permits).try_acquire_owned().map_err(|_| CallError::Busy)?;
            let disconnected = self.state.lock().disconnected.clone();
            let body = self.send(request).await?.into_body();
            Ok(RegionEvents { body, disconnected, _permit: permit })
        })
        .await
    }

    async fn run_with_timeout<T>(
        &self,
        time_limit: Duration,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let began_us = SystemClock.micros();
        let result = timeout(time_limit, call).await.unwrap_or(Err(CallError::Timeout(time_limit)));
        let outcome = result.as_ref().map_or_else(CallError::outcome, |_| "ok");
        observability::regions::record_request(&self.name, outcome, SystemClock.elapsed(began_us));
        result
    }

    async fn send(&self, request: Request<Bytes>) -> Result<Response<Incoming>, CallError> {
        let mut sender = self.sender().await?;
        let response = sender.send_request(request.map(Full::new)).await.map_err(|_| CallError::Broken)?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = collect_body(response.into_body(), PROBLEM_BYTES_MAX).await?;
        Err(CallError::from_answer(status, &body))
    }

    /// Returns the sender of the open connection. Without one, tries all addresses with staggered starts, and keeps the
    /// first connection that succeeds.
    async fn sender(&self) -> Result<Sender, CallError> {
        let _connecting = self.connecting.lock().await;
        let (roster, first_address) = {
            let state = self.state.lock();
            if let Some(sender) = state.sender.as_ref().filter(|sender| !sender.is_closed()) {
                return Ok(sender.clone());
            }
            (state.roster.clone(), state.first_address)
        };
        let mut attempts = FuturesUnordered::new();
        for (rank, index) in (0..).zip(first_address..first_address + roster.addresses.len()) {
            attempts.push(self.connect(&roster, index % roster.addresses.len(), CONNECT_STAGGER * rank));
        }
        let mut failure = CallError::Connect("no address is known".to_owned());
        while let Some(attempt) = attempts.next().await {
            match attempt {
                Ok((index, sender)) => {
                    let mut state = self.state.lock();
                    state.sender = Some(sender.clone());
                    state.first_address = index + 1;
                    return Ok(sender);
                }
                // Prefer an error about keys, which is more informative than an unreachable node.
                Err(error) if matches!(failure, CallError::Connect(_)) => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// Connects to the address at `index` after `delay`. Returns the index with the sender.
    async fn connect(&self, roster: &Roster, index: usize, delay: Duration) -> Result<(usize, Sender), CallError> {
        sleep(delay).await;
        let address = &roster.addresses[index];
        let stream = connect_region(address, &self.key, &roster.keys).await;
        let stream = stream.map_err(|error| CallError::from_connect(address, &error))?;
        // These tasks end when the last sender and the last response are dropped.
        let tasks = Tasks::new();
        let (sender, connection) = Builder::new(TaskExecutor(tasks.clone()))
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(128 * WINDOW_BYTES)
            .keep_alive_interval(PING_AFTER)
            .keep_alive_timeout(PING_AFTER)
            .keep_alive_while_idle(true)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| CallError::Connect(format!("{address}: {error}")))?;
        tasks.spawn(connection);
        Ok((index, sender))
    }
}

/// Reads a body, and fails as soon as it is known to exceed `bytes_max`.
async fn collect_body(mut body: Incoming, bytes_max: usize) -> Result<Bytes, CallError> {
    let mut bytes = Vec::new();
    while body.size_hint().lower().saturating_add(bytes.len() as u64) <= bytes_max as u64 {
        let Some(frame) = body.frame().await else {
            return Ok(bytes.into());
        };
        let frame = frame.map_err(|_| CallError::Broken)?;
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    Err(CallError::TooLarge(bytes_max))
}

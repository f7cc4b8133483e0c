//! Accepts agents' connections and serves HTTP on them until they close or upgrade to WebSocket.

use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::config::Config;
use ampora_base::entropy;
use ampora_base::net::limits::{
    ActiveTeams, ConnectionSlot, ConnectionSlots, CutReason, SharePermit, SharedLimit, count_cut,
};
use ampora_base::net::{self, ConnectionAcceptor, HttpLimits};
use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_base::observability::names;
use ampora_base::observability::refusals::log_refusal;
use ampora_base::tasks::Tasks;
use ampora_time::{BootTime, Clock, WallTime};
use http::HeaderMap;
use parking_lot::Mutex;
use strum::VariantArray;
use tokio::net::{TcpListener, TcpStream};

use super::admission::{ConnectionLimits, Overloaded};
use super::budget::MemoryBudget;
use super::exchange::{AgentHandler, CertificateCheck, ClientInfo, CloseReason, ExportSender};
use super::issuance;
use super::limits::{
    DRAIN_SHARE, FIRST_REQUEST_TIMEOUT_BUSY, HEADER_BYTES_MAX, KEEP_ALIVE, MULTIPLEXED_POLLS_MAX, OpampLimits,
    PENDING_BUSY, PENDING_MAX, SHARE_PERCENT,
};
use super::malformed::{MalformedLimiter, PerClientLimiter};
use super::otlp::{ExportLimit, ExportPermit};
use super::{memory, route, server_url, tls_failures};

/// The name of this listener in metrics.
const LISTENER: &str = "opamp";

/// The state shared by all connections of the OpAMP listener.
#[derive(Debug)]
pub(super) struct OpampListener<A> {
    pub(super) handler: A,
    pub(super) limits: OpampLimits,
    pub(super) budget: MemoryBudget,
    pub(super) export_budget: ExportLimit,
    pub(super) tap_budget: ExportLimit,
    pub(super) downloads: ExportLimit,
    /// The polls in progress on HTTP/2 connections.
    pub(super) multiplexed_polls: SharedLimit,
    /// The requests for a credential that are in progress.
    pub(super) credential_requests: SharedLimit,
    pub(super) tasks: Tasks,
    /// The admitted connections whose quota key is known, because they have sent a request.
    connections: SharedLimit,
    /// The number of teams among `connections`.
    teams: ActiveTeams,
    /// The connections that stay open for exports of telemetry.
    telemetry_connections: ExportLimit,
    acceptor: ConnectionAcceptor,
    public_url: Option<Arc<str>>,
    /// Whether the listener has TLS, and takes client certificates of any authority.
    takes_certificates: bool,
    admission: Mutex<ConnectionLimits>,
    client_limiters: Mutex<PerClientLimiter>,
    pending_slots: Arc<ConnectionSlots>,
    next_connection_number: AtomicU64,
}

impl<A: AgentHandler> OpampListener<A> {
    fn new(handler: A, acceptor: ConnectionAcceptor, config: &Config, tasks: &Tasks) -> Self {
        let limits = OpampLimits::from_config(config);
        let admission = ConnectionLimits::new(limits.connections_max, limits.accept_rate, SystemClock.boot_time());
        let teams = handler.active_teams();
        Self {
            handler,
            budget: MemoryBudget::new(limits.message_bytes_max, &teams),
            multiplexed_polls: SharedLimit::new(MULTIPLEXED_POLLS_MAX, SHARE_PERCENT),
            connections: SharedLimit::new(limits.connections_max, SHARE_PERCENT),
            telemetry_connections: ExportLimit::of_connections(limits.telemetry_connections_max),
            export_budget: ExportLimit::of_memory(&teams),
            tap_budget: ExportLimit::of_taps(),
            downloads: crate::download::limit(config.packages.concurrent_downloads),
            teams,
            credential_requests: issuance::limit(),
            takes_certificates: !acceptor.is_plaintext() && config.opamp.tls.client_ca_file.is_none(),
            limits,
            tasks: tasks.clone(),
            acceptor,
            public_url: config.opamp.public_url.as_deref().map(Arc::from),
            admission: Mutex::new(admission),
            client_limiters: Mutex::default(),
            pending_slots: ConnectionSlots::new(LISTENER, PENDING_MAX),
            next_connection_number: AtomicU64::new(0),
        }
    }

    /// Returns a random delay for closing a socket during a drain, so that agents reconnect at about half the accept
    /// rate. The rest of the rate is left for bursts and other agents.
    pub(super) fn drain_delay(&self) -> Duration {
        let open = u64::try_from(self.admission.lock().open_connections()).unwrap_or(u64::MAX);
        let reconnects_per_second = u64::from((self.limits.accept_rate / 2).max(1));
        let time_to_readmit = Duration::from_millis(open.saturating_mul(1000) / reconnects_per_second);
        let spread_max = self.limits.drain.mul_f64(DRAIN_SHARE);
        let spread_ms = u64::try_from(time_to_readmit.min(spread_max).as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(entropy::number() % spread_ms.saturating_add(1))
    }

    fn admit(self: &Arc<Self>, handshake_with: Option<IpAddr>) -> Result<AdmissionPermit<A>, Overloaded> {
        let now = SystemClock.boot_time();
        self.admission.lock().admit(handshake_with, now, entropy::number())?;
        Ok(AdmissionPermit { shared: self.clone(), place: OnceLock::new() })
    }

    fn count_teams(&self) {
        self.connections.read(|shares| self.teams.set(shares.teams().len()));
    }

    /// Chooses the retry delay for a client that has used up its share of a limit.
    pub(super) fn refuse(&self) -> Overloaded {
        self.admission.lock().refuse(SystemClock.boot_time(), entropy::number())
    }

    /// Decides admission before the TLS handshake. Returns `None` to close the connection without a handshake.
    ///
    /// For a client that recently failed to authenticate, admission is deferred until it sends a
    /// valid token.
    fn before_handshake(self: &Arc<Self>, client: IpAddr) -> Option<AdmissionState<A>> {
        if self.handler.is_suspect(client) {
            let now = SystemClock.boot_time();
            let is_allowed = self.admission.lock().try_suspect_handshake(now);
            return is_allowed.then_some(AdmissionState::Undecided);
        }
        match self.admit(Some(client)) {
            Ok(permit) => Some(AdmissionState::Admitted(Arc::new(permit))),
            Err(refusal) if self.admission.lock().try_refusal_handshake(SystemClock.boot_time()) => {
                Some(AdmissionState::Refused(refusal))
            }
            Err(_) => None,
        }
    }
}

/// The permit of an admitted connection, released on drop.
#[derive(Debug)]
pub(super) struct AdmissionPermit<A: AgentHandler> {
    shared: Arc<OpampListener<A>>,
    /// The connection's unit in the share of the quota key that sent its first request.
    place: OnceLock<SharePermit>,
}

impl<A: AgentHandler> AdmissionPermit<A> {
    /// Charges the connection to the client, unless an earlier request has been charged for it.
    fn charge(self: Arc<Self>, client: &ClientInfo) -> Result<Arc<Self>, Overloaded> {
        if self.place.get().is_none() {
            let shared = &self.shared;
            let quota_key = self.shared.handler.quota_key(client);
            let place = shared.connections.take(quota_key.clone()).ok_or_else(|| shared.refuse())?;
            if !shared.admission.lock().try_charge(&quota_key, SystemClock.boot_time()) {
                drop(place);
                return Err(shared.refuse());
            }
            self.place.get_or_init(|| place);
            shared.count_teams();
        }
        Ok(self)
    }
}

impl<A: AgentHandler> Drop for AdmissionPermit<A> {
    fn drop(&mut self) {
        // Release the quota key's unit first, so that a newly admitted connection can take it.
        self.place.take();
        self.shared.count_teams();
        self.shared.admission.lock().release();
    }
}

/// A connection that is serving HTTP.
#[derive(Debug)]
pub(super) struct HttpConnection<A: AgentHandler> {
    pub(super) shared: Arc<OpampListener<A>>,
    /// The source address. Behind a trusted proxy, each request may have a different client.
    source_address: IpAddr,
    /// The connection number, unique within the process.
    pub(super) number: u64,
    /// Boot time at which the connection was opened.
    pub(super) opened_at: BootTime,
    /// The result of checking the client certificate, if there is one.
    pub(super) certificate_check: Option<CertificateCheck>,
    /// See [`ClientInfo::certificate_expiry`].
    pub(super) certificate_expiry: Option<WallTime>,
    state: Mutex<HttpState<A>>,
}

#[derive(Debug)]
struct HttpState<A: AgentHandler> {
    /// The slot among the pending connections, held until the first request.
    slot: Option<ConnectionSlot>,
    admission: AdmissionState<A>,
    /// The permit that counts this connection against `opamp.max_telemetry_connections`.
    export_place: Option<ExportPermit>,
    limiter: MalformedLimiter,
}

/// The admission state of a connection.
#[derive(Debug)]
enum AdmissionState<A: AgentHandler> {
    /// The next request decides admission.
    Undecided,
    /// The connection is admitted. An upgraded WebSocket inherits the permit.
    Admitted(Arc<AdmissionPermit<A>>),
    /// The connection was refused before its handshake; its next request gets the refusal.
    Refused(Overloaded),
}

impl<A: AgentHandler> HttpConnection<A> {
    /// Returns the connection's permit, acquiring it if necessary.
    ///
    /// # Errors
    /// Fails if the connection limit is reached, or the client's share of it or of the accept rate.
    pub(super) fn permit(&self, client: &ClientInfo) -> Result<Arc<AdmissionPermit<A>>, Overloaded> {
        let mut state = self.state.lock();
        state.slot = None;
        let decision = match std::mem::replace(&mut state.admission, AdmissionState::Undecided) {
            AdmissionState::Admitted(permit) => Ok(permit),
            AdmissionState::Refused(refusal) => Err(refusal),
            AdmissionState::Undecided => self.shared.admit(None).map(Arc::new),
        };
        match decision.and_then(|permit| permit.charge(client)) {
            Ok(permit) => {
                state.admission = AdmissionState::Admitted(permit.clone());
                Ok(permit)
            }
            Err(refusal) => {
                count_rejected(RejectReason::Overload);
                Err(refusal)
            }
        }
    }

    /// Gives back the permit that was taken before the handshake. Call this when a request fails to authenticate or
    /// is not OpAMP; it has no effect after the connection's first request.
    pub(super) fn refund(&self) {
        let permit = {
            let mut state = self.state.lock();
            if state.slot.is_none() || !matches!(state.admission, AdmissionState::Admitted(_)) {
                return;
            }
            std::mem::replace(&mut state.admission, AdmissionState::Undecided)
        };
        drop(permit);
        self.shared.admission.lock().refund_handshake(self.source_address);
    }

    /// Records an authenticated export, and returns whether the connection may stay open after it.
    pub(super) fn admit_exports(&self, sender: &ExportSender) -> bool {
        let mut state = self.state.lock();
        state.slot = None;
        // A proxy may send the polls of other agents over the same connection.
        if matches!(state.admission, AdmissionState::Admitted(_)) {
            return true;
        }
        state.admission = AdmissionState::Undecided;
        if state.export_place.is_none() {
            state.export_place = self.shared.telemetry_connections.take(sender, 1);
        }
        state.export_place.is_some()
    }

    /// Returns the client address of a request with these headers.
    pub(super) fn client(&self, headers: &HeaderMap) -> IpAddr {
        self.shared.acceptor.client_address(self.source_address, headers)
    }

    /// Returns the [URL by which the client of a request reaches the listener](ClientInfo::server_url).
    pub(super) fn server_url<B>(&self, request: &http::Request<B>) -> Option<Arc<str>> {
        let shared = &self.shared;
        shared.public_url.clone().or_else(|| server_url::of_request(request, !shared.acceptor.is_plaintext()))
    }

    /// Returns [whether the client of a request can use a certificate](ClientInfo::can_use_certificate).
    pub(super) fn can_use_certificate(&self, headers: &HeaderMap) -> bool {
        // A proxy that adds a header has ended the client's TLS.
        self.shared.takes_certificates && !server_url::is_proxied(headers)
    }

    /// Records a malformed message and returns the delay for its reply. Clients behind a proxy are throttled
    /// individually.
    pub(super) fn record_malformed(&self, client: IpAddr) -> Duration {
        let now = SystemClock.boot_time();
        Duration::from_millis(if client == self.source_address {
            self.state.lock().limiter.record(now)
        } else {
            self.shared.client_limiters.lock().record(client, now)
        })
    }

    /// Frees the slot of a pending connection, so that a long response is not cut off.
    pub(super) fn end_first_request(&self) {
        self.state.lock().slot = None;
    }

    fn has_sent_request(&self) -> bool {
        self.state.lock().slot.is_none()
    }
}

/// Accepts connections on `listener` and passes their messages to `handler`, until `tasks` is stopped.
pub fn serve<A: AgentHandler>(
    listener: TcpListener,
    acceptor: ConnectionAcceptor,
    handler: A,
    config: &Config,
    tasks: &Tasks,
) {
    let shared = Arc::new(OpampListener::new(handler, acceptor, config, tasks));
    for reason in CloseReason::VARIANTS {
        reason.counter().increment(0);
    }
    if let Some(limit_bytes) = config.node.memory_limit_bytes {
        let shared = shared.clone();
        memory::watch(limit_bytes, tasks, move |is_low| {
            shared.admission.lock().set_memory_low(is_low);
        });
    }
    let on_error = |error: &std::io::Error| {
        metrics::counter!(names::ACCEPT_ERRORS).increment(1);
        tracing::warn!(%error, "the agents' listener cannot accept");
    };
    net::accept(listener, tasks, on_error, move |stream, peer| {
        on_accept(&shared, stream, peer);
    });
}

/// Assigns a slot and a first-request timeout to a new connection, and spawns its task.
fn on_accept<A: AgentHandler>(shared: &Arc<OpampListener<A>>, stream: TcpStream, peer: SocketAddr) {
    let is_busy = shared.pending_slots.in_use() > PENDING_BUSY;
    let Some(slot) = shared.pending_slots.take(peer.ip()) else {
        // No slot can be freed. Close without a response, because no request has arrived yet.
        count_rejected(RejectReason::Overload);
        return;
    };
    let timeout = match shared.limits.request_timeout {
        timeout if is_busy => timeout.min(FIRST_REQUEST_TIMEOUT_BUSY),
        timeout => timeout,
    };
    let new_connection = NewConnection { slot, stream, peer, timeout };
    shared.tasks.spawn(wait_for_first_byte(shared.clone(), new_connection));
}

/// An accepted connection that has not sent any data.
struct NewConnection {
    slot: ConnectionSlot,
    stream: TcpStream,
    peer: SocketAddr,
    /// The timeout for its first request.
    timeout: Duration,
}

/// Waits for the first byte before allocating any TLS or HTTP state.
async fn wait_for_first_byte<A: AgentHandler>(shared: Arc<OpampListener<A>>, new_connection: NewConnection) {
    let stopping = shared.tasks.stopping();
    let mut deadline = pin!(first_request_deadline(new_connection.timeout, &new_connection.slot));
    let mut first_byte = [0];
    tokio::select! {
        // Peek instead of awaiting readiness, because Tokio initially reports a new stream as readable. Errors surface
        // on the next read.
        _ = new_connection.stream.peek(&mut first_byte) => {
            if shared.acceptor.is_plaintext() && net::begins_tls(&first_byte) {
                log_refusal(new_connection.peer.ip().to_canonical(), "it uses TLS, but opamp.tls is not set");
            }
        }
        why = &mut deadline => return count_closed(why),
        () = stopping.cancelled() => return,
    }
    // Boxed, so that connections that send nothing do not allocate this large future.
    Box::pin(handshake(shared, new_connection, deadline)).await;
}

/// Completes when the first request times out or the slot is reclaimed.
fn first_request_deadline(timeout: Duration, slot: &ConnectionSlot) -> impl Future<Output = CutReason> + use<> {
    let evicted = slot.evicted();
    async move {
        tokio::select! {
            () = tokio::time::sleep(timeout) => CutReason::Silent,
            () = evicted.cancelled() => CutReason::Overloaded,
        }
    }
}

/// Performs the PROXY and TLS handshakes, then serves HTTP.
async fn handshake<A: AgentHandler>(
    shared: Arc<OpampListener<A>>,
    new_connection: NewConnection,
    mut deadline: Pin<&mut impl Future<Output = CutReason>>,
) {
    let NewConnection { slot, stream, peer, timeout } = new_connection;
    let full_timeout = shared.limits.request_timeout;
    let mut admission = AdmissionState::Undecided;
    let tls_started = AtomicBool::new(false);
    let establishing = shared.acceptor.establish(stream, peer, |client| {
        tls_started.store(true, Ordering::Relaxed);
        let decision = shared.before_handshake(client);
        let may_proceed = decision.is_some();
        admission = decision.unwrap_or(AdmissionState::Undecided);
        may_proceed
    });
    // A handshake in progress gets the full timeout, because aborting it wastes the work done.
    let overdue = async {
        let why = deadline.as_mut().await;
        if why == CutReason::Silent && tls_started.load(Ordering::Relaxed) {
            tokio::time::sleep(full_timeout.saturating_sub(timeout)).await;
        }
        why
    };
    let accepted = tokio::select! {
        accepted = establishing => accepted,
        why = overdue => return count_closed(why),
        () = shared.tasks.stopping().cancelled_owned() => return,
    };
    let accepted = match accepted {
        Ok(accepted) => accepted,
        Err(why) => return tls_failures::report(peer, &why),
    };
    // If admission has been decided, the first request gets the full timeout, counted from the end of the handshake.
    let restarted_deadline = match &admission {
        AdmissionState::Undecided => None,
        AdmissionState::Admitted(_) | AdmissionState::Refused(_) => Some(first_request_deadline(full_timeout, &slot)),
    };
    let chain = accepted.client_certificates();
    let connection = Arc::new(HttpConnection {
        certificate_check: (!chain.is_empty()).then(|| shared.handler.identify_certificate(chain)),
        certificate_expiry: shared.handler.certificate_expiry(chain),
        source_address: accepted.client,
        opened_at: SystemClock.boot_time(),
        number: shared.next_connection_number.fetch_add(1, Ordering::Relaxed),
        state: Mutex::new(HttpState {
            slot: Some(slot),
            admission,
            export_place: None,
            limiter: MalformedLimiter::default(),
        }),
        shared,
    });
    match restarted_deadline {
        Some(deadline) => serve_http(connection, accepted, deadline).await,
        None => serve_http(connection, accepted, deadline).await,
    }
}

/// Serves HTTP until the connection closes or upgrades to WebSocket.
async fn serve_http<A: AgentHandler>(
    connection: Arc<HttpConnection<A>>,
    accepted: net::AcceptedConnection,
    deadline: impl Future<Output = CutReason>,
) {
    let handler = {
        let connection = connection.clone();
        move |request| {
            let connection = connection.clone();
            async move { route::respond(&connection, request).await }
        }
    };
    let limits = HttpLimits {
        head_timeout: KEEP_ALIVE,
        head_bytes: HEADER_BYTES_MAX,
        idle_timeout: KEEP_ALIVE,
        write_timeout: connection.shared.limits.write_timeout,
        listener: LISTENER,
    };
    let tasks = &connection.shared.tasks;
    let serving = net::serve_http(accepted.stream, accepted.protocol, handler, limits, tasks);
    let deadline = async {
        let why = deadline.await;
        if connection.has_sent_request() {
            std::future::pending().await
        }
        why
    };
    let ended = tokio::select! {
        ended = serving => ended,
        why = deadline => return count_closed(why),
    };
    if let Err(error) = ended {
        if error.is_timeout() {
            count_cut(LISTENER, CutReason::Silent);
        }
        tracing::debug!(
            %error,
            connection = connection.number,
            client.address = %connection.source_address,
            "an agent's connection failed"
        );
    }
}

fn count_closed(why: CutReason) {
    match why {
        // The eviction itself was counted when the slot was reclaimed.
        CutReason::Overloaded => count_rejected(RejectReason::Overload),
        CutReason::Silent | CutReason::Unread => count_cut(LISTENER, why),
    }
}

#[cfg(test)]
mod tests;

//! Accepts agents' connections and serves HTTP on them until they close or upgrade to WebSocket.

use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ampora_raft::time::Clock;
use http::HeaderMap;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};

use super::admission::{Admission, Refusal};
use super::budget::Budget;
use super::exchange::Agents;
use super::limits::{
    DRAIN_SHARE, FIRST_REQUEST_TIMEOUT_CROWDED, HEADER_BYTES_MAX, KEEP_ALIVE, Limits,
    NEWCOMERS_CROWDED, NEWCOMERS_MAX,
};
use super::patience::{Patience, Patients};
use super::route;
use crate::clock::SystemClock;
use crate::config::Config;
use crate::entropy;
use crate::net::limits::{Cut, Seat, Seats, cut};
use crate::net::{self, Entrance, HttpLimits, Unwelcome};
use crate::tasks::Tasks;
use crate::telemetry::frames::{Rejected, rejected};
use crate::telemetry::names;
use crate::telemetry::refusals::{refused, refused_with};

/// The name of this listener in metrics.
const DOOR: &str = "opamp";

/// The state shared by all connections of the OpAMP listener.
#[derive(Debug)]
pub(super) struct Door<A> {
    pub(super) agents: A,
    pub(super) limits: Limits,
    pub(super) budget: Budget,
    pub(super) tasks: Tasks,
    entrance: Entrance,
    admission: Mutex<Admission>,
    patients: Mutex<Patients>,
    newcomers: Arc<Seats>,
    connections: AtomicU64,
}

impl<A: Agents> Door<A> {
    fn new(agents: A, entrance: Entrance, config: &Config, tasks: &Tasks) -> Self {
        let limits = Limits::of(config);
        let admission = Admission::new(
            limits.connections_max,
            limits.accept_rate,
            SystemClock.boot_ms(),
        );
        Self {
            agents,
            budget: Budget::new(limits.message_bytes_max),
            limits,
            tasks: tasks.clone(),
            entrance,
            admission: Mutex::new(admission),
            patients: Mutex::default(),
            newcomers: Seats::new(DOOR, NEWCOMERS_MAX),
            connections: AtomicU64::new(0),
        }
    }

    /// Returns a random delay for closing a socket during a drain, so that agents reconnect at
    /// about the accept rate.
    pub(super) fn drain_delay(&self) -> Duration {
        let open = u64::try_from(self.admission.lock().open()).unwrap_or(u64::MAX);
        let pace = u64::from(self.limits.accept_rate.max(1));
        let all = Duration::from_millis(open.saturating_mul(1000) / pace);
        let most = self.limits.drain.mul_f64(DRAIN_SHARE);
        let spread_ms = u64::try_from(all.min(most).as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(entropy::number() % spread_ms.saturating_add(1))
    }

    fn admit(self: &Arc<Self>) -> Result<Place<A>, Refusal> {
        let now_ms = SystemClock.boot_ms();
        self.admission.lock().enter(now_ms, entropy::number())?;
        Ok(Place { door: self.clone() })
    }

    /// Decides admission before the TLS handshake. `None` closes the connection without one.
    ///
    /// For a client that recently failed to authenticate, admission is deferred until it sends a
    /// valid token.
    fn before_handshake(self: &Arc<Self>, client: IpAddr) -> Option<Standing<A>> {
        if self.agents.is_suspect(client) {
            let now_ms = SystemClock.boot_ms();
            let may = self.admission.lock().lets_suspect_speak(now_ms);
            return may.then_some(Standing::Unasked);
        }
        match self.admit() {
            Ok(place) => Some(Standing::In(Arc::new(place))),
            Err(refusal) if self.admission.lock().tells(SystemClock.boot_ms()) => {
                Some(Standing::Refused(refusal))
            }
            Err(_) => None,
        }
    }
}

/// The permit of an admitted connection, released on drop.
#[derive(Debug)]
pub(super) struct Place<A: Agents> {
    door: Arc<Door<A>>,
}

impl<A: Agents> Drop for Place<A> {
    fn drop(&mut self) {
        self.door.admission.lock().leave();
    }
}

/// A connection that is serving HTTP.
#[derive(Debug)]
pub(super) struct Connection<A: Agents> {
    pub(super) door: Arc<Door<A>>,
    /// The source address. Behind a trusted proxy, each request may have a different client.
    client: IpAddr,
    /// Unique within the process.
    pub(super) number: u64,
    state: Mutex<State<A>>,
}

#[derive(Debug)]
struct State<A: Agents> {
    /// Held until the first request.
    newcomer: Option<Seat>,
    standing: Standing<A>,
    patience: Patience,
}

/// The admission state of a connection.
#[derive(Debug)]
enum Standing<A: Agents> {
    /// The next request decides admission.
    Unasked,
    /// The connection is admitted. An upgraded WebSocket inherits the permit.
    In(Arc<Place<A>>),
    /// The connection was refused before its handshake; its next request gets the refusal.
    Refused(Refusal),
}

impl<A: Agents> Connection<A> {
    /// Returns the connection's permit, acquiring it if necessary.
    ///
    /// # Errors
    /// Fails if the connection limit or the accept rate is reached.
    pub(super) fn place(&self) -> Result<Arc<Place<A>>, Refusal> {
        let mut state = self.state.lock();
        state.newcomer = None;
        let asked = match std::mem::replace(&mut state.standing, Standing::Unasked) {
            Standing::In(place) => Ok(place),
            Standing::Refused(refusal) => Err(refusal),
            Standing::Unasked => self.door.admit().map(Arc::new),
        };
        match asked {
            Ok(place) => {
                state.standing = Standing::In(place.clone());
                Ok(place)
            }
            Err(refusal) => {
                rejected(Rejected::Overload);
                Err(refusal)
            }
        }
    }

    /// Refunds a permit taken before the handshake, after the first request failed to authenticate.
    pub(super) fn give_back(&self) {
        let place = {
            let mut state = self.state.lock();
            if state.newcomer.is_none() || !matches!(state.standing, Standing::In(_)) {
                return;
            }
            std::mem::replace(&mut state.standing, Standing::Unasked)
        };
        drop(place);
        self.door.admission.lock().give_back();
    }

    /// Returns the client address of a request with these headers.
    pub(super) fn client(&self, headers: &HeaderMap) -> IpAddr {
        self.door.entrance.client(self.client, headers)
    }

    /// Returns the delay for the reply to a malformed message. Clients behind a proxy are throttled
    /// individually.
    pub(super) fn impatience(&self, client: IpAddr) -> Duration {
        let now_ms = SystemClock.boot_ms();
        Duration::from_millis(if client == self.client {
            self.state.lock().patience.delay_ms(now_ms)
        } else {
            self.door.patients.lock().delay_ms(client, now_ms)
        })
    }

    fn has_asked(&self) -> bool {
        self.state.lock().newcomer.is_none()
    }
}

/// Serves `agents` on `listener` until `tasks` is stopped.
pub fn serve<A: Agents>(
    listener: TcpListener,
    entrance: Entrance,
    agents: A,
    config: &Config,
    tasks: &Tasks,
) {
    let door = Arc::new(Door::new(agents, entrance, config, tasks));
    let failed = |error: &std::io::Error| {
        metrics::counter!(names::ACCEPT_ERRORS).increment(1);
        tracing::warn!(%error, "the agents' listener cannot accept");
    };
    net::accept(listener, tasks, failed, move |stream, peer| {
        welcome(&door, stream, peer);
    });
}

/// Assigns a slot and a first-request timeout to a new connection, and spawns its task.
fn welcome<A: Agents>(door: &Arc<Door<A>>, stream: TcpStream, peer: SocketAddr) {
    let crowded = door.newcomers.taken() > NEWCOMERS_CROWDED;
    let Some(newcomer) = door.newcomers.take() else {
        // No slot can be freed, and there is no request to answer yet.
        rejected(Rejected::Overload);
        return;
    };
    let patience = match door.limits.request_timeout {
        timeout if crowded => timeout.min(FIRST_REQUEST_TIMEOUT_CROWDED),
        timeout => timeout,
    };
    let arrival = Arrival {
        newcomer,
        stream,
        peer,
        patience,
    };
    door.tasks.spawn(await_bytes(door.clone(), arrival));
}

/// An accepted connection that has not sent any data.
struct Arrival {
    newcomer: Seat,
    stream: TcpStream,
    peer: SocketAddr,
    /// The timeout for its first request.
    patience: Duration,
}

/// Waits for the first byte before allocating any TLS or HTTP state.
async fn await_bytes<A: Agents>(door: Arc<Door<A>>, arrival: Arrival) {
    let stopping = door.tasks.stopping();
    let mut no_request = pin!(no_request_within(arrival.patience, &arrival.newcomer));
    let mut first_byte = [0];
    tokio::select! {
        // Peek, because a new stream is assumed to be readable. Errors surface on the next read.
        _ = arrival.stream.peek(&mut first_byte) => {
            if door.entrance.is_plain() && net::begins_tls(&first_byte) {
                refused(arrival.peer.ip().to_canonical(), "it uses TLS, but opamp.tls is not set");
            }
        }
        why = &mut no_request => return no_request_came(why),
        () = stopping.cancelled() => return,
    }
    // Boxed, so that silent connections do not pay for this large future.
    Box::pin(meet(door, arrival, no_request)).await;
}

/// Completes when the first request times out or the slot is reclaimed.
fn no_request_within(patience: Duration, newcomer: &Seat) -> impl Future<Output = Cut> + use<> {
    let given_away = newcomer.cut();
    async move {
        tokio::select! {
            () = tokio::time::sleep(patience) => Cut::Silent,
            () = given_away.cancelled() => Cut::Crowded,
        }
    }
}

/// Performs the PROXY and TLS handshakes, then serves HTTP.
async fn meet<A: Agents>(
    door: Arc<Door<A>>,
    arrival: Arrival,
    mut no_request: Pin<&mut impl Future<Output = Cut>>,
) {
    let Arrival {
        newcomer,
        stream,
        peer,
        patience,
    } = arrival;
    let whole_patience = door.limits.request_timeout;
    let (mut standing, asked) = (Standing::Unasked, AtomicBool::new(false));
    let entering = door.entrance.enter(stream, peer, |client| {
        asked.store(true, Ordering::Relaxed);
        let before = door.before_handshake(client);
        let has_room = before.is_some();
        standing = before.unwrap_or(Standing::Unasked);
        has_room
    });
    // A handshake in progress gets the full timeout, because aborting it wastes the work done.
    let overdue = async {
        let why = no_request.as_mut().await;
        if why == Cut::Silent && asked.load(Ordering::Relaxed) {
            tokio::time::sleep(whole_patience.saturating_sub(patience)).await;
        }
        why
    };
    let entered = tokio::select! {
        entered = entering => entered,
        why = overdue => return no_request_came(why),
        () = door.tasks.stopping().cancelled_owned() => return,
    };
    let entered = match entered {
        Ok(entered) => entered,
        Err(why) => return turned_away(peer, &why),
    };
    let anew = match &standing {
        Standing::Unasked => None,
        Standing::In(_) | Standing::Refused(_) => {
            Some(no_request_within(whole_patience, &newcomer))
        }
    };
    let connection = Arc::new(Connection {
        client: entered.client,
        number: door.connections.fetch_add(1, Ordering::Relaxed),
        state: Mutex::new(State {
            newcomer: Some(newcomer),
            standing,
            patience: Patience::default(),
        }),
        door,
    });
    match anew {
        Some(no_request) => converse(connection, entered, no_request).await,
        None => converse(connection, entered, no_request).await,
    }
}

fn turned_away(peer: SocketAddr, why: &Unwelcome) {
    match why {
        Unwelcome::ProxyHeader | Unwelcome::NotTls => rejected(Rejected::Malformed),
        Unwelcome::Stranger(_) => rejected(Rejected::Auth),
        Unwelcome::Crowded => rejected(Rejected::Overload),
        Unwelcome::Handshake(_) | Unwelcome::Gone(_) => {}
    }
    let source = std::error::Error::source(why);
    if let Some(reason) = reason(why) {
        let detail = source.map(ToString::to_string).unwrap_or_default();
        refused_with(peer.ip().to_canonical(), reason, &detail);
    }
    tracing::debug!(
        client.address = %peer.ip(),
        cause = source.map(ToString::to_string),
        "an agent's handshake failed: {why}"
    );
}

/// Returns the log text for a failed handshake; `None` for disconnects and overload.
fn reason(why: &Unwelcome) -> Option<&'static str> {
    match why {
        Unwelcome::ProxyHeader => Some("its PROXY header is broken"),
        Unwelcome::NotTls => Some("it does not use TLS, but opamp.tls is set"),
        Unwelcome::Stranger(_) => Some("its client certificate is missing or not trusted"),
        Unwelcome::Handshake(error) if is_alert(error) => Some(
            "it ended the TLS handshake: it may not trust the authority of this node's certificate",
        ),
        Unwelcome::Handshake(_) | Unwelcome::Crowded | Unwelcome::Gone(_) => None,
    }
}

fn is_alert(error: &std::io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(inner, Some(rustls::Error::AlertReceived(_)))
}

/// Serves HTTP until the connection closes or upgrades to WebSocket.
async fn converse<A: Agents>(
    connection: Arc<Connection<A>>,
    entered: net::Entered,
    no_request: impl Future<Output = Cut>,
) {
    let answer = {
        let connection = connection.clone();
        move |request| {
            let connection = connection.clone();
            async move { route::answer(&connection, request).await }
        }
    };
    let limits = HttpLimits {
        head_timeout: KEEP_ALIVE,
        head_bytes: HEADER_BYTES_MAX,
        idle_timeout: KEEP_ALIVE,
        write_timeout: connection.door.limits.write_timeout,
        door: DOOR,
    };
    let tasks = &connection.door.tasks;
    let speaking = net::speak(entered.stream, entered.protocol, answer, limits, tasks);
    let no_request = async {
        let why = no_request.await;
        if connection.has_asked() {
            std::future::pending().await
        }
        why
    };
    let ended = tokio::select! {
        ended = speaking => ended,
        why = no_request => return no_request_came(why),
    };
    if let Err(error) = ended {
        if error.is_timeout() {
            cut(DOOR, Cut::Silent);
        }
        tracing::debug!(
            %error,
            connection = connection.number,
            client.address = %connection.client,
            "an agent's connection failed"
        );
    }
}

fn no_request_came(why: Cut) {
    match why {
        // The eviction itself was counted when the slot was reclaimed.
        Cut::Crowded => rejected(Rejected::Overload),
        Cut::Silent | Cut::Unread => cut(DOOR, why),
    }
}

//! One simulated socket, which carries its agents' messages and reconnects when necessary.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::iter;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::entropy;
use ampora_base::net::trust::{self, ServerTrust};
use ampora_proto::wire;
use ampora_time::duration::parse_retry_after;
use ampora_time::{Clock, WallTime};
use bytes::Bytes;
use futures_util::{FutureExt, SinkExt, StreamExt};
use http::header::{AUTHORIZATION, RETRY_AFTER};
use http::{HeaderValue, StatusCode};
use prost::Message as _;
use rustls::pki_types::ServerName;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use url::Url;
use uuid::Uuid;

use super::behavior::Agent;
use super::plan::{Profile, SimulationPlan};
use super::stats::{RunStats, increment};

/// The size of the WebSocket read and write buffers.
const BUFFER_BYTES: usize = 4096;

/// The size of the fragments in which a supervisor sends a message.
const FRAGMENT_BYTES: usize = 4096;

/// The initial reconnect delay. It doubles up to [`RETRY_MAX`].
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The maximum number of unanswered messages whose send time is kept. This bounds memory if no replies arrive.
const SEND_TIMES_MAX: usize = 1024;

/// The maximum number of messages read before their responses are sent.
const READ_BATCH_MAX: usize = 64;

type ClientSocket = WebSocketStream<Either<TcpStream, TlsStream<TcpStream>>>;

/// A server that sockets connect to.
pub(super) struct ServerEndpoint {
    url: Url,
    address: SocketAddr,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    authorization: Option<HeaderValue>,
}

impl ServerEndpoint {
    /// Creates the endpoint for a URL and its resolved address.
    pub(super) fn of(url: &Url, address: SocketAddr, trust: &ServerTrust, token: Option<&str>) -> io::Result<Self> {
        let tls_settings = || -> io::Result<_> {
            let mut settings = trust::client_settings(trust, None).map_err(io::Error::other)?;
            settings.alpn_protocols.clear();
            let host = url.host_str().unwrap_or_default().to_owned();
            let name = ServerName::try_from(host).map_err(io::Error::other)?;
            Ok((TlsConnector::from(Arc::new(settings)), name))
        };
        let tls = (url.scheme() == "wss").then(tls_settings).transpose()?;
        let authorization = token.map(|token| HeaderValue::try_from(format!("Bearer {token}")));
        let authorization =
            authorization.transpose().map_err(|_| io::Error::other("the enrollment token is malformed"))?;
        Ok(Self { url: url.clone(), address, tls, authorization })
    }
}

/// The reason why a connection attempt failed.
enum ConnectFailure {
    /// The server refused the connection with this status. The agent retries after the delay.
    Refused(StatusCode, Duration),
    /// Any other error.
    Failed,
}

/// Keeps one socket connected until `stop` is cancelled.
pub(super) async fn keep_connected(
    plan: Arc<SimulationPlan>,
    stats: Arc<RunStats>,
    endpoints: Arc<[ServerEndpoint]>,
    socket_number: usize,
    mut socket_agents: SocketAgents,
    stop: CancellationToken,
) {
    let mut backoff = RETRY_FIRST;
    let mut endpoint_index = socket_number;
    loop {
        let Some(endpoint) = endpoints.get(endpoint_index % endpoints.len().max(1)) else {
            return;
        };
        let wait = match connect(&plan, endpoint, socket_number).await {
            Ok(stream) => {
                backoff = RETRY_FIRST;
                increment(&stats.connects);
                stats.connected.fetch_add(1, Ordering::Relaxed);
                let stopped = socket_agents.run(stream, &plan, &stats, &stop).await;
                stats.connected.fetch_sub(1, Ordering::Relaxed);
                if stopped {
                    return;
                }
                increment(&stats.connections_lost);
                Duration::ZERO
            }
            Err(ConnectFailure::Refused(status, wait)) => {
                stats.record_refusal(status);
                endpoint_index += 1;
                wait
            }
            Err(ConnectFailure::Failed) => {
                increment(&stats.failed_connects);
                endpoint_index += 1;
                backoff = (backoff * 2).min(RETRY_MAX);
                jittered(backoff)
            }
        };
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// Returns a random duration between 0.5 and 1.5 times `backoff`.
fn jittered(backoff: Duration) -> Duration {
    let ms = u64::try_from(backoff.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(ms / 2 + entropy::number() % (ms + 1))
}

async fn connect(
    plan: &SimulationPlan,
    endpoint: &ServerEndpoint,
    socket_number: usize,
) -> Result<ClientSocket, ConnectFailure> {
    let open = async {
        let socket = if endpoint.address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if let Some(source) = plan.source_address(socket_number) {
            socket.bind(SocketAddr::from((source, 0)))?;
        }
        let stream = socket.connect(endpoint.address).await?;
        stream.set_nodelay(true)?;
        io::Result::Ok(match &endpoint.tls {
            None => Either::Left(stream),
            Some((tls, name)) => Either::Right(tls.connect(name.clone(), stream).await?),
        })
    };
    let stream = open.await.map_err(|_| ConnectFailure::Failed)?;
    let mut request = endpoint.url.as_str().into_client_request().map_err(|_| ConnectFailure::Failed)?;
    request.headers_mut().extend(endpoint.authorization.clone().map(|value| (AUTHORIZATION, value)));
    let config = WebSocketConfig::default().read_buffer_size(BUFFER_BYTES).write_buffer_size(BUFFER_BYTES);
    match tokio_tungstenite::client_async_with_config(request, stream, Some(config)).await {
        Ok((stream, _)) => Ok(stream),
        Err(Error::Http(response)) => {
            let retry_after = parse_retry_after(response.headers().get(RETRY_AFTER));
            Err(ConnectFailure::Refused(response.status(), retry_after.unwrap_or(Duration::from_secs(30))))
        }
        Err(_) => Err(ConnectFailure::Failed),
    }
}

/// The agents of one socket, and the replies that they wait for.
pub(super) struct SocketAgents {
    agents: BTreeMap<Uuid, Box<dyn Agent>>,
    /// The send times of unanswered messages. Replies arrive in the same order.
    send_times_us: VecDeque<u64>,
}

impl SocketAgents {
    pub(super) fn new(agents: impl Iterator<Item = Box<dyn Agent>>) -> Self {
        Self { agents: agents.map(|agent| (agent.uid(), agent)).collect(), send_times_us: VecDeque::new() }
    }

    /// Exchanges messages until the connection ends. Returns whether `stop` ended it.
    async fn run(
        &mut self,
        mut stream: ClientSocket,
        plan: &SimulationPlan,
        stats: &RunStats,
        stop: &CancellationToken,
    ) -> bool {
        self.send_times_us.clear();
        let first_messages: Vec<_> =
            self.agents.values_mut().map(|agent| agent.first_message(plan, SystemClock.wall_time())).collect();
        if self.send(&mut stream, first_messages, plan, stats).await.is_err() {
            return false;
        }
        if plan.profile == Profile::FlatOut {
            let heartbeats = self.heartbeats(plan.in_flight.saturating_sub(1));
            if self.send(&mut stream, heartbeats, plan, stats).await.is_err() {
                return false;
            }
        }
        let mut tick = tokio::time::interval(period(plan));
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        tick.reset_after(jittered(period(plan)).min(period(plan)));
        loop {
            // Only supervisors have due messages, and each of them is alone on its socket.
            let due_at = self.agents.values().next().and_then(|agent| agent.next_due());
            let outgoing = tokio::select! {
                incoming = stream.next() => match self.receive_all(&mut stream, incoming, plan, stats) {
                    Some(outgoing) => outgoing,
                    None => return false,
                },
                _ = tick.tick(), if plan.profile != Profile::FlatOut => {
                    self.agents.values_mut().map(|agent| agent.periodic_message(plan.profile)).collect()
                }
                Some(()) = sleep_until(due_at) => {
                    let wall_time = SystemClock.wall_time();
                    let agents = self.agents.values_mut();
                    agents.flat_map(|agent| iter::from_fn(move || agent.due_message(wall_time))).collect()
                }
                () = stop.cancelled() => {
                    let goodbyes = self.agents.values_mut().flat_map(|agent| agent.last_messages()).collect();
                    // The server may already have closed the connection.
                    drop(self.send(&mut stream, goodbyes, plan, stats).await);
                    drop(stream.close(None).await);
                    return true;
                }
            };
            if self.send(&mut stream, outgoing, plan, stats).await.is_err() {
                return false;
            }
        }
    }

    /// Handles `first` and any messages that are already available. Returns the responses, or `None`
    /// if the connection has closed.
    fn receive_all(
        &mut self,
        stream: &mut ClientSocket,
        first: Option<Result<Message, Error>>,
        plan: &SimulationPlan,
        stats: &RunStats,
    ) -> Option<Vec<Vec<u8>>> {
        let mut outgoing = Vec::new();
        let mut incoming = first;
        for messages_read in 1..=READ_BATCH_MAX {
            match incoming? {
                Ok(Message::Binary(payload)) => outgoing.extend(self.receive(plan, stats, &payload)),
                Ok(_) => {}
                Err(_) => return None,
            }
            if messages_read == READ_BATCH_MAX {
                break;
            }
            match stream.next().now_or_never() {
                Some(next) => incoming = next,
                None => break,
            }
        }
        Some(outgoing)
    }

    /// Builds `count` heartbeats of the socket's first agent.
    fn heartbeats(&mut self, count: usize) -> Vec<Vec<u8>> {
        let first = self.agents.values_mut().next();
        first.map_or_else(Vec::new, |agent| (0..count).map(|_| agent.periodic_message(Profile::FlatOut)).collect())
    }

    async fn send(
        &mut self,
        stream: &mut ClientSocket,
        frames: Vec<Vec<u8>>,
        plan: &SimulationPlan,
        stats: &RunStats,
    ) -> Result<(), Error> {
        if frames.is_empty() {
            return Ok(());
        }
        for frame in frames {
            increment(&stats.sent);
            if self.send_times_us.len() < SEND_TIMES_MAX {
                self.send_times_us.push_back(SystemClock.micros());
            }
            if plan.profile == Profile::Supervisor {
                feed_in_fragments(stream, frame.into()).await?;
            } else {
                stream.feed(Message::Binary(frame.into())).await?;
            }
        }
        stream.flush().await
    }

    /// Handles one message and returns the responses.
    fn receive(&mut self, plan: &SimulationPlan, stats: &RunStats, payload: &[u8]) -> Vec<Vec<u8>> {
        let body = payload.get(1..).unwrap_or_default();
        let Ok(message) = wire::ServerToAgent::decode(body) else {
            increment(&stats.undecodable);
            return Vec::new();
        };
        let is_unsolicited = message.remote_config.is_some() && self.send_times_us.is_empty();
        if !is_unsolicited && let Some(sent_us) = self.send_times_us.pop_front() {
            stats.record_reply(SystemClock.micros().saturating_sub(sent_us));
        }
        let Ok(uid) = Uuid::from_slice(&message.instance_uid) else {
            return Vec::new();
        };
        let Some(mut agent) = self.agents.remove(&uid) else {
            return Vec::new();
        };
        let reaction = agent.receive(plan, message, SystemClock.wall_time());
        if reaction.offered {
            increment(&stats.offers);
            stats.last_offer_us.fetch_max(SystemClock.micros(), Ordering::Relaxed);
        }
        for (happened, counter) in [
            (reaction.is_bad_offer, &stats.bad_offers),
            (reaction.restarted, &stats.restarts),
            (reaction.full_state_requested, &stats.full_state_requested),
            (reaction.refused, &stats.error_replies),
            (reaction.renamed, &stats.renamed),
        ] {
            if happened {
                increment(counter);
            }
        }
        let mut outgoing = reaction.responses;
        if plan.profile == Profile::FlatOut && outgoing.is_empty() {
            outgoing.push(agent.periodic_message(Profile::FlatOut));
        }
        self.agents.insert(agent.uid(), agent);
        outgoing
    }
}

/// Sleeps until a wall time. Returns `None` at once if there is none.
async fn sleep_until(wall_time: Option<WallTime>) -> Option<()> {
    tokio::time::sleep(Duration::from_millis(wall_time?.ms_since(SystemClock.wall_time()))).await;
    Some(())
}

/// Writes a message in fragments, as opamp-go does. This also keeps the write buffer of the socket small.
async fn feed_in_fragments(stream: &mut ClientSocket, mut message: Bytes) -> Result<(), Error> {
    let mut kind = Data::Binary;
    while !message.is_empty() {
        let fragment = message.split_to(message.len().min(FRAGMENT_BYTES));
        stream.feed(Message::Frame(Frame::message(fragment, OpCode::Data(kind), message.is_empty()))).await?;
        kind = Data::Continue;
    }
    Ok(())
}

/// Returns the interval between the periodic messages of the plan's profile.
fn period(plan: &SimulationPlan) -> Duration {
    match plan.profile {
        Profile::Idle
        | Profile::Supervisor
        | Profile::FlatOut
        | Profile::Refusing
        | Profile::Breaking
        | Profile::Silent
        | Profile::Degraded
        | Profile::SupportsSampling => plan.heartbeat,
        Profile::Chatty => Duration::from_secs(1),
        Profile::CrashLooping => Duration::from_secs(5),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undecodable_message_is_not_a_failed_connect() {
        let plan = SimulationPlan::example();
        let stats = RunStats::new();
        let mut agents = SocketAgents::new(iter::empty());
        assert!(agents.receive(&plan, &stats, &[0x00, 0xFF]).is_empty());
        let summary = stats.summary(0, None);
        assert_eq!(summary.messages_undecodable, 1);
        assert_eq!(summary.connects_failed, 0);
    }
}

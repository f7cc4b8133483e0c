//! The connection to the server, by WebSocket or by polling. It retries forever.
//!
//! The supervisor keeps its whole state in one message. The link sends the parts of it that have changed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::entropy;
use ampora_base::net::SCHEME_HEADER;
use ampora_proto::capabilities::agent::REPORTS_HEARTBEAT;
use ampora_proto::wire::{AgentToServer, CustomMessage, EffectiveConfig, ServerToAgent, ServerToAgentFlags};
use anyhow::{Context as _, Result, anyhow, ensure};
use futures_util::{SinkExt as _, StreamExt as _};
use reqwest::header::{
    CONNECTION, CONTENT_TYPE, HeaderMap, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
    USER_AGENT,
};
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::handshake::{client::generate_key, derive_accept_key};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};
use uuid::Uuid;

use crate::client::{Credentials, PRODUCT, as_http, retry_after, tunnel};
use crate::settings::Settings;

const MESSAGE_BYTES_MAX: usize = 16 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
/// How long a WebSocket may be silent before it gets a ping. The replies to heartbeats usually come sooner.
const SILENCE_BEFORE_PING: Duration = Duration::from_secs(45);
const HEARTBEAT_SECONDS_MAX: u64 = 86_400;
const BACKOFF_FIRST_MS: u64 = 250;
const BACKOFF_MS_MAX: u64 = 30_000;
const FULL_STATE: u64 = ServerToAgentFlags::ReportFullState as u64;
const COMPONENTS: u64 = ServerToAgentFlags::ReportAvailableComponents as u64;

pub(crate) struct Link {
    settings: Arc<Settings>,
    state: watch::Receiver<AgentToServer>,
    custom_messages: mpsc::Receiver<CustomMessage>,
    received: mpsc::Sender<ServerToAgent>,
    client: Option<(Credentials, Client)>,
    /// The state as the server knows it. If a message is lost, the server sees a gap and asks for everything.
    sent: AgentToServer,
    sequence_num: u64,
    /// A poll that the server has put off with `Retry-After`. No other is repeated, because its content may be the reason
    /// why it has failed.
    postponed: Option<AgentToServer>,
    /// An effective configuration that is left out of all messages, because a poll with it was too large.
    oversized: Option<EffectiveConfig>,
    custom_message: Option<CustomMessage>,
    /// The server's `FULL_STATE` and `COMPONENTS` flags, which the next message answers.
    flags: u64,
    interval: Duration,
    backoff_ms: u64,
    retry_after: Option<Duration>,
}

impl Link {
    pub(crate) fn new(
        settings: Arc<Settings>,
        state: watch::Receiver<AgentToServer>,
        custom_messages: mpsc::Receiver<CustomMessage>,
        received: mpsc::Sender<ServerToAgent>,
    ) -> Self {
        Self {
            settings,
            state,
            custom_messages,
            received,
            client: None,
            sent: AgentToServer::default(),
            sequence_num: 0,
            postponed: None,
            oversized: None,
            custom_message: None,
            flags: 0,
            interval: HEARTBEAT_INTERVAL,
            backoff_ms: BACKOFF_FIRST_MS,
            retry_after: None,
        }
    }

    /// Connects once the state has a description, and returns once it has sent `agent_disconnect`.
    pub(crate) async fn run(mut self) {
        let _ = self.state.wait_for(|state| state.agent_description.is_some()).await;
        loop {
            let is_socket = self.settings.endpoint.scheme().starts_with("ws");
            let Err(error) = (if is_socket { self.run_websocket().await } else { self.poll().await }) else { return };
            let jittered_backoff = Duration::from_millis(self.backoff_ms / 2 + entropy::number() % self.backoff_ms);
            let pause = self.retry_after.take().unwrap_or(jittered_backoff);
            self.backoff_ms = BACKOFF_MS_MAX.min(self.backoff_ms * 3 / 2);
            tracing::warn!("no connection to the server, next try in {pause:?}: {error:#}");
            if timeout(pause, self.state.wait_for(|state| state.agent_disconnect.is_some())).await.is_ok() {
                return;
            }
            // After a postponed poll is repeated, send any changes from the pause without waiting for the poll interval.
            self.state.mark_changed();
        }
    }

    async fn run_websocket(&mut self) -> Result<()> {
        if let Some(stream) = tunnel(&self.settings.endpoint).await? {
            let mut request = self.settings.endpoint.as_str().into_client_request()?;
            request.headers_mut().insert(USER_AGENT, PRODUCT.try_into()?);
            request.headers_mut().extend(self.headers()?);
            let handshake = tokio_tungstenite::client_async_with_config(request, stream, Some(socket_limits()));
            return match timeout(REQUEST_TIMEOUT, handshake).await? {
                Ok((socket, _)) => self.converse(socket).await,
                Err(tungstenite::Error::Http(response)) => {
                    Err(self.note_refusal(response.status(), response.headers()))
                }
                Err(error) => Err(error.into()),
            };
        }
        let key = generate_key();
        let request = self.request(Method::GET)?.header(CONNECTION, "Upgrade").header(UPGRADE, "websocket");
        let request = request.header(SEC_WEBSOCKET_VERSION, "13").header(SEC_WEBSOCKET_KEY, &key);
        let response = send(request).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(self.note_refusal(response.status(), response.headers()));
        }
        let accept = response.headers().get(SEC_WEBSOCKET_ACCEPT);
        ensure!(
            accept.is_some_and(|header| *header == derive_accept_key(key.as_bytes())),
            "the answer is not a WebSocket"
        );
        let socket =
            WebSocketStream::from_raw_socket(response.upgrade().await?, Role::Client, Some(socket_limits())).await;
        self.converse(socket).await
    }

    async fn converse(&mut self, mut socket: WebSocketStream<impl AsyncRead + AsyncWrite + Unpin>) -> Result<()> {
        tracing::info!("connected to the server");
        // TCP does not notice a relay that acknowledges everything and passes nothing on.
        let mut silence = pin!(sleep(SILENCE_BEFORE_PING));
        let mut awaits_pong = false;
        loop {
            let message = self.next_message();
            timeout(REQUEST_TIMEOUT, socket.send(frame(&message))).await??;
            if message.agent_disconnect.is_some() {
                // Closing with unread replies would reset the connection, and the disconnect message could be lost.
                let _ = socket.close(None).await;
                while let Some(Ok(_)) = socket.next().await {}
                return Ok(());
            }
            let has_heartbeats = self.settings.has(REPORTS_HEARTBEAT);
            let mut heartbeat = pin!(sleep(self.interval));
            while self.flags == 0 {
                let interval = self.interval;
                tokio::select! {
                    received = socket.next() => {
                        silence.set(sleep(SILENCE_BEFORE_PING));
                        awaits_pong = false;
                        if let Message::Binary(bytes) = received.context("the connection has ended")?? {
                            self.handle_reply(decode(&bytes)?).await;
                        }
                    }
                    () = &mut silence => {
                        ensure!(!awaits_pong, "the server has not answered a ping");
                        timeout(REQUEST_TIMEOUT, socket.send(Message::Ping(Default::default()))).await??;
                        silence.set(sleep(REQUEST_TIMEOUT));
                        awaits_pong = true;
                    }
                    () = self.wait_for_outgoing() => break,
                    () = &mut heartbeat, if has_heartbeats => break,
                }
                if self.interval != interval {
                    heartbeat.set(sleep(self.interval));
                }
            }
        }
    }

    async fn poll(&mut self) -> Result<()> {
        loop {
            let message = self.postponed.take().unwrap_or_else(|| self.next_message());
            let body = prost::Message::encode_to_vec(&message);
            let request = self.request(Method::POST)?.header(CONTENT_TYPE, "application/x-protobuf");
            let mut response = send(request.body(body).timeout(REQUEST_TIMEOUT)).await?;
            if response.status() != StatusCode::OK {
                let refusal = self.note_refusal(response.status(), response.headers());
                if response.status() == StatusCode::PAYLOAD_TOO_LARGE {
                    self.oversized = message.effective_config;
                } else if self.retry_after.is_some() {
                    self.postponed = Some(message);
                }
                return Err(refusal);
            }
            let mut reply = Vec::new();
            while let Some(chunk) = response.chunk().await? {
                reply.extend(chunk);
                ensure!(reply.len() <= MESSAGE_BYTES_MAX, "the reply is too large");
            }
            if message.agent_disconnect.is_some() {
                return Ok(());
            }
            self.handle_reply(prost::Message::decode(&*reply)?).await;
            if self.flags == 0 {
                let _ = timeout(self.interval, self.wait_for_outgoing()).await;
            }
        }
    }

    /// Begins a request with the certificates that are on the disk now.
    fn request(&mut self, method: Method) -> Result<RequestBuilder> {
        let url = as_http(&self.settings.endpoint)?;
        let credentials = Credentials::read(&self.settings.tls)?;
        let client = match self.client.take() {
            Some((used, client)) if used == credentials => client,
            Some(_) | None => credentials.for_server(&self.settings.tls, &url)?,
        };
        let request = client.request(method, url).headers(self.headers()?);
        self.client = Some((credentials, client));
        Ok(request)
    }

    fn headers(&self) -> Result<HeaderMap> {
        let uid = Uuid::from_slice(&self.state.borrow().instance_uid)?;
        let mut headers = self.settings.headers.clone();
        headers.insert("opamp-instance-uid", uid.to_string().try_into()?);
        headers.insert(SCHEME_HEADER, self.settings.endpoint.scheme().try_into()?);
        Ok(headers)
    }

    /// Remembers the pause that a refusal asks for, and returns the refusal as an error.
    fn note_refusal(&mut self, status: StatusCode, headers: &HeaderMap) -> anyhow::Error {
        self.retry_after = retry_after(headers);
        anyhow!("the server answers {status}")
    }

    /// Waits until the state changes or there is a custom message to send.
    async fn wait_for_outgoing(&mut self) {
        tokio::select! {
            Ok(()) = self.state.changed() => {}
            Some(message) = self.custom_messages.recv() => self.custom_message = Some(message),
            else => std::future::pending().await,
        }
    }

    fn next_message(&mut self) -> AgentToServer {
        fn changed<T: Clone + PartialEq>(now: &Option<T>, sent: &Option<T>) -> Option<T> {
            if now == sent { None } else { now.clone() }
        }
        let mut state = self.state.borrow_and_update().clone();
        if state.effective_config == self.oversized {
            state.effective_config = None;
        }
        let flags = std::mem::take(&mut self.flags);
        let mut sent = std::mem::replace(&mut self.sent, state.clone());
        if flags & FULL_STATE != 0 || sent.instance_uid != state.instance_uid {
            sent = AgentToServer::default();
        }
        let mut available_components = changed(&state.available_components, &sent.available_components);
        if flags & COMPONENTS != 0 {
            available_components.clone_from(&state.available_components);
        } else if sent.available_components.is_none() {
            // Send only the hash, because the server probably has the list already.
            available_components.iter_mut().for_each(|list| list.components.clear());
        }
        self.sequence_num += 1;
        AgentToServer {
            sequence_num: self.sequence_num - 1,
            agent_description: changed(&state.agent_description, &sent.agent_description),
            health: changed(&state.health, &sent.health),
            effective_config: changed(&state.effective_config, &sent.effective_config),
            remote_config_status: changed(&state.remote_config_status, &sent.remote_config_status),
            package_statuses: changed(&state.package_statuses, &sent.package_statuses),
            custom_capabilities: changed(&state.custom_capabilities, &sent.custom_capabilities),
            custom_message: self.custom_message.take(),
            available_components,
            ..state
        }
    }

    /// Handles the parts of a message that concern the connection, and passes the message to the main loop.
    async fn handle_reply(&mut self, message: ServerToAgent) {
        if let Some(error) = &message.error_response {
            tracing::warn!("the server reports an error: {}", error.error_message);
            return;
        }
        self.flags = message.flags & (FULL_STATE | COMPONENTS);
        // If the server asks for a report that is refused each time, the pauses have to keep growing.
        if self.flags == 0 {
            self.backoff_ms = BACKOFF_FIRST_MS;
        }
        let offer = message.connection_settings.as_ref().and_then(|offers| offers.opamp.as_ref());
        if let Some(seconds @ 1..) = offer.map(|offer| offer.heartbeat_interval_seconds) {
            self.interval = Duration::from_secs(seconds.min(HEARTBEAT_SECONDS_MAX));
        }
        let new_uid = new_uid(&message);
        let _ = self.received.send(message).await;
        if let Some(uid) = new_uid {
            // No message may follow under the old uid.
            let _ = self.state.wait_for(|state| state.instance_uid == uid.as_bytes()[..]).await;
            self.state.mark_changed();
        }
    }
}

async fn send(request: RequestBuilder) -> Result<Response> {
    Ok(timeout(REQUEST_TIMEOUT, request.send()).await?.map_err(reqwest::Error::without_url)?)
}

/// Returns the uid that a message assigns, if it is valid.
pub(crate) fn new_uid(message: &ServerToAgent) -> Option<Uuid> {
    Uuid::from_slice(&message.agent_identification.as_ref()?.new_instance_uid).ok().filter(|uid| !uid.is_nil())
}

pub(crate) fn socket_limits() -> WebSocketConfig {
    WebSocketConfig::default().read_buffer_size(4096).max_message_size(Some(MESSAGE_BYTES_MAX))
}

/// Encodes a message for a WebSocket. OpAMP puts a header before it, which is one zero byte.
pub(crate) fn frame(message: &impl prost::Message) -> Message {
    Message::binary([&[0], &*message.encode_to_vec()].concat())
}

/// Reverses [`frame`].
fn decode<M: prost::Message + Default>(bytes: &[u8]) -> Result<M> {
    Ok(M::decode(bytes.strip_prefix(&[0]).unwrap_or(bytes))?)
}

/// Waits for the next message on a WebSocket. It is cancel safe.
pub(crate) async fn receive<M, S>(socket: &mut WebSocketStream<S>) -> Result<M>
where
    M: prost::Message + Default,
    S: AsyncRead + AsyncWrite + Unpin,
{
    loop {
        if let Message::Binary(bytes) = socket.next().await.context("the connection has ended")?? {
            return decode(&bytes);
        }
    }
}

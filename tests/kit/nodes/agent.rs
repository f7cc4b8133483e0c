//! A well-behaved agent.
//!
//! It numbers its messages, reads every reply, repeats a poll that was not accepted, and counts what it receives.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ampora_proto::capabilities::agent::{
    ACCEPTS_REMOTE_CONFIG, ACCEPTS_RESTART_COMMAND, REPORTS_EFFECTIVE_CONFIG, REPORTS_HEALTH, REPORTS_REMOTE_CONFIG,
    REPORTS_STATUS,
};
use ampora_proto::identity;
use ampora_proto::wire::any_value::Value;
use ampora_proto::wire::{
    AgentConfigFile, AgentConfigMap, AgentDescription, AgentDisconnect, AgentRemoteConfig, AgentToServer, AnyValue,
    ComponentHealth, ConnectionSettingsOffers, EffectiveConfig, KeyValue, RemoteConfigStatus, RemoteConfigStatuses,
    ServerToAgent, ServerToAgentFlags,
};
use ampora_time::WallTime;
use bytes::Bytes;
use prost::Message as _;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Error, Message, WebSocket};
use uuid::Uuid;

use super::api::{block_on, http_client};
use crate::{TIMEOUT, eventually};

/// How long the agent waits for a message when it checks its socket.
const SHORT_READ_TIMEOUT: Duration = Duration::from_millis(20);

/// The connection to a node.
enum Link {
    None,
    /// Plain HTTP to this URL. Each poll may use another connection.
    Polling(String, reqwest::Client),
    Socket(Box<WebSocket<TcpStream>>, SocketAddr),
}

/// The node has closed the socket, so that the agent tries another one.
struct Shed;

/// An agent, and counters of what it has received.
pub struct Agent {
    /// The instance UID.
    pub uid: Uuid,
    /// The value of its label `conf`, which selectors use.
    pub label: String,
    /// Its other labels.
    pub labels: Vec<(String, String)>,
    /// The capabilities. The agent leaves out of its full state what they do not include.
    pub capabilities: u64,
    /// The text of its effective configuration. Without one, it reports the hash of the configuration that it runs.
    pub effective: Option<String>,
    /// Further headers with which it opens a socket.
    pub headers: Vec<(&'static str, String)>,
    /// Every offer that it received.
    pub offers: Vec<AgentRemoteConfig>,
    /// Every offer of connection settings that it received.
    pub settings: Vec<ConnectionSettingsOffers>,
    /// How often it was asked for its full state.
    pub full_states: usize,
    /// How often the server assigned it a new instance UID.
    pub renamed: usize,
    /// The UID before the last new one. Replies to messages that were already sent still have it.
    former_uid: Option<Uuid>,
    /// How many restart commands it received.
    pub restarts: usize,
    /// How often a node without a lease has closed its socket. It then connects again.
    pub times_shed: usize,
    /// The address to which it connects then, if not to the same one.
    pub next_address: Option<SocketAddr>,
    sequence: u64,
    link: Link,
    /// Whether the agent has resent its full state since the last offer. The server then repeats an offer that is not
    /// applied yet, and the repetition is not added to `offers`.
    resent_full_state: bool,
    /// The hash of the configuration that it reports as running.
    running_hash: Bytes,
}

impl Agent {
    /// Creates an agent with a new instance UID and no connection. It accepts configurations and restarts.
    pub fn new(label: &str) -> Self {
        let reports = REPORTS_STATUS | REPORTS_HEALTH | REPORTS_EFFECTIVE_CONFIG | REPORTS_REMOTE_CONFIG;
        Self {
            uid: identity::uuid_v7(WallTime::from_ms(1_800_000_000_000), rand::random()),
            label: label.to_owned(),
            labels: Vec::new(),
            capabilities: reports | ACCEPTS_REMOTE_CONFIG | ACCEPTS_RESTART_COMMAND,
            effective: None,
            headers: Vec::new(),
            offers: Vec::new(),
            settings: Vec::new(),
            full_states: 0,
            renamed: 0,
            former_uid: None,
            restarts: 0,
            times_shed: 0,
            next_address: None,
            sequence: 0,
            link: Link::None,
            resent_full_state: false,
            running_hash: Bytes::new(),
        }
    }

    /// Creates an agent that polls an address, and reports its full state.
    pub fn polling(label: &str, address: SocketAddr) -> Self {
        let mut agent = Self::new(label);
        agent.poll_at(address);
        agent.hello();
        agent
    }

    /// Creates an agent with a WebSocket connection to an address, and reports its full state.
    pub fn connected(label: &str, address: SocketAddr) -> Self {
        let mut agent = Self::new(label);
        agent.connect(address);
        agent.hello();
        agent
    }

    /// Polls this address from now on.
    pub fn poll_at(&mut self, address: SocketAddr) {
        self.link = Link::Polling(format!("http://{address}/v1/opamp"), http_client());
    }

    /// Opens a WebSocket connection to this address and closes the previous connection.
    pub fn connect(&mut self, address: SocketAddr) {
        let (socket, _) = eventually("a socket", || {
            let stream = TcpStream::connect(address).ok()?;
            stream.set_read_timeout(Some(TIMEOUT)).ok()?;
            stream.set_nodelay(true).ok()?;
            let request = ClientRequestBuilder::new(format!("ws://{address}/v1/opamp").parse().unwrap());
            let request = self.headers.iter().fold(request, |request, (name, value)| request.with_header(*name, value));
            tungstenite::client::client(request, stream).ok()
        });
        self.link = Link::Socket(Box::new(socket), address);
    }

    /// Like [`Self::connect`], but returns the previous socket, which stays open and silent until it is dropped.
    pub fn abandon_socket_for(&mut self, address: SocketAddr) -> impl Sized + use<> {
        let previous = std::mem::replace(&mut self.link, Link::None);
        self.connect(address);
        previous
    }

    /// Returns the path of the agent in the REST API.
    pub fn path(&self) -> String {
        format!("/agents/{}", self.uid)
    }

    /// Returns the full state, for [`Self::exchange`].
    pub fn full_state(&self) -> AgentToServer {
        let has = |capability| self.capabilities & capability != 0;
        AgentToServer {
            agent_description: Some(self.description()),
            health: has(REPORTS_HEALTH).then(|| health(None)),
            effective_config: has(REPORTS_EFFECTIVE_CONFIG).then(|| self.effective_config()),
            remote_config_status: has(REPORTS_REMOTE_CONFIG).then(|| self.config_status()),
            ..AgentToServer::default()
        }
    }

    fn description(&self) -> AgentDescription {
        let labels = self.labels.iter().map(|(key, value)| attribute(key, value));
        AgentDescription {
            identifying_attributes: vec![attribute("service.name", "collector")],
            non_identifying_attributes: labels.chain([attribute("conf", &self.label)]).collect(),
        }
    }

    fn effective_config(&self) -> EffectiveConfig {
        let file = AgentConfigFile {
            body: self.effective.clone().unwrap_or_else(|| hex::encode(&self.running_hash)).into(),
            content_type: "text/plain".to_owned(),
            ..AgentConfigFile::default()
        };
        EffectiveConfig { config_map: Some(AgentConfigMap { config_map: [(String::new(), file)].into() }) }
    }

    fn config_status(&self) -> RemoteConfigStatus {
        let status =
            if self.running_hash.is_empty() { RemoteConfigStatuses::Unset } else { RemoteConfigStatuses::Applied };
        RemoteConfigStatus {
            last_remote_config_hash: self.running_hash.clone(),
            status: status.into(),
            error_message: String::new(),
        }
    }

    /// Reports the full state.
    pub fn hello(&mut self) {
        self.report(self.full_state());
    }

    /// Reports the full state until the node has decided about the agent. Returns `false` if it refuses the agent.
    pub fn try_hello(&mut self) -> bool {
        let is_undecided = |reply: &ServerToAgent| {
            reply.flags & ServerToAgentFlags::ReportFullState as u64 != 0 && reply.remote_config.is_none()
        };
        let reply = eventually("a decision", || Some(self.exchange(self.full_state())).filter(|it| !is_undecided(it)));
        reply.error_response.is_none().then(|| self.handle(&reply)).is_some()
    }

    /// Sends a heartbeat, and returns the reply.
    pub fn send_heartbeat(&mut self) -> ServerToAgent {
        self.report(AgentToServer::default())
    }

    /// Reports a new value for the label `conf`.
    pub fn report_label(&mut self, label: &str) {
        label.clone_into(&mut self.label);
        self.report(AgentToServer { agent_description: Some(self.description()), ..AgentToServer::default() });
    }

    /// Reports that the agent is healthy.
    pub fn report_healthy(&mut self) {
        self.report(AgentToServer { health: Some(health(None)), ..AgentToServer::default() });
    }

    /// Reports that the agent is unhealthy because of `error`.
    pub fn report_unhealthy(&mut self, error: &str) {
        self.report(AgentToServer { health: Some(health(Some(error))), ..AgentToServer::default() });
    }

    /// Reports that the last offered configuration was applied.
    pub fn apply(&mut self) {
        self.running_hash = self.offers.last().unwrap().config_hash.clone();
        self.resent_full_state = false;
        self.report(AgentToServer { agent_description: None, health: None, ..self.full_state() });
    }

    /// Reports that the last offered configuration has failed with this error.
    pub fn fail(&mut self, error: &str) {
        let status = RemoteConfigStatus {
            last_remote_config_hash: self.offers.last().unwrap().config_hash.clone(),
            status: RemoteConfigStatuses::Failed.into(),
            error_message: error.to_owned(),
        };
        self.report(AgentToServer { remote_config_status: Some(status), ..AgentToServer::default() });
    }

    /// Says goodbye in the two messages of a real supervisor, and ignores the replies.
    pub fn leave(&mut self) {
        let reports_health = self.capabilities & REPORTS_HEALTH != 0;
        if reports_health {
            let stopping = ComponentHealth { status: "StatusStopping".to_owned(), ..ComponentHealth::default() };
            self.exchange(AgentToServer { health: Some(stopping), ..AgentToServer::default() });
        }
        let last = ComponentHealth { last_error: "Supervisor is shutdown".to_owned(), ..ComponentHealth::default() };
        let health = reports_health.then_some(last);
        self.exchange(AgentToServer { agent_disconnect: Some(AgentDisconnect {}), health, ..AgentToServer::default() });
    }

    /// Waits until the agent has received this number of offers, and asserts that it has received no more.
    #[track_caller]
    pub fn wait_for_offers(&mut self, count: usize) {
        self.wait_until("an offer", |agent| agent.offers.len() >= count);
        let hashes: Vec<_> = self.offers.iter().map(|offer| hex::encode(&offer.config_hash)).collect();
        assert_eq!(hashes.len(), count, "{}: {hashes:?}", self.label);
    }

    /// Waits until the last offer has this hash.
    #[track_caller]
    pub fn wait_for_offer_of(&mut self, hash: &str) {
        self.wait_until("the offer", |agent| {
            agent.offers.last().is_some_and(|offer| hex::encode(&offer.config_hash) == hash)
        });
    }

    /// Polls or listens until the agent meets a condition.
    #[track_caller]
    pub fn wait_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        eventually(what, || {
            if matches!(self.link, Link::Polling(..)) {
                self.send_heartbeat();
            }
            self.listen();
            condition(self)
        });
    }

    /// Reads and handles the messages that the server has pushed to a socket.
    pub fn listen(&mut self) {
        let Link::Socket(socket, address) = &mut self.link else {
            return;
        };
        let address = *address;
        socket.get_ref().set_read_timeout(Some(SHORT_READ_TIMEOUT)).unwrap();
        let mut is_shed = false;
        let arrived: Vec<_> = std::iter::from_fn(|| read(socket).inspect_err(|_| is_shed = true).ok()?).collect();
        socket.get_ref().set_read_timeout(Some(TIMEOUT)).unwrap();
        if is_shed {
            self.reconnect(address);
        }
        for message in &arrived {
            self.handle(message);
        }
        if is_shed {
            self.send_heartbeat();
        }
    }

    fn reconnect(&mut self, address: SocketAddr) {
        self.times_shed += 1;
        self.connect(self.next_address.unwrap_or(address));
    }

    /// Sends these fields as the next message. Returns the reply without handling it, so the reply may be an error.
    pub fn exchange(&mut self, fields: AgentToServer) -> ServerToAgent {
        let instance_uid = Bytes::copy_from_slice(self.uid.as_bytes());
        let message =
            AgentToServer { instance_uid, sequence_num: self.sequence, capabilities: self.capabilities, ..fields };
        self.sequence += 1;
        loop {
            let (socket, address) = match &mut self.link {
                Link::None => panic!("the agent is not connected"),
                Link::Polling(url, client) => return poll(client, url, &message.encode_to_vec()),
                Link::Socket(socket, address) => (socket, *address),
            };
            socket.send(Message::binary([vec![0], message.encode_to_vec()].concat())).unwrap();
            match read(socket) {
                Ok(reply) => return reply.unwrap(),
                Err(Shed) => self.reconnect(address),
            }
        }
    }

    fn report(&mut self, fields: AgentToServer) -> ServerToAgent {
        let reply = self.exchange(fields);
        self.handle(&reply);
        reply
    }

    fn handle(&mut self, message: &ServerToAgent) {
        assert_eq!(message.error_response, None);
        if let Some(identification) = &message.agent_identification {
            let new_uid = Uuid::from_slice(&identification.new_instance_uid).unwrap();
            // A message that was already on its way under the former UID gets the same answer.
            assert_ne!(message.instance_uid, new_uid.as_bytes()[..]);
            if new_uid != self.uid {
                self.former_uid = Some(std::mem::replace(&mut self.uid, new_uid));
                self.renamed += 1;
            }
        }
        let is_for_this_agent =
            self.former_uid.iter().chain([&self.uid]).any(|uid| message.instance_uid == uid.as_bytes()[..]);
        assert!(is_for_this_agent, "a message for another agent: {message:?}");
        self.restarts += usize::from(message.command.is_some());
        self.settings.extend(message.connection_settings.as_deref().cloned());
        if let Some(offer) = &message.remote_config {
            let is_same = self.offers.last().is_some_and(|last| last.config_hash == offer.config_hash);
            if !(is_same && std::mem::take(&mut self.resent_full_state)) {
                self.offers.push(offer.clone());
            }
        }
        if message.flags & ServerToAgentFlags::ReportFullState as u64 != 0 {
            self.full_states += 1;
            self.resent_full_state = true;
            self.hello();
        }
    }
}

/// Polls until there is a reply. Like a real agent, it repeats a rejected message unchanged.
fn poll(client: &reqwest::Client, url: &str, body: &[u8]) -> ServerToAgent {
    let reply = eventually("a reply to a poll", || {
        let request = client.post(url).header("content-type", "application/x-protobuf").body(body.to_vec());
        block_on(async {
            let response = request.send().await.ok()?;
            if response.status() != 200 {
                assert_eq!(response.status(), 503, "clients only repeat a message after this status");
                return None;
            }
            response.bytes().await.ok()
        })
    });
    ServerToAgent::decode(reply).unwrap()
}

/// Returns the next message, or `None` if there is none in time.
fn read(socket: &mut WebSocket<TcpStream>) -> Result<Option<ServerToAgent>, Shed> {
    loop {
        match socket.read() {
            Ok(Message::Binary(bytes)) => return Ok(Some(decode(&bytes))),
            Ok(Message::Close(Some(frame))) if frame.code == CloseCode::Again => return Err(Shed),
            Ok(Message::Close(frame)) => panic!("the node closed: {frame:?}"),
            Ok(_) => {}
            Err(Error::Io(error)) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                return Ok(None);
            }
            Err(error) => panic!("the socket ended: {error}"),
        }
    }
}

/// Decodes the payload of a WebSocket message, which starts with a header of one byte.
fn decode(payload: &[u8]) -> ServerToAgent {
    ServerToAgent::decode(&payload[1..]).unwrap()
}

fn attribute(key: &str, value: &str) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(Value::StringValue(value.to_owned())) }) }
}

fn health(error: Option<&str>) -> ComponentHealth {
    ComponentHealth { healthy: error.is_none(), last_error: error.unwrap_or_default().to_owned(), ..Default::default() }
}

//! A well-behaved agent for tests.
//!
//! It numbers its messages, reads every response, repeats messages that were not accepted, and counts the requests
//! that it receives.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ampora_proto::identity;
use ampora_proto::wire::any_value::Value;
use ampora_proto::wire::{
    AgentConfigFile, AgentConfigMap, AgentDescription, AgentRemoteConfig, AgentToServer, AnyValue, ComponentHealth,
    EffectiveConfig, KeyValue, RemoteConfigStatus, RemoteConfigStatuses, ServerToAgent,
};
use bytes::Bytes;
use prost::Message as _;
use tokio::runtime::Runtime;
use tokio_tungstenite::tungstenite::{self, Error, Message, WebSocket};
use uuid::Uuid;

use crate::support::cluster::TIMEOUT;
use crate::support::eventually;

/// The capabilities of the agent: it reports its status, health, effective configuration and the status of the remote
/// configuration, and accepts configurations and restart commands.
const CAPABILITIES: u64 = 0x1C07;

/// How long the agent waits for a message when it checks its socket.
const SHORT_READ_TIMEOUT: Duration = Duration::from_millis(20);

/// The connection to a node.
enum Link {
    None,
    /// Plain HTTP. Each poll may use another connection.
    Polling(Box<Polling>),
    Socket(Box<WebSocket<TcpStream>>),
}

struct Polling {
    url: String,
    client: reqwest::Client,
    runtime: Runtime,
}

/// An agent, and counters of what it has received.
pub(crate) struct Agent {
    pub(crate) uid: Uuid,
    /// The value of its label `conf`, which selectors use.
    pub(crate) label: String,
    sequence: u64,
    link: Link,
    /// Every offer that it received.
    pub(crate) offers: Vec<AgentRemoteConfig>,
    /// How often it was asked for its full state.
    pub(crate) full_states: usize,
    /// Whether the agent has resent its full state since the last offer. The server then repeats an offer that is not
    /// applied yet, and the repetition is not added to `offers`.
    resent_full_state: bool,
    /// How often the server assigned it a new instance UID.
    pub(crate) renamed: usize,
    /// How many restart commands it received.
    pub(crate) restarts: usize,
    /// How often it had to repeat a message.
    pub(crate) repeated: usize,
    /// The hash of the configuration that it reports as running.
    running_hash: Bytes,
}

impl Agent {
    /// Creates an agent with a new instance UID and no connection.
    pub(crate) fn new(label: &str) -> Self {
        Self {
            uid: identity::uuid_v7(1_800_000_000_000, ampora_base::entropy::bytes()),
            label: label.to_owned(),
            sequence: 0,
            link: Link::None,
            offers: Vec::new(),
            full_states: 0,
            resent_full_state: false,
            renamed: 0,
            restarts: 0,
            repeated: 0,
            running_hash: Bytes::new(),
        }
    }

    /// Creates an agent that polls an address.
    pub(crate) fn polling(label: &str, address: SocketAddr) -> Self {
        let mut agent = Self::new(label);
        agent.poll_at(address);
        agent
    }

    /// Creates an agent with a WebSocket connection to an address.
    pub(crate) fn connected(label: &str, address: SocketAddr) -> Self {
        let mut agent = Self::new(label);
        agent.connect(address);
        agent
    }

    /// Polls this address from now on.
    pub(crate) fn poll_at(&mut self, address: SocketAddr) {
        let runtime = tokio::runtime::Builder::new_current_thread();
        self.link = Link::Polling(Box::new(Polling {
            url: format!("http://{address}/v1/opamp"),
            client: reqwest::Client::builder().no_proxy().timeout(TIMEOUT).build().unwrap(),
            runtime: { runtime }.enable_all().build().unwrap(),
        }));
    }

    /// Opens a WebSocket connection to this address and closes the previous connection.
    pub(crate) fn connect(&mut self, address: SocketAddr) {
        let opened = eventually("a socket", TIMEOUT, || {
            let stream = TcpStream::connect(address).ok()?;
            stream.set_read_timeout(Some(TIMEOUT)).ok()?;
            stream.set_nodelay(true).ok()?;
            let url = format!("ws://{address}/v1/opamp");
            tungstenite::client::client(url, stream).ok()
        });
        self.link = Link::Socket(Box::new(opened.0));
    }

    /// Returns the next message with only the fields that every message has.
    pub(crate) fn message(&mut self) -> AgentToServer {
        let message = AgentToServer {
            instance_uid: Bytes::copy_from_slice(self.uid.as_bytes()),
            sequence_num: self.sequence,
            capabilities: CAPABILITIES,
            ..AgentToServer::default()
        };
        self.sequence += 1;
        message
    }

    /// Reports the full state.
    pub(crate) fn hello(&mut self) {
        let message = self.message();
        let full = self.with_full_state(message);
        self.request(&full);
    }

    fn with_full_state(&self, message: AgentToServer) -> AgentToServer {
        let status =
            if self.running_hash.is_empty() { RemoteConfigStatuses::Unset } else { RemoteConfigStatuses::Applied };
        AgentToServer {
            agent_description: Some(self.description()),
            health: Some(ComponentHealth { healthy: true, ..ComponentHealth::default() }),
            effective_config: Some(effective_config(&self.running_hash)),
            remote_config_status: Some(self.status(status)),
            ..message
        }
    }

    fn description(&self) -> AgentDescription {
        AgentDescription {
            identifying_attributes: vec![attribute("service.name", "field")],
            non_identifying_attributes: vec![attribute("conf", &self.label)],
        }
    }

    fn status(&self, status: RemoteConfigStatuses) -> RemoteConfigStatus {
        RemoteConfigStatus {
            last_remote_config_hash: self.running_hash.clone(),
            status: status.into(),
            error_message: String::new(),
        }
    }

    /// Sends a heartbeat.
    pub(crate) fn send_heartbeat(&mut self) {
        let message = self.message();
        self.request(&message);
    }

    /// Reports a new value for the label `conf`.
    pub(crate) fn report_label(&mut self, label: &str) {
        label.clone_into(&mut self.label);
        let message = self.message();
        let description = Some(self.description());
        self.request(&AgentToServer { agent_description: description, ..message });
    }

    /// Reports that the last offered configuration was applied.
    pub(crate) fn apply(&mut self) {
        let offer = self.offers.last().unwrap();
        self.running_hash = offer.config_hash.clone();
        self.resent_full_state = false;
        let message = self.message();
        let full = AgentToServer {
            remote_config_status: Some(self.status(RemoteConfigStatuses::Applied)),
            effective_config: Some(effective_config(&self.running_hash)),
            ..message
        };
        self.request(&full);
    }

    /// Waits until the agent has received exactly this number of offers.
    pub(crate) fn wait_for_offers(&mut self, count: usize) {
        eventually("an offer", TIMEOUT, || {
            if matches!(self.link, Link::Polling(_)) {
                self.send_heartbeat();
            } else {
                self.listen();
            }
            (self.offers.len() >= count).then_some(())
        });
        let hashes = self.offers.iter();
        let hashes: Vec<_> = hashes.map(|offer| hex::encode(&offer.config_hash)).collect();
        assert_eq!(hashes.len(), count, "{}: {hashes:?}", self.label);
    }

    /// Waits until the last offer has this hash.
    pub(crate) fn wait_for_offer_of(&mut self, hash: &str) {
        eventually("the offer", TIMEOUT, || {
            self.listen();
            let last = self.offers.last()?;
            (hex::encode(&last.config_hash) == hash).then_some(())
        });
    }

    /// Sends a message and waits for the response.
    pub(crate) fn request(&mut self, message: &AgentToServer) {
        let responses = match &mut self.link {
            Link::None => panic!("the agent is not connected"),
            Link::Polling(polls) => {
                let body = message.encode_to_vec();
                let (response, repeated) = polls.request(&body);
                self.repeated += repeated;
                vec![response]
            }
            Link::Socket(socket) => {
                let framed = [vec![0], message.encode_to_vec()].concat();
                socket.send(Message::binary(framed)).unwrap();
                vec![read(socket).unwrap()]
            }
        };
        for response in responses {
            self.handle_message(response);
        }
    }

    /// Reads and handles unsolicited messages from the server.
    pub(crate) fn listen(&mut self) {
        let Link::Socket(socket) = &mut self.link else {
            return;
        };
        let set_timeout = |socket: &WebSocket<TcpStream>, time| {
            let set = socket.get_ref().set_read_timeout(Some(time));
            set.unwrap();
        };
        set_timeout(socket, SHORT_READ_TIMEOUT);
        let mut arrived = Vec::new();
        while let Some(message) = read(socket) {
            arrived.push(message);
        }
        set_timeout(socket, TIMEOUT);
        for message in arrived {
            self.handle_message(message);
        }
    }

    fn handle_message(&mut self, message: ServerToAgent) {
        let is_for_this_agent = message.instance_uid == self.uid.as_bytes()[..];
        assert_eq!(message.error_response, None);
        if let Some(identification) = &message.agent_identification {
            let new_uid = Uuid::from_slice(&identification.new_instance_uid).unwrap();
            assert_ne!(new_uid, self.uid);
            self.uid = new_uid;
            self.renamed += 1;
        }
        let is_for_this_agent = is_for_this_agent || message.instance_uid == self.uid.as_bytes()[..];
        assert!(is_for_this_agent, "a message for another agent: {message:?}");
        let wants_full_state = message.flags & 1 != 0;
        self.full_states += usize::from(wants_full_state);
        self.restarts += usize::from(message.command.is_some());
        if let Some(offer) = message.remote_config {
            let last = self.offers.last();
            let is_same = last.is_some_and(|last| last.config_hash == offer.config_hash);
            if !(is_same && std::mem::take(&mut self.resent_full_state)) {
                self.offers.push(offer);
            }
        }
        if wants_full_state {
            self.resent_full_state = true;
            self.hello();
        }
    }
}

impl Polling {
    /// Polls until there is a response. Like real agents, it repeats a rejected message unchanged.
    fn request(&self, body: &[u8]) -> (ServerToAgent, usize) {
        let mut tries = 0;
        let response = eventually("an answer to a poll", TIMEOUT, || {
            tries += 1;
            let request = self.client.post(&self.url);
            let request = request.header("content-type", "application/x-protobuf");
            let request = request.body(body.to_vec());
            self.runtime.block_on(async {
                let response = request.send().await.ok()?;
                if response.status() != 200 {
                    assert_eq!(response.status(), 503, "clients only repeat a message after this status");
                    return None;
                }
                response.bytes().await.ok()
            })
        });
        let response = ServerToAgent::decode(response).unwrap();
        (response, tries - 1)
    }
}

/// Returns the next message, or `None` if there is none in time.
fn read(socket: &mut WebSocket<TcpStream>) -> Option<ServerToAgent> {
    loop {
        match socket.read() {
            Ok(Message::Binary(bytes)) => {
                return Some(ServerToAgent::decode(&bytes[1..]).unwrap());
            }
            Ok(Message::Close(frame)) => panic!("the node closed: {frame:?}"),
            Ok(_) => {}
            Err(Error::Io(error)) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                return None;
            }
            Err(error) => panic!("the socket ended: {error}"),
        }
    }
}

fn attribute(key: &str, value: &str) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(Value::StringValue(value.to_owned())) }) }
}

/// Returns the effective configuration. For simplicity, its text is the hash of the offer.
fn effective_config(running_hash: &Bytes) -> EffectiveConfig {
    let file = AgentConfigFile {
        body: hex::encode(running_hash).into_bytes().into(),
        content_type: "text/plain".to_owned(),
        ..AgentConfigFile::default()
    };
    EffectiveConfig { config_map: Some(AgentConfigMap { config_map: [(String::new(), file)].into() }) }
}

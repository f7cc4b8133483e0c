//! A well-behaved agent. It numbers its messages and reads every reply, over both transports.
//!
//! Tests that need a misbehaving agent write their own bytes.

use std::collections::VecDeque;

use ampora_proto::wire::{
    AgentRemoteConfig, AgentToServer, ConnectionSettingsOffers, RemoteConfigStatuses, ServerToAgent,
};
use bytes::Bytes;
use prost::Message;
use uuid::Uuid;

use crate::deadline::until;
use crate::http::Http;
use crate::invariants;
use crate::messages;
use crate::server::Server;
use crate::ws::{End, Ws};

/// The transport that an agent uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    WebSocket,
    Http,
}

/// Both transports.
pub(crate) const BOTH: [Via; 2] = [Via::WebSocket, Via::Http];

/// The content type that HTTP clients send.
pub(crate) const PROTOBUF: (&str, &str) = ("Content-Type", "application/x-protobuf");

/// An agent's connection to the server.
pub(crate) enum Link {
    WebSocket(Box<Ws>),
    Http(Http),
}

/// A simulated agent that is connected to a server.
pub(crate) struct Agent<'a> {
    pub(crate) server: &'a Server,
    pub(crate) via: Via,
    pub(crate) uid: Uuid,
    /// The sequence number of the next message.
    pub(crate) sequence: u64,
    pub(crate) capabilities: u64,
    /// The value of its label `conf`, which selectors use.
    pub(crate) label: String,
    pub(crate) link: Link,
    /// Offers that were received but not read by the test yet.
    pub(crate) offers: VecDeque<AgentRemoteConfig>,
    /// Total number of offers received.
    pub(crate) offers_seen: usize,
    /// The enrollment token that it sends with every request.
    pub(crate) token: Option<String>,
}

impl<'a> Agent<'a> {
    /// Connects a new agent without sending a message.
    pub(crate) fn new(server: &'a Server, via: Via) -> Agent<'a> {
        Agent::with_uid(server, via, messages::uid(), messages::name())
    }

    /// Connects an agent with this UID and this value of the label `conf`.
    pub(crate) fn with_uid(server: &'a Server, via: Via, uid: Uuid, label: String) -> Agent<'a> {
        Agent {
            server,
            via,
            uid,
            sequence: 0,
            capabilities: messages::CAPABILITIES,
            label,
            link: connect(server, via, None),
            offers: VecDeque::new(),
            offers_seen: 0,
            token: None,
        }
    }

    /// Connects an agent with this UID and an enrollment token.
    pub(crate) fn with_token(server: &'a Server, via: Via, uid: Uuid, token: &str) -> Agent<'a> {
        Agent {
            server,
            via,
            uid,
            sequence: 0,
            capabilities: messages::CAPABILITIES,
            label: messages::name(),
            link: connect(server, via, Some(token)),
            offers: VecDeque::new(),
            offers_seen: 0,
            token: Some(token.to_owned()),
        }
    }

    /// Connects a new agent, reports its full state, and waits until the server lists it as connected.
    pub(crate) fn introduced(server: &'a Server, via: Via) -> Agent<'a> {
        let mut agent = Agent::new(server, via);
        let reply = agent.hello();
        assert_eq!(messages::error(&reply), None, "{reply:?}");
        agent.wait_for_session();
        agent
    }

    /// Waits until the server has a record of the agent and owns its session.
    pub(crate) fn wait_for_session(&self) {
        self.server.wait_for_agent("the session", self.uid, |agent| {
            agent["state"] == "connected" && agent["reported_labels"]["conf"] == self.label.as_str()
        });
    }

    /// Builds the agent's next message, with only the fields that every message has.
    pub(crate) fn message(&mut self) -> AgentToServer {
        let mut message = messages::bare(self.uid, self.sequence);
        message.capabilities = self.capabilities;
        self.sequence = self.sequence.wrapping_add(1);
        message
    }

    /// Returns a message with the full state.
    pub(crate) fn full(&mut self) -> AgentToServer {
        let description = messages::description(&[("conf", &self.label)]);
        AgentToServer {
            agent_description: Some(description),
            health: Some(messages::health(true, "StatusOK")),
            effective_config: Some(messages::effective(&[("", b"receivers: {}\n")])),
            remote_config_status: Some(messages::status(b"", RemoteConfigStatuses::Unset, "")),
            ..self.message()
        }
    }

    /// Reports the full state.
    pub(crate) fn hello(&mut self) -> ServerToAgent {
        self.hello_with(|_| {})
    }

    /// Reports the full state, modified by `customize`.
    ///
    /// An agent with an enrollment token repeats the report if the server requests it, because on a busy machine the
    /// enrollment may not have completed in time.
    pub(crate) fn hello_with(&mut self, customize: impl Fn(&mut AgentToServer)) -> ServerToAgent {
        until("a response to the full state", || {
            let mut message = self.full();
            customize(&mut message);
            let reply = self.request(&message);
            let must_repeat = self.token.is_some() && messages::requests_full_state(&reply);
            (!must_repeat).then_some(reply)
        })
    }

    /// Sends a heartbeat.
    pub(crate) fn send_heartbeat(&mut self) -> ServerToAgent {
        let message = self.message();
        self.request(&message)
    }

    /// Sends a message whose content is set by `part`.
    pub(crate) fn send_part(&mut self, part: impl FnOnce(&mut AgentToServer)) -> ServerToAgent {
        let mut message = self.message();
        part(&mut message);
        self.request(&message)
    }

    /// Reports the status of a configuration.
    pub(crate) fn report(&mut self, hash: &[u8], status: RemoteConfigStatuses) -> ServerToAgent {
        let error = if status == RemoteConfigStatuses::Failed { "does not parse" } else { "" };
        self.send_part(|message| {
            message.remote_config_status = Some(messages::status(hash, status, error));
        })
    }

    /// Sends a message and returns the next message of the server.
    pub(crate) fn request(&mut self, message: &AgentToServer) -> ServerToAgent {
        self.request_bytes(&message.encode_to_vec())
    }

    /// Sends a body and returns the next message of the server.
    pub(crate) fn request_bytes(&mut self, body: &[u8]) -> ServerToAgent {
        let reply = match &mut self.link {
            Link::WebSocket(ws) => {
                ws.send_body(body);
                ws.message()
            }
            Link::Http(http) => exchange_with(http, body, self.token.as_deref()),
        };
        self.record_offer(reply)
    }

    fn record_offer(&mut self, message: ServerToAgent) -> ServerToAgent {
        if let Some(offer) = &message.remote_config {
            self.offers.push_back(offer.clone());
            self.offers_seen += 1;
        }
        message
    }

    /// Sends `count` heartbeats. Returns all messages received from the server meanwhile.
    pub(crate) fn send_heartbeats(&mut self, count: usize) -> Vec<ServerToAgent> {
        let mut messages = Vec::new();
        for _ in 0..count {
            messages.push(self.send_heartbeat());
            messages.extend(self.drain());
        }
        messages
    }

    /// Returns all messages that the server has pushed so far.
    pub(crate) fn drain(&mut self) -> Vec<ServerToAgent> {
        let messages = match &mut self.link {
            Link::WebSocket(ws) => ws.drain(),
            Link::Http(_) => Vec::new(),
        };
        messages.into_iter().map(|message| self.record_offer(message)).collect()
    }

    /// Returns the next message that the server pushes over WebSocket. Over HTTP, polls and returns the reply.
    pub(crate) fn next(&mut self) -> ServerToAgent {
        match &mut self.link {
            Link::WebSocket(ws) => {
                let message = ws.message();
                self.record_offer(message)
            }
            Link::Http(_) => self.send_heartbeat(),
        }
    }

    /// Returns the next message that meets a condition, pushed or as the reply to a poll.
    pub(crate) fn next_matching(&mut self, what: &str, condition: impl Fn(&ServerToAgent) -> bool) -> ServerToAgent {
        until(what, || Some(self.next()).filter(&condition))
    }

    /// Returns the next offer: one that was already received, or the next one that is pushed or polled.
    pub(crate) fn offer(&mut self) -> AgentRemoteConfig {
        until("an offer", || {
            if self.offers.is_empty() {
                self.next();
            }
            self.offers.pop_front()
        })
    }

    /// Repeats the full state until a reply has connection settings, and returns them.
    pub(crate) fn first_settings(&mut self) -> Box<ConnectionSettingsOffers> {
        until("connection settings", || {
            let message = self.full();
            self.request(&message).connection_settings
        })
    }

    /// Takes the next configuration offer, reports it as applied, and waits until the server has recorded that. Returns
    /// the hash of the configuration.
    pub(crate) fn apply_offer(&mut self) -> Bytes {
        let hash = self.offer().config_hash;
        self.report(&hash, RemoteConfigStatuses::Applied);
        let wanted = hex::encode(&hash);
        self.server.wait_for_agent("the status", self.uid, |agent| {
            agent["config"]["reported_hash"] == wanted && agent["config"]["reported_status"] == "applied"
        });
        hash
    }

    /// Waits until this configuration is the agent's desired configuration on the server.
    pub(crate) fn wait_for_desired(&self, hash: &[u8]) {
        let hash = hex::encode(hash);
        self.server.wait_for_agent("the assignment", self.uid, |agent| agent["config"]["desired_hash"] == hash);
    }

    /// Closes the connection and opens a new one.
    pub(crate) fn reconnect(&mut self) {
        self.link = connect(self.server, self.via, self.token.as_deref());
    }

    /// Returns the WebSocket connection.
    pub(crate) fn ws(&mut self) -> &mut Ws {
        match &mut self.link {
            Link::WebSocket(ws) => ws,
            Link::Http(_) => panic!("the agent does not use WebSocket"),
        }
    }

    /// Returns how the WebSocket connection ended.
    pub(crate) fn end(&mut self) -> End {
        self.ws().end()
    }
}

fn connect(server: &Server, via: Via, token: Option<&str>) -> Link {
    match via {
        Via::WebSocket => {
            let bearer = token.map(|token| format!("Bearer {token}"));
            let headers: Vec<_> = bearer.iter().map(|bearer| ("Authorization", bearer.as_str())).collect();
            let opened = Ws::try_open(server.opamp_addr, Server::PATH, &headers);
            match opened {
                Ok(ws) => Link::WebSocket(Box::new(ws)),
                Err(status) => panic!("the upgrade was rejected with status {status}"),
            }
        }
        Via::Http => Link::Http(Http::connect(server.opamp_addr)),
    }
}

/// Sends a message over HTTP and returns the reply.
pub(crate) fn exchange(http: &mut Http, body: &[u8]) -> ServerToAgent {
    exchange_with(http, body, None)
}

fn exchange_with(http: &mut Http, body: &[u8], token: Option<&str>) -> ServerToAgent {
    let bearer = token.map(|token| format!("Bearer {token}"));
    let mut headers = vec![PROTOBUF];
    headers.extend(bearer.iter().map(|bearer| ("Authorization", bearer.as_str())));
    http.request("POST", Server::PATH, &headers, body);
    read(&http.response())
}

/// Returns the message in an uncompressed HTTP response.
pub(crate) fn read(response: &crate::http::Response) -> ServerToAgent {
    assert_eq!(response.status, 200, "{response:?}");
    read_body(&response.body)
}

/// Returns the message in a body.
pub(crate) fn read_body(body: &[u8]) -> ServerToAgent {
    let message = ServerToAgent::decode(body).unwrap();
    invariants::check_message(&message, body);
    message
}

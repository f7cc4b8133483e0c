//! Test support: an agent that talks to a server without a network.

use std::sync::Arc;

use ampora_fleet::records::ReleaseReason;
use ampora_ids::InstanceUid;
use ampora_proto::session::ConnectionKey;
use ampora_proto::{frame, wire};
use bytes::Bytes;
use prost::Message as _;

use super::until;
use crate::connections::exchange;
use crate::identity::uids;
use crate::ownership::transitions;
use crate::server::AgentServer;
use crate::sessions::source::{Channel, MessageSource};
use crate::sessions::wake::{SocketWakeup, Wakeup};

/// The capabilities of test agents: status, remote configuration and restart.
const CAPABILITIES: u64 = 0x1 | 0x2 | 0x400 | 0x1000;

/// A simulated agent that is connected to one node by an in-memory socket.
pub struct TestAgent {
    /// The agent's uid.
    pub uid: InstanceUid,
    /// The node that the agent is connected to.
    pub server: Arc<AgentServer>,
    /// The agent's socket.
    pub source: MessageSource,
    /// The wakeups of that socket.
    pub wake: Arc<SocketWakeup>,
    /// The capabilities that each message announces.
    pub capabilities: u64,
    sequence: u64,
    host_name: String,
}

impl TestAgent {
    /// Creates an agent on the socket with the number `connection`.
    pub fn new(server: &Arc<AgentServer>, uid: u128, connection: u64) -> Self {
        let wake = Arc::new(SocketWakeup::default());
        Self {
            // The high bits set the version and variant of a UUIDv7.
            uid: InstanceUid::from_u128(uid | 7 << 76 | 8 << 60),
            server: server.clone(),
            source: MessageSource {
                channel: Channel::Socket(ConnectionKey(connection), wake.clone()),
                client: None,
                can_use_certificate: false,
                principal: None,
                server_url: None,
            },
            wake,
            capabilities: CAPABILITIES,
            sequence: 0,
            host_name: "host".to_owned(),
        }
    }

    /// Returns the same agent on a new socket to `server`.
    pub fn reconnect_to(&self, server: &Arc<AgentServer>, connection: u64) -> Self {
        let mut client = Self::new(server, 0, connection);
        client.uid = self.uid;
        client.sequence = self.sequence;
        client
    }

    /// Sends a message with the next sequence number, and returns the reply.
    pub async fn send(&mut self, mut message: wire::AgentToServer) -> wire::ServerToAgent {
        message.instance_uid = Bytes::copy_from_slice(self.uid.as_bytes());
        message.sequence_num = self.sequence;
        message.capabilities = self.capabilities;
        self.sequence += 1;
        // An OpAMP message on a WebSocket starts with a header byte of zero.
        let mut bytes = vec![0];
        bytes.extend(message.encode_to_vec());
        let incoming = frame::decode_websocket(bytes.into());
        let reply = exchange::handle(&self.server, &self.source, None, incoming);
        let (encoded, _) = reply.resolve().await;
        wire::ServerToAgent::decode(&encoded.bytes[1..]).unwrap()
    }

    /// Sends the agent's description.
    pub async fn send_description(&mut self) -> wire::ServerToAgent {
        let host = wire::KeyValue {
            key: "host.name".to_owned(),
            value: Some(wire::AnyValue { value: Some(wire::any_value::Value::StringValue(self.host_name.clone())) }),
        };
        let description = wire::AgentDescription { identifying_attributes: vec![host], ..Default::default() };
        self.send(wire::AgentToServer { agent_description: Some(description), ..Default::default() }).await
    }

    /// Sends the description and waits until the node owns the session, which may happen after the reply arrives.
    pub async fn connect(&mut self) -> wire::ServerToAgent {
        let reply = self.send_description().await;
        self.wait_until_owned().await;
        reply
    }

    /// Waits until the node owns the session.
    pub async fn wait_until_owned(&self) {
        let agents = &self.server.sessions.registry;
        until(|| {
            let agent = agents.get(self.uid);
            agent.is_some_and(|agent| agent.with(|state| state.ownership.is_owned()))
        })
        .await;
    }

    /// Sends an empty message.
    pub async fn heartbeat(&mut self) -> wire::ServerToAgent {
        self.send(wire::AgentToServer::default()).await
    }

    /// Reports good health.
    pub async fn report_health(&mut self, status: &str) -> wire::ServerToAgent {
        self.send(wire::AgentToServer {
            health: Some(wire::ComponentHealth { healthy: true, status: status.to_owned(), ..Default::default() }),
            ..Default::default()
        })
        .await
    }

    /// Reports bad health.
    pub async fn report_unhealthy(&mut self, error: &str) -> wire::ServerToAgent {
        self.send(wire::AgentToServer {
            health: Some(wire::ComponentHealth { last_error: error.to_owned(), ..Default::default() }),
            ..Default::default()
        })
        .await
    }

    /// Tells the node that the agent's socket has closed.
    pub fn leave(&self, reason: ReleaseReason) {
        let agent = self.server.sessions.registry.get(self.uid).unwrap();
        transitions::leave(&self.server.owner, &agent, self.source.connection(), reason);
    }

    /// Waits for a ping, and answers it as an agent that has the socket to itself. Returns whether the agent must use
    /// another uid.
    pub async fn answer_ping(&self) -> bool {
        until(|| self.was_woken(Wakeup::Ping)).await;
        let now = self.server.node.clock.boot_time();
        self.wake.record_pong(Some(now), now);
        uids::handle_pong(&self.server.identities, &self.source, &self.server.sessions.registry.get(self.uid).unwrap())
    }

    /// Consumes the socket's wakeups until the given one is found.
    pub fn was_woken(&self, wakeup: Wakeup) -> bool {
        std::iter::from_fn(|| self.wake.take()).any(|taken| taken == wakeup)
    }
}

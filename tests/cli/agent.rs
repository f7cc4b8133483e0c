//! A small agent that polls over HTTP, for commands that need a connected agent.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use ampora_proto::wire;
use prost::Message;

/// The capabilities of an agent that reports its status and health, accepts and reports remote configuration, and
/// accepts restarts.
pub(crate) const CAPABLE: u64 = 0x1 | 0x2 | 0x400 | 0x800 | 0x1000;
/// The capabilities of an agent that only reports its status.
pub(crate) const STATUS_ONLY: u64 = 0x1;

/// A simulated agent.
pub(crate) struct Agent {
    endpoint: SocketAddr,
    uid: [u8; 16],
    sequence: u64,
    capabilities: u64,
}

impl Agent {
    /// Creates an agent and sends its first report. `number` determines its instance UID and host name.
    pub(crate) fn connect(endpoint: SocketAddr, number: u8, capabilities: u64) -> Agent {
        let mut agent = Agent { endpoint, uid: [number; 16], sequence: 0, capabilities };
        agent.exchange(wire::AgentToServer {
            agent_description: Some(wire::AgentDescription {
                identifying_attributes: vec![label("service.name", "collector")],
                non_identifying_attributes: vec![
                    label("env", "prod"),
                    label("host.name", &format!("host-{number}\u{1b}[2J")),
                ],
            }),
            health: Some(health(true)),
            ..Default::default()
        });
        agent
    }

    /// Returns the instance UID as text.
    pub(crate) fn uid(&self) -> String {
        uuid::Uuid::from_bytes(self.uid).to_string()
    }

    /// Sends all further messages to `endpoint`.
    pub(crate) fn move_to(&mut self, endpoint: SocketAddr) {
        self.endpoint = endpoint;
    }

    /// Polls without reporting any change.
    pub(crate) fn poll(&mut self) -> wire::ServerToAgent {
        self.exchange(wire::AgentToServer::default())
    }

    /// Reports the agent's health.
    pub(crate) fn report_health(&mut self, is_healthy: bool) {
        self.exchange(wire::AgentToServer { health: Some(health(is_healthy)), ..Default::default() });
    }

    /// Reports that the agent has applied the offered configuration.
    pub(crate) fn report_applied(&mut self, hash: &[u8]) {
        self.exchange(wire::AgentToServer {
            remote_config_status: Some(wire::RemoteConfigStatus {
                last_remote_config_hash: hash.to_vec().into(),
                status: wire::RemoteConfigStatuses::Applied.into(),
                ..Default::default()
            }),
            ..Default::default()
        });
    }

    /// Sends a disconnect message.
    pub(crate) fn leave(&mut self) {
        self.exchange(wire::AgentToServer { agent_disconnect: Some(wire::AgentDisconnect {}), ..Default::default() });
    }

    fn exchange(&mut self, mut message: wire::AgentToServer) -> wire::ServerToAgent {
        message.instance_uid = self.uid.to_vec().into();
        message.sequence_num = self.sequence;
        message.capabilities = self.capabilities;
        self.sequence += 1;
        let response = post(self.endpoint, &message.encode_to_vec());
        wire::ServerToAgent::decode(response.as_slice()).unwrap()
    }
}

fn post(endpoint: SocketAddr, body: &[u8]) -> Vec<u8> {
    let mut socket = TcpStream::connect(endpoint).unwrap();
    let timeout = Some(Duration::from_secs(20));
    socket.set_read_timeout(timeout).unwrap();
    let head = format!(
        "POST /v1/opamp HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\
         content-type: application/x-protobuf\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    socket.write_all(head.as_bytes()).unwrap();
    socket.write_all(body).unwrap();
    let mut response = Vec::new();
    socket.read_to_end(&mut response).unwrap();
    let end = response.windows(4).position(|four| four == b"\r\n\r\n");
    let at = end.unwrap() + 4;
    let head = String::from_utf8_lossy(&response[..at]).to_lowercase();
    assert!(head.starts_with("http/1.1 200 "), "{head}");
    assert!(!head.contains("transfer-encoding"), "{head}");
    response.split_off(at)
}

fn label(key: &str, value: &str) -> wire::KeyValue {
    wire::KeyValue {
        key: key.to_owned(),
        value: Some(wire::AnyValue { value: Some(wire::any_value::Value::StringValue(value.to_owned())) }),
    }
}

fn health(is_healthy: bool) -> wire::ComponentHealth {
    wire::ComponentHealth { healthy: is_healthy, ..Default::default() }
}

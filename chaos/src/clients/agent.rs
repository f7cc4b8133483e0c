//! A simulated agent.
//!
//! It connects to any node, reports its state and follows instructions. If the node stops responding, it connects to
//! another one.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ampora_ids::NodeId;
use ampora_proto::wire;
use bytes::Bytes;
use prost::Message;
use tokio::sync::mpsc;
use uuid::Uuid;

use super::Clients;
use super::reporter::Reporter;
use crate::handle::NewConnection;
use crate::invariants::instructions;
use crate::rng::Rng;

/// Maximum number of unread messages in each direction of a connection.
const SOCKET_MAX: usize = 16;

/// How long the agent waits for a response before it closes the connection.
const TIMEOUT: Duration = Duration::from_secs(6);

/// Agents with a lower number than this can run a configuration of [`Quality::Fragile`].
const ROBUST_AGENTS: usize = 4;

/// Says which agents can apply a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quality {
    /// All agents.
    Good,
    /// Only the first [`ROBUST_AGENTS`].
    Fragile,
    /// No agent.
    Bad,
}

impl Quality {
    /// Returns the text by which agents recognize such a configuration.
    pub(super) fn marker(self) -> &'static str {
        match self {
            Self::Good => "works",
            Self::Fragile => "fragile",
            Self::Bad => "breaks",
        }
    }
}

/// The observable state of an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentState {
    /// Its instance UID.
    pub uid: Uuid,
    /// The node to which it is connected.
    pub node: Option<NodeId>,
    /// The hash of its configuration.
    pub applied: Vec<u8>,
    /// The health that it reported.
    pub healthy: bool,
}

struct SimulatedAgent {
    clients: Clients,
    number: usize,
    rng: Rng,
    reporter: Reporter,
}

/// Runs the agent, reconnecting whenever its connection ends. Never returns.
pub(super) async fn run(clients: Clients, number: usize, mut rng: Rng) {
    let bits = u128::from(rng.number()) << 64 | u128::from(rng.number());
    let uid = uuid::Builder::from_u128(bits)
        .with_version(uuid::Version::SortRand)
        .with_variant(uuid::Variant::RFC4122)
        .into_uuid();
    let mut agent = SimulatedAgent { clients, number, rng, reporter: Reporter::new(uid) };
    loop {
        agent.publish_state(None);
        let pause = agent.rng.millis(50, 1_500);
        tokio::time::sleep(pause).await;
        agent.connect().await;
    }
}

impl SimulatedAgent {
    fn note(&self, what: std::fmt::Arguments<'_>) {
        let name = format!("a{}", self.number);
        self.clients.trace.note(&name, what);
    }

    fn publish_state(&self, node: Option<NodeId>) {
        let state = AgentState {
            uid: self.reporter.uid,
            node,
            applied: self.reporter.applied().to_vec(),
            healthy: self.reporter.is_healthy(),
        };
        if let Some(published) = self.clients.agents.lock().get_mut(self.number) {
            *published = state;
        }
    }

    /// Opens a connection and serves it until it is closed.
    async fn connect(&mut self) {
        let handles = self.clients.handles.clone();
        let Some(handle) = self.rng.pick(&handles) else {
            return;
        };
        let Some(sender) = handle.with(|process| process.connections.clone()) else {
            return;
        };
        let (to_server, from_agent) = mpsc::channel(SOCKET_MAX);
        let (to_agent, mut inbox) = mpsc::channel(SOCKET_MAX);
        let incoming = NewConnection { uid: self.reporter.uid, from_agent, to_agent };
        if sender.try_send(incoming).is_err() {
            return;
        }
        let hello = if self.rng.chance(500) { self.reporter.full_state() } else { self.reporter.heartbeat() };
        if to_server.send(hello).await.is_err() {
            return;
        }
        self.note(format_args!("{} comes to n{}", self.reporter.uid, handle.node));
        self.publish_state(Some(handle.node));
        let mut silent_for = Duration::ZERO;
        loop {
            let pause = self.rng.millis(300, 2_500);
            match tokio::time::timeout(pause, inbox.recv()).await {
                Ok(None) => return,
                Ok(Some(bytes)) => {
                    silent_for = Duration::ZERO;
                    for response in self.receive(&bytes) {
                        // an agent takes a moment to react
                        let pause = self.rng.millis(1, 60);
                        tokio::time::sleep(pause).await;
                        if to_server.send(response).await.is_err() {
                            return;
                        }
                    }
                    self.publish_state(Some(handle.node));
                }
                Err(_elapsed) => {
                    silent_for += pause;
                    if silent_for > TIMEOUT || self.rng.chance(4) {
                        return;
                    }
                    let heals = self.clients.must_heal.load(Ordering::Relaxed) && !self.reporter.is_healthy();
                    let outgoing = if heals || !self.clients.have_faults_ended() && self.rng.chance(150) {
                        let outgoing = self.reporter.toggle_health();
                        self.note(format_args!("turns: {:?}", self.reporter));
                        outgoing
                    } else {
                        self.reporter.heartbeat()
                    };
                    // the socket is only full if the node does not read it
                    if to_server.try_send(outgoing).is_err() && to_server.is_closed() {
                        return;
                    }
                }
            }
        }
    }

    /// Handles a server message. Returns the responses.
    fn receive(&mut self, bytes: &[u8]) -> Vec<Bytes> {
        let Some(Ok(message)) = bytes.get(1..).map(wire::ServerToAgent::decode) else {
            return Vec::new();
        };
        for instruction in instructions(bytes) {
            self.clients.oracle.on_received(self.reporter.uid, &instruction);
        }
        let mut outgoing = Vec::new();
        if let Some(new) = &message.agent_identification
            && let Ok(uid) = Uuid::from_slice(&new.new_instance_uid)
        {
            self.note(format_args!("{} becomes {uid}", self.reporter.uid));
            self.reporter.uid = uid;
        }
        if let Some(offer) = message.remote_config {
            self.clients.oracle.on_offered(self.number, &offer.config_hash);
            let files = offer.config.unwrap_or_default().config_map;
            let is = |quality: Quality| {
                files.values().any(|file| String::from_utf8_lossy(&file.body).contains(quality.marker()))
            };
            let fails = is(Quality::Bad) || is(Quality::Fragile) && self.number >= ROBUST_AGENTS;
            outgoing.extend(self.reporter.apply_offer(offer.config_hash, fails));
        }
        if message.command.is_some() {
            outgoing.extend(self.reporter.restart());
        }
        // bit 0 is `ReportFullState`
        if message.flags & 1 != 0 {
            outgoing.push(self.reporter.full_state());
        }
        outgoing
    }
}

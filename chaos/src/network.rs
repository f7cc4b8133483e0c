//! The simulated network between nodes.
//!
//! It loses, delays, duplicates and reorders messages, and has partitions.
//!
//! A partition may affect only one direction of packets, or only the connections that one side opens. When a message is
//! sent, a dedicated random number generator decides whether it is lost, delayed or duplicated.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_ids::NodeId;
use ampora_raft::{PeerNetwork, RaftRequest, RaftResponse};
use ampora_storage::codec::{self, EnvelopeKind};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::addresses::Addresses;
use crate::rng::Rng;
use crate::trace::Trace;

/// Maximum number of messages in transit. Further messages are lost, as in a router with full buffers.
const IN_FLIGHT_MAX: usize = 20_000;

/// The envelope kind with which messages are encoded. The simulation works with any kind.
pub const ENVELOPE_KIND: EnvelopeKind = EnvelopeKind::LogEntry;

/// How unreliable the network is.
#[derive(Clone, Copy, Debug)]
pub struct LinkQuality {
    /// Lost messages, per thousand.
    pub lost: u64,
    /// Duplicated messages, per thousand.
    pub doubled: u64,
    /// Messages with a delay of up to one second, per thousand.
    pub late: u64,
    /// Longest delay of all other messages.
    pub delay_us: u64,
}

impl LinkQuality {
    /// A network without faults.
    pub const HEALTHY: Self = Self { lost: 0, doubled: 0, late: 0, delay_us: 3_000 };
}

/// A message.
#[derive(Clone, Debug)]
pub struct Packet {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The call to which it belongs.
    pub call: u64,
    /// A request or a response.
    pub payload: Payload,
}

/// The content of a message.
#[derive(Clone, Debug)]
pub enum Payload {
    /// An encoded Raft request.
    Request(Bytes),
    /// An encoded Raft response.
    Response(Bytes),
}

/// The network. Clones share it.
#[derive(Clone)]
pub struct Network {
    /// The addresses of the nodes.
    pub addresses: Addresses,
    trace: Trace,
    state: Arc<Mutex<State>>,
}

struct State {
    rng: Rng,
    quality: LinkQuality,
    calls: u64,
    sent: u64,
    /// Messages in transit, by the time of arrival.
    in_flight: BTreeMap<(u64, u64), Packet>,
    /// Directions that are cut.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// Nodes to which no other node can connect. Their own calls still get responses.
    firewalled: BTreeSet<NodeId>,
    pending_calls: BTreeMap<u64, oneshot::Sender<Bytes>>,
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Network")
    }
}

impl Network {
    /// Creates a network without faults.
    pub fn new(trace: Trace, rng: Rng) -> Self {
        let state = State {
            rng,
            quality: LinkQuality::HEALTHY,
            calls: 0,
            sent: 0,
            in_flight: BTreeMap::new(),
            cut: BTreeSet::new(),
            firewalled: BTreeSet::new(),
            pending_calls: BTreeMap::new(),
        };
        Self { addresses: Addresses::default(), trace, state: Arc::new(Mutex::new(state)) }
    }

    /// Changes how unreliable the network is.
    pub fn set_quality(&self, quality: LinkQuality) {
        self.state.lock().quality = quality;
    }

    /// Cuts or restores the direction from `from` to `to`.
    pub fn cut(&self, from: NodeId, to: NodeId, is_cut: bool) {
        let mut state = self.state.lock();
        if is_cut {
            state.cut.insert((from, to));
        } else {
            state.cut.remove(&(from, to));
        }
    }

    /// Drops all requests to a node, as a firewall does that refuses inbound connections.
    pub fn block_inbound(&self, node: NodeId) {
        self.state.lock().firewalled.insert(node);
    }

    /// Ends all partitions and faults.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.cut.clear();
        state.firewalled.clear();
        state.quality = LinkQuality::HEALTHY;
    }

    /// Sends a message.
    pub fn send(&self, packet: Packet) {
        // a response uses the connection of its request, so it needs no address
        let is_request = matches!(packet.payload, Payload::Request(_));
        if is_request && !self.addresses.reaches(packet.from, packet.to) {
            return;
        }
        let now_us = self.trace.now_us();
        let mut state = self.state.lock();
        if is_request && state.firewalled.contains(&packet.to) {
            return;
        }
        let quality = state.quality;
        let copies = 1 + usize::from(state.rng.chance(quality.doubled));
        for _ in 0..copies {
            let is_lost = state.rng.chance(quality.lost)
                || state.cut.contains(&(packet.from, packet.to))
                || state.in_flight.len() >= IN_FLIGHT_MAX;
            let delay_us = if state.rng.chance(quality.late) {
                state.rng.between(quality.delay_us, 1_000_000)
            } else {
                state.rng.between(200, quality.delay_us)
            };
            if !is_lost {
                state.sent += 1;
                let key = (now_us + delay_us, state.sent);
                state.in_flight.insert(key, packet.clone());
            }
        }
    }

    /// Removes and returns the messages that have arrived, in the order of arrival. Messages whose direction was cut
    /// in the meantime are lost.
    pub fn take_arrived(&self) -> Vec<Packet> {
        let now_us = self.trace.now_us();
        let mut state = self.state.lock();
        let later = state.in_flight.split_off(&(now_us + 1, 0));
        let due = std::mem::replace(&mut state.in_flight, later);
        let cut = &state.cut;
        due.into_values().filter(|packet| !cut.contains(&(packet.from, packet.to))).collect()
    }

    /// Passes a response to the waiting call.
    pub fn deliver_response(&self, call: u64, bytes: Bytes) {
        if let Some(sender) = self.state.lock().pending_calls.remove(&call) {
            // the caller may have given up
            drop(sender.send(bytes));
        }
    }

    /// Returns the number of calls that wait for a response.
    pub fn calls(&self) -> usize {
        self.state.lock().pending_calls.len()
    }

    /// Returns a node's endpoint of the network.
    pub fn of(&self, node: NodeId) -> Arc<Endpoint> {
        Arc::new(Endpoint { node, network: self.clone() })
    }
}

/// The endpoint through which one node calls other nodes.
#[derive(Debug)]
pub struct Endpoint {
    node: NodeId,
    network: Network,
}

/// A guard that removes its call from `pending_calls` on drop.
struct CallGuard {
    number: u64,
    network: Network,
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        self.network.state.lock().pending_calls.remove(&self.number);
    }
}

impl PeerNetwork for Endpoint {
    fn call(
        &self,
        target: NodeId,
        request: RaftRequest,
        time_limit: Duration,
    ) -> BoxFuture<'static, io::Result<RaftResponse>> {
        let (node, network) = (self.node, self.network.clone());
        async move {
            let bytes = codec::encode(ENVELOPE_KIND, &request)?;
            let (reply_tx, reply_rx) = oneshot::channel();
            let number = {
                let mut state = network.state.lock();
                state.calls += 1;
                let number = state.calls;
                state.pending_calls.insert(number, reply_tx);
                number
            };
            let _call = CallGuard { number, network: network.clone() };
            network.send(Packet { from: node, to: target, call: number, payload: Payload::Request(bytes.into()) });
            let timed_out = |_| io::Error::from(io::ErrorKind::TimedOut);
            let bytes = tokio::time::timeout(time_limit, reply_rx).await.map_err(timed_out)?;
            let bytes = bytes.map_err(io::Error::other)?;
            codec::decode(ENVELOPE_KIND, &bytes)
        }
        .boxed()
    }
}

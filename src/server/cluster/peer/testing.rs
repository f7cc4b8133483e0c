//! Test nodes, and a TCP proxy that can stall the traffic between them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::net;
use ampora_base::tasks::Tasks;
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::{RaftRequest, RaftResponse};
use ampora_time::WallTime;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Semaphore, watch};

use super::*;

/// A timeout that expires only if a test hangs, even on a busy machine.
pub(super) const LONG: Duration = Duration::from_secs(25);

/// Waits until the value satisfies the predicate.
pub(super) async fn wait_until<T>(watched: &watch::Sender<T>, predicate: impl FnMut(&T) -> bool) {
    let mut values = watched.subscribe();
    let result = tokio::time::timeout(LONG * 2, values.wait_for(predicate)).await;
    result.unwrap().unwrap();
}

/// A handler that records the calls of other nodes and returns canned responses.
#[derive(Debug)]
pub(super) struct FakeHandler {
    node: NodeId,
    /// The number of forwarded polls received.
    pub(super) polls: watch::Sender<usize>,
    /// The number of bodies requested.
    pub(super) bodies: watch::Sender<usize>,
    /// A poll with the body `wait` blocks until it can take a permit from this semaphore.
    pub(super) gate: Semaphore,
    /// The last caller.
    pub(super) caller: watch::Sender<Option<PeerIdentity>>,
    /// One pair for each join request: the hash of the token's key, and the hash of the joining node's key.
    pub(super) joined: watch::Sender<Vec<(KeyHash, KeyHash)>>,
}

impl FakeHandler {
    fn new(node: NodeId) -> Self {
        Self {
            node,
            polls: watch::Sender::new(0),
            bodies: watch::Sender::new(0),
            gate: Semaphore::new(0),
            caller: watch::Sender::new(None),
            joined: watch::Sender::default(),
        }
    }

    fn record_caller(&self, node: NodeId) {
        self.caller.send_replace(Some(PeerIdentity::Member(node)));
    }
}

/// Returns a Raft request that a real node answers only after a commit.
pub(super) fn read_index() -> RaftRequest {
    serde_json::from_value(json!("ReadIndex")).unwrap()
}

/// Returns a Raft request that is answered immediately.
pub(super) fn vote() -> RaftRequest {
    let vote = json!({"leader_id": {"term": 1, "node_id": 1}, "committed": false});
    let request = json!({"Vote": {"vote": vote, "last_log_id": null, "leader_transfer": false}});
    serde_json::from_value(request).unwrap()
}

/// Returns the response to a `ReadIndex` request.
pub(super) fn response(index: u64) -> RaftResponse {
    serde_json::from_value(json!({"ReadIndex": {"Ok": index}})).unwrap()
}

/// The maximum size of a valid body.
pub(super) const LARGE_BYTES: usize = 8 * 1024 * 1024;

/// The hash of a body that exceeds the frame limit.
pub(super) const OVERSIZE_HASH: BodyHash = BodyHash([9; 32]);

impl PeerHandler for FakeHandler {
    fn raft(&self, from: NodeId, request: RaftRequest) -> BoxFuture<'_, RaftResponse> {
        self.record_caller(from);
        let index = u64::from(request.is_urgent());
        std::future::ready(response(index)).boxed()
    }

    fn hello(&self, from: PeerIdentity, hello: Hello) -> BoxFuture<'_, Hello> {
        self.caller.send_replace(Some(from));
        let node = Some(self.node);
        std::future::ready(Hello { node, ..hello }).boxed()
    }

    fn join(&self, token: KeyHash, key: KeyHash, join: JoinRequest) -> BoxFuture<'_, JoinResponse> {
        self.joined.send_modify(|joined| joined.push((token, key)));
        let node = join.wanted.unwrap_or(NodeId(2));
        let joined = JoinAccepted { node, cluster_id: 7, members: vec![] };
        std::future::ready(JoinResponse::Joined(joined)).boxed()
    }

    fn exchange(&self, from: NodeId, exchange: ForwardedPoll) -> BoxFuture<'_, ForwardedReply> {
        self.record_caller(from);
        async move {
            self.polls.send_modify(|polls| *polls += 1);
            if exchange.body == b"wait"[..] {
                self.gate.acquire().await.unwrap().forget();
            }
            ForwardedReply { status: 200, headers: exchange.headers, body: exchange.body }
        }
        .boxed()
    }

    fn last_seen(&self, from: NodeId, uids: Vec<InstanceUid>) -> BoxFuture<'_, Vec<Option<AgentActivity>>> {
        self.record_caller(from);
        let activities = uids
            .iter()
            .map(|uid| (!uid.is_nil()).then_some(AgentActivity { seen_at: WallTime::from_ms(5), silent_ms: 6 }));
        std::future::ready(activities.collect()).boxed()
    }

    fn body(&self, from: NodeId, hash: BodyHash) -> BoxFuture<'_, Option<Bytes>> {
        self.record_caller(from);
        self.bodies.send_modify(|bodies| *bodies += 1);
        let bytes = match hash {
            BodyHash([0, ..]) => None,
            OVERSIZE_HASH => Some(Bytes::from(vec![1; LARGE_BYTES + 64 * 1024])),
            BodyHash(_) => Some(Bytes::from(vec![1; LARGE_BYTES])),
        };
        std::future::ready(bytes).boxed()
    }
}

/// A node with a listener.
pub(super) struct TestPeer {
    pub(super) id: NodeId,
    pub(super) key: Arc<NodeKey>,
    pub(super) trust: TrustedKeys,
    pub(super) book: AddressBook,
    pub(super) peers: Peers,
    pub(super) handler: Arc<FakeHandler>,
    pub(super) address: SocketAddr,
    pub(super) tasks: Tasks,
    /// The tasks of the listener, which a test can stop separately.
    pub(super) listening: Tasks,
}

impl Drop for TestPeer {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

/// Generates a new node key.
pub(super) fn key() -> NodeKey {
    let dir = tempfile::tempdir().unwrap();
    NodeKey::load_or_generate(dir.path()).unwrap()
}

/// Starts a node without peers.
pub(super) async fn node(id: u64) -> TestPeer {
    let (id, tasks) = (NodeId(id), Tasks::new());
    let (key, trust, book) = (Arc::new(key()), TrustedKeys::new(), AddressBook::new());
    let handler = Arc::new(FakeHandler::new(id));
    let any_port = "127.0.0.1:0".parse().unwrap();
    let listening = tasks.child_group();
    let opened = PeerListener::open(any_port, &key, trust.clone(), handler.clone(), &listening);
    let address = opened.await.unwrap();
    let peers = Peers::new(
        key.clone(),
        book.clone(),
        &tasks,
        tokio::runtime::Handle::current(),
        ampora_base::entropy::Entropy::from_fn(|| u64::MAX / 2),
    );
    TestPeer { id, key, trust, book, peers, handler, address, tasks, listening }
}

impl TestPeer {
    /// Trusts `others` and records their addresses.
    pub(super) fn add_peers(&self, others: &[&TestPeer]) {
        let keys = others.iter().map(|node| (node.key.key_hash(), node.id));
        self.trust.set_members(&keys.collect());
        let endpoints = others.iter().map(|node| (node.id, node.endpoint_at(node.address)));
        self.book.set(endpoints.collect());
    }

    /// Returns an address book entry for this node at `address`.
    pub(super) fn endpoint_at(&self, address: SocketAddr) -> PeerEndpoint {
        PeerEndpoint { address: address.to_string().into(), key: self.key.key_hash() }
    }

    /// Forwards a poll to another node.
    pub(super) async fn poll(&self, to: &TestPeer, body: &'static str) -> std::io::Result<Bytes> {
        let reply = self.peers.exchange(to.id, forwarded_poll(body), LONG).await;
        reply.map(|reply| reply.body)
    }
}

/// Starts two nodes that trust each other and have each other's addresses.
pub(super) async fn connected_pair() -> (TestPeer, TestPeer) {
    let (one, two) = tokio::join!(node(1), node(2));
    one.add_peers(&[&two]);
    two.add_peers(&[&one]);
    (one, two)
}

pub(super) fn forwarded_poll(body: &'static str) -> ForwardedPoll {
    ForwardedPoll {
        client: [192, 0, 2, 1].into(),
        principal: Some("t1".into()),
        headers: vec![("accept-encoding".into(), Bytes::from_static(b"gzip"))],
        body: Bytes::from_static(body.as_bytes()),
    }
}

pub(super) fn join_request() -> JoinRequest {
    JoinRequest {
        public_key: Bytes::new(),
        signature: Bytes::new(),
        peer_address: "192.0.2.1:4322".into(),
        name: "newcomer".into(),
        version: "1".into(),
        level: 2,
        wanted: Some(NodeId(4)),
    }
}

/// How much response traffic the proxy relays from its node to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    /// All traffic.
    Open,
    /// About this many bytes per connection, after which the connection stalls.
    Bytes(usize),
}

/// A TCP proxy in front of a node.
pub(super) struct StallingProxy {
    pub(super) address: SocketAddr,
    pub(super) flow: watch::Sender<Flow>,
    /// The number of response bytes relayed on each connection, oldest connection first.
    pub(super) relayed: Arc<watch::Sender<Vec<usize>>>,
    tasks: Tasks,
}

impl Drop for StallingProxy {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

impl StallingProxy {
    /// Starts a proxy that forwards to `node`.
    pub(super) async fn to(node: &TestPeer) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let tasks = Tasks::new();
        let flow = watch::Sender::new(Flow::Open);
        let relayed = Arc::new(watch::Sender::new(Vec::new()));
        let (to, flow_control, counts, spawner) = (node.address, flow.clone(), relayed.clone(), tasks.clone());
        net::accept(
            listener,
            &tasks,
            |error| panic!("{error}"),
            move |client, _| {
                let connection_index = counts.borrow().len();
                counts.send_modify(|counts| counts.push(0));
                let (flow_control, counts) = (flow_control.subscribe(), counts.clone());
                let stopping = spawner.stopping();
                let relay = async move {
                    let upstream = connect_with_small_buffer(to).await;
                    let ((client_in, mut client_out), (node_in, mut node_out)) =
                        (client.into_split(), upstream.into_split());
                    let relay_requests = async {
                        let mut client_in = client_in;
                        drop(tokio::io::copy(&mut client_in, &mut node_out).await);
                    };
                    tokio::select! {
                        () = relay_requests => {}
                        () = relay_responses(node_in, &mut client_out, flow_control, &counts, connection_index) => {}
                    }
                };
                spawner.spawn(async move {
                    tokio::select! {
                        () = relay => {}
                        () = stopping.cancelled() => {}
                    }
                });
            },
        );
        Self { address, flow, relayed, tasks }
    }
}

/// Copies bytes as far as `flow` allows, and stores their total in `counts[connection_index]`.
async fn relay_responses(
    mut from: OwnedReadHalf,
    to: &mut OwnedWriteHalf,
    mut flow: watch::Receiver<Flow>,
    counts: &watch::Sender<Vec<usize>>,
    connection_index: usize,
) {
    let (mut relayed, mut buffer) = (0, vec![0; 16 * 1024]);
    loop {
        let Ok(len @ 1..) = from.read(&mut buffer).await else {
            return;
        };
        let may_pass = |flow: &Flow| match flow {
            Flow::Open => true,
            Flow::Bytes(limit) => relayed < *limit,
        };
        if flow.wait_for(may_pass).await.is_err() {
            return;
        }
        relayed += len;
        counts.send_modify(|counts| counts[connection_index] = relayed);
        if to.write_all(&buffer[..len]).await.is_err() {
            return;
        }
    }
}

/// Collects address book entries.
pub(super) fn address_map<const N: usize>(entries: [(NodeId, PeerEndpoint); N]) -> BTreeMap<NodeId, PeerEndpoint> {
    entries.into()
}

/// Connects with a receive buffer of a fixed size. Linux would otherwise grow the buffer until it holds whole bodies,
/// and the sender would never stall.
async fn connect_with_small_buffer(to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(128 << 10).unwrap();
    socket.connect(to).await.unwrap()
}

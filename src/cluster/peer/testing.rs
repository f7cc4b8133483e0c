//! Test nodes, and a TCP proxy that can stall the traffic between them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_raft::consensus::{RaftRequest, RaftResponse};
use ampora_raft::ids::{BodyHash, InstanceUid, NodeId};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Semaphore, watch};

use super::*;
use crate::net;
use crate::tasks::Tasks;

/// A timeout that expires only if a test hangs, even on a busy machine.
pub(super) const LONG: Duration = Duration::from_secs(25);

/// Waits until the value satisfies the predicate.
pub(super) async fn until<T>(watched: &watch::Sender<T>, predicate: impl FnMut(&T) -> bool) {
    let mut values = watched.subscribe();
    let seen = tokio::time::timeout(LONG * 2, values.wait_for(predicate)).await;
    seen.expect("no timeout").expect("the sender exists");
}

/// Answers calls of other nodes.
#[derive(Debug)]
pub(super) struct FakeHandler {
    node: NodeId,
    /// The number of forwarded polls received.
    pub(super) began: watch::Sender<usize>,
    /// The number of bodies requested.
    pub(super) bodies: watch::Sender<usize>,
    /// Each poll with the body `wait` consumes one permit.
    pub(super) gate: Semaphore,
    /// The last caller.
    pub(super) caller: watch::Sender<Option<PeerIdentity>>,
    /// The token and node key of each join request.
    pub(super) joined: watch::Sender<Vec<(KeyHash, KeyHash)>>,
}

impl FakeHandler {
    fn new(node: NodeId) -> Self {
        Self {
            node,
            began: watch::Sender::new(0),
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

/// Returns a Raft request that waits for the log.
pub(super) fn read_index() -> RaftRequest {
    serde_json::from_value(json!("ReadIndex")).expect("a request")
}

/// Returns a Raft request that is answered immediately.
pub(super) fn vote() -> RaftRequest {
    let vote = json!({"leader_id": {"term": 1, "node_id": 1}, "committed": false});
    let request = json!({"Vote": {"vote": vote, "last_log_id": null, "leader_transfer": false}});
    serde_json::from_value(request).expect("a request")
}

/// Returns a Raft response.
pub(super) fn response(index: u64) -> RaftResponse {
    serde_json::from_value(json!({"ReadIndex": {"Ok": index}})).expect("a response")
}

/// The size of the largest body.
pub(super) const LARGE_BYTES: usize = 8 * 1024 * 1024;

/// The hash of a body that exceeds the frame limit.
pub(super) const TOO_LARGE: BodyHash = BodyHash([9; 32]);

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
        let joined = JoinAccepted {
            node,
            cluster_id: 7,
            members: vec![],
        };
        std::future::ready(JoinResponse::Joined(joined)).boxed()
    }

    fn exchange(&self, from: NodeId, exchange: ForwardedPoll) -> BoxFuture<'_, ForwardedReply> {
        self.record_caller(from);
        async move {
            self.began.send_modify(|began| *began += 1);
            if exchange.body == b"wait"[..] {
                self.gate.acquire().await.expect("the gate exists").forget();
            }
            ForwardedReply {
                status: 200,
                headers: exchange.headers,
                body: exchange.body,
            }
        }
        .boxed()
    }

    fn last_seen(
        &self,
        from: NodeId,
        uids: Vec<InstanceUid>,
    ) -> BoxFuture<'_, Vec<Option<AgentActivity>>> {
        self.record_caller(from);
        let seen = uids.iter().map(|uid| {
            (!uid.is_nil()).then_some(AgentActivity {
                seen_wall_ms: 5,
                silent_ms: 6,
            })
        });
        std::future::ready(seen.collect()).boxed()
    }

    fn body(&self, from: NodeId, hash: BodyHash) -> BoxFuture<'_, Option<Bytes>> {
        self.record_caller(from);
        self.bodies.send_modify(|bodies| *bodies += 1);
        let bytes = match hash {
            BodyHash([0, ..]) => None,
            TOO_LARGE => Some(Bytes::from(vec![1; LARGE_BYTES + 64 * 1024])),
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
    pub(super) answers: Arc<FakeHandler>,
    pub(super) address: SocketAddr,
    pub(super) tasks: Tasks,
    pub(super) listening: Tasks,
}

impl Drop for TestPeer {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

pub(super) fn key() -> NodeKey {
    let dir = tempfile::tempdir().expect("a directory");
    NodeKey::load_or_generate(dir.path()).expect("a key")
}

/// Starts a node without peers.
pub(super) async fn node(id: u64) -> TestPeer {
    let (id, tasks) = (NodeId(id), Tasks::new());
    let (key, trust, book) = (Arc::new(key()), TrustedKeys::new(), AddressBook::new());
    let answers = Arc::new(FakeHandler::new(id));
    let any = "127.0.0.1:0".parse().expect("an address");
    let listening = tasks.group();
    let opened = PeerListener::open(any, &key, trust.clone(), answers.clone(), &listening);
    let address = opened.await.expect("a port");
    let peers = Peers::new(
        key.clone(),
        book.clone(),
        &tasks,
        crate::entropy::Entropy::from_fn(|| u64::MAX / 2),
    );
    TestPeer {
        id,
        key,
        trust,
        book,
        peers,
        answers,
        address,
        tasks,
        listening,
    }
}

impl TestPeer {
    /// Trusts `others` and records their addresses.
    pub(super) fn add_peers(&self, others: &[&TestPeer]) {
        let keys = others.iter().map(|node| (node.key.key_hash(), node.id));
        self.trust.set_members(&keys.collect());
        let known = others
            .iter()
            .map(|node| (node.id, node.known(node.address)));
        self.book.set(known.collect());
    }

    /// Returns an address book entry for this node at `address`.
    pub(super) fn known(&self, address: SocketAddr) -> PeerEndpoint {
        PeerEndpoint {
            address: address.to_string().into(),
            key: self.key.key_hash(),
        }
    }

    /// Forwards a poll to another node.
    pub(super) async fn poll(&self, to: &TestPeer, body: &'static str) -> std::io::Result<Bytes> {
        let exchanged = self.peers.exchange(to.id, exchange(body), LONG).await;
        exchanged.map(|exchanged| exchanged.body)
    }
}

/// Two nodes that know each other.
pub(super) async fn pair() -> (TestPeer, TestPeer) {
    let (one, two) = tokio::join!(node(1), node(2));
    one.add_peers(&[&two]);
    two.add_peers(&[&one]);
    (one, two)
}

pub(super) fn exchange(body: &'static str) -> ForwardedPoll {
    ForwardedPoll {
        client: [192, 0, 2, 1].into(),
        token: Some("t1".into()),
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

/// The traffic that the proxy passes back from its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    /// All traffic.
    Open,
    /// About this many bytes per connection.
    Bytes(usize),
}

/// A TCP proxy in front of a node.
pub(super) struct StallingProxy {
    pub(super) address: SocketAddr,
    pub(super) flow: watch::Sender<Flow>,
    /// The bytes passed back on each connection, oldest connection first.
    pub(super) carried: Arc<watch::Sender<Vec<usize>>>,
    tasks: Tasks,
}

impl Drop for StallingProxy {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

impl StallingProxy {
    pub(super) async fn to(node: &TestPeer) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let tasks = Tasks::new();
        let flow = watch::Sender::new(Flow::Open);
        let carried = Arc::new(watch::Sender::new(Vec::new()));
        let (to, flows, counts, spawner) =
            (node.address, flow.clone(), carried.clone(), tasks.clone());
        net::accept(
            listener,
            &tasks,
            |error| panic!("{error}"),
            move |client, _| {
                let number = counts.borrow().len();
                counts.send_modify(|counts| counts.push(0));
                let (flows, counts) = (flows.subscribe(), counts.clone());
                let stopping = spawner.stopping();
                let carry = async move {
                    let upstream = connect_with_small_buffer(to).await;
                    let ((client_in, mut client_out), (node_in, mut node_out)) =
                        (client.into_split(), upstream.into_split());
                    let relay_requests = async {
                        let mut client_in = client_in;
                        drop(tokio::io::copy(&mut client_in, &mut node_out).await);
                    };
                    tokio::select! {
                        () = relay_requests => {}
                        () = relay_responses(node_in, &mut client_out, flows, &counts, number) => {}
                    }
                };
                spawner.spawn(async move {
                    tokio::select! {
                        () = carry => {}
                        () = stopping.cancelled() => {}
                    }
                });
            },
        );
        Self {
            address,
            flow,
            carried,
            tasks,
        }
    }
}

async fn relay_responses(
    mut from: OwnedReadHalf,
    to: &mut OwnedWriteHalf,
    mut flow: watch::Receiver<Flow>,
    counts: &watch::Sender<Vec<usize>>,
    number: usize,
) {
    let (mut carried, mut buffer) = (0, vec![0; 16 * 1024]);
    loop {
        let Ok(bytes @ 1..) = from.read(&mut buffer).await else {
            return;
        };
        let may_pass = |flow: &Flow| match flow {
            Flow::Open => true,
            Flow::Bytes(bytes) => carried < *bytes,
        };
        if flow.wait_for(may_pass).await.is_err() {
            return;
        }
        carried += bytes;
        counts.send_modify(|counts| counts[number] = carried);
        if to.write_all(&buffer[..bytes]).await.is_err() {
            return;
        }
    }
}

/// Collects address book entries.
pub(super) fn known<const N: usize>(
    all: [(NodeId, PeerEndpoint); N],
) -> BTreeMap<NodeId, PeerEndpoint> {
    all.into()
}

/// Fixes the size of the receive buffer, which Linux would otherwise grow until it absorbs whole bodies.
async fn connect_with_small_buffer(to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_recv_buffer_size(128 << 10).expect("a buffer");
    socket.connect(to).await.expect("the node listens")
}

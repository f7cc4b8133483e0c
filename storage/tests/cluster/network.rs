//! An in-memory network that can be interrupted, and the nodes on it.
//!
//! Every message is encoded and decoded as between real hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ampora_fleet::effect::Effect;
use ampora_fleet::proposal::{Origin, Proposal};
use ampora_ids::NodeId;
use ampora_raft::{
    BootstrapMode, Committed, Consensus, ConsensusConfig, EffectSink, LogLimits, PeerNetwork, ProposeError,
    RaftRequest, RaftResponse, Timings,
};
use ampora_storage::codec::{EnvelopeKind, decode_message, encode_message};
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use ampora_time::{BootTime, Clock, WallTime};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

/// Time limit for a condition, generous enough for a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Duration of the liveness lease in these tests. It is longer than any pause of a busy machine.
const LIVENESS_TTL: Duration = Duration::from_secs(10);

/// Delay of a slow connection. Heartbeats still arrive in time.
const SLOW_DELAY: Duration = Duration::from_millis(30);

/// Small limits, so that a stopped node soon needs a snapshot.
const LOG_LIMITS: LogLimits = LogLimits { bytes: u64::MAX, entries: 64 };

/// Waits until a condition is true.
pub(crate) async fn eventually(description: &str, mut condition: impl FnMut() -> bool) {
    let polling = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(DEADLINE, polling).await.is_ok(), "timed out waiting until {description}");
}

/// The nodes of a test, and the faults of their connections.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    nodes: Mutex<BTreeMap<NodeId, Consensus>>,
    isolated: Mutex<BTreeSet<NodeId>>,
    /// The nodes that can call others, but cannot be called.
    firewalled: Mutex<BTreeSet<NodeId>>,
    slow: Mutex<BTreeSet<NodeId>>,
    started_at: TestClock,
}

#[derive(Debug)]
struct TestClock(tokio::time::Instant);

impl Default for TestClock {
    fn default() -> Self {
        #[expect(clippy::disallowed_methods, reason = "the clock of this test")]
        Self(tokio::time::Instant::now())
    }
}

/// The network from the point of view of one node.
#[derive(Debug)]
struct NodeNetwork {
    cluster: Arc<Cluster>,
    node: NodeId,
}

fn round_trip<T: Serialize + DeserializeOwned>(message: &T) -> io::Result<T> {
    decode_message(EnvelopeKind::PeerCall, &encode_message(EnvelopeKind::PeerCall, message)?)
}

impl PeerNetwork for NodeNetwork {
    fn call(
        &self,
        target: NodeId,
        request: RaftRequest,
        _timeout: Duration,
    ) -> BoxFuture<'static, io::Result<RaftResponse>> {
        let (cluster, from) = (self.cluster.clone(), self.node);
        Box::pin(async move {
            let receiver = cluster.connect(from, target)?;
            if cluster.slow.lock().contains(&target) {
                let bytes = encode_message(EnvelopeKind::PeerCall, &request)?.len();
                tokio::time::sleep(SLOW_DELAY + Duration::from_micros(bytes as u64)).await;
            }
            let request = round_trip(&request)?;
            let response = receiver.handle(from, request).await;
            // the connection may be cut before the response arrives
            cluster.connect(from, target).map_err(|_| io::Error::from(io::ErrorKind::ConnectionReset))?;
            round_trip(&response)
        })
    }
}

impl Cluster {
    pub(crate) fn new() -> Arc<Self> {
        Arc::default()
    }

    fn connect(&self, from: NodeId, target: NodeId) -> io::Result<Consensus> {
        let isolated = self.isolated.lock();
        if isolated.contains(&from) || isolated.contains(&target) || self.firewalled.lock().contains(&target) {
            return Err(io::ErrorKind::NotConnected.into());
        }
        self.nodes.lock().get(&target).cloned().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Cuts all connections of a node.
    pub(crate) fn isolate(&self, node: NodeId) {
        self.isolated.lock().insert(node);
    }

    /// Refuses all calls to a node from now on. Its own calls still work.
    pub(crate) fn block_inbound(&self, node: NodeId) {
        self.firewalled.lock().insert(node);
    }

    /// Delays messages to a node from now on, and limits them to 1 MB/s.
    pub(crate) fn slow_down(&self, node: NodeId) {
        self.slow.lock().insert(node);
    }

    /// Restores the connections of an isolated node.
    pub(crate) fn reconnect(&self, node: NodeId) {
        self.isolated.lock().remove(&node);
    }

    pub(crate) async fn start(self: &Arc<Self>, id: NodeId, mode: BootstrapMode) -> Member {
        self.start_on(Arc::new(CrashKv::default()), id, mode).await
    }

    /// Starts a node whose disk may already have a log.
    pub(crate) async fn start_on(self: &Arc<Self>, kv: Arc<dyn Kv>, id: NodeId, mode: BootstrapMode) -> Member {
        let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
        let rows = Rows::start(kv.clone(), flusher.clone(), None, Arc::new(|_| {})).unwrap();
        let hooks = Arc::new(NodeHooks {
            started_at: self.started_at.0,
            snapshots_installed: AtomicU64::new(0),
            ahead_ms: AtomicU64::new(0),
        });
        let mut config = ConsensusConfig::alone(id, "a:3".to_owned(), id.0, LOG_LIMITS);
        config.bootstrap_mode = mode;
        config.liveness_ttl = LIVENESS_TTL;
        config.network = Arc::new(NodeNetwork { cluster: self.clone(), node: id });
        let log = Log::new(kv, flusher).with_thread(Duration::MAX, || {}).unwrap();
        let started = Consensus::start(config, log, rows, hooks.clone(), hooks.clone(), hooks.clone());
        let consensus = started.await.unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(consensus.clone().drive_time());
        tasks.spawn(consensus.clone().drive_leases());
        tasks.spawn(consensus.clone().drive_progress());
        self.nodes.lock().insert(id, consensus.clone());
        Member { id, consensus, hooks, _tasks: tasks }
    }
}

/// A node's simulated clocks, and an effect sink that counts installed snapshots.
#[derive(Debug)]
struct NodeHooks {
    started_at: tokio::time::Instant,
    snapshots_installed: AtomicU64,
    /// How far its wall clock is ahead.
    ahead_ms: AtomicU64,
}

impl EffectSink for NodeHooks {
    fn publish(&self, _index: u64, _effects: Vec<Effect>) {}

    fn fleet_replaced(&self, _index: u64) {
        self.snapshots_installed.fetch_add(1, Ordering::Relaxed);
    }
}

impl Timings for NodeHooks {
    fn record_proposal(&self, _took: Duration) {}
}

impl Clock for NodeHooks {
    fn boot_time(&self) -> BootTime {
        BootTime::from_ms(1) + u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn wall_time(&self) -> WallTime {
        WallTime::from_ms(1_700_000_000_000) + self.ahead_ms.load(Ordering::Relaxed)
    }
}

/// A node of the cluster.
pub(crate) struct Member {
    pub(crate) id: NodeId,
    consensus: Consensus,
    hooks: Arc<NodeHooks>,
    _tasks: JoinSet<()>,
}

impl Member {
    pub(crate) fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    /// Sets the wall clock ahead.
    pub(crate) fn set_clock_ahead(&self, ahead_ms: u64) {
        self.hooks.ahead_ms.store(ahead_ms, Ordering::Relaxed);
    }

    /// Returns how often a snapshot has replaced the fleet.
    pub(crate) fn snapshots_installed(&self) -> u64 {
        self.hooks.snapshots_installed.load(Ordering::Relaxed)
    }

    pub(crate) async fn submit(&self, proposal: Proposal) -> Result<Committed, ProposeError> {
        let origin = Origin { actor: "ann".into(), request_id: "r".into(), idempotency: None, team: None, trace: None };
        self.consensus.submit(origin, proposal).await
    }
}

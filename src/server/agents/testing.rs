//! Test support: several agent servers that share one log, in-memory agents, and an adjustable
//! clock. The feature `testing` offers it to the tests of other crates.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod agent;
#[cfg(test)]
pub(crate) mod link;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::entropy::Entropy;
use ampora_base::tasks::Tasks;
use ampora_cluster::origin;
use ampora_fleet::effect::Effect;
use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{Initialize, Proposal, RegisterNode, Tick};
use ampora_fleet::records::SessionRecord;
use ampora_fleet::time::STEP_MAX_MS;
use ampora_history::queue::HistoryQueue;
use ampora_ids::{Epoch, InstanceUid, NodeId};
use ampora_raft::type_config::Runtime;
use ampora_raft::{Consensus, ConsensusConfig, EffectSink, LogLimits, ProposeError, Timings};
use ampora_storage::bodies::Bodies;
use ampora_storage::flush::{Flusher, untimed};
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use ampora_time::{BootTime, Clock, WallTime};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

pub use self::agent::TestAgent;
use super::server::{AgentServer, ServerParts};
use crate::node::changes::Changes;
use crate::node::liveness::LocalLiveness;
use crate::node::settings::AgentSettings;
use crate::offers::delivery;
use crate::ownership::renewal::LeaseRenewer;
use crate::ownership::{reconcile, renewal};
use crate::reports::batches;
use crate::reports::bodies::ReportedBodies;
use crate::server::Proposer;
use crate::sessions::full_states::FullStateLimiter;

/// The TTL of liveness leases in tests.
pub const TTL: Duration = Duration::from_secs(10);

/// The time after which a test is considered to hang.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Publishes effects to every node.
struct FanOut(Vec<Arc<Changes>>);

impl EffectSink for FanOut {
    fn publish(&self, index: u64, effects: Vec<Effect>) {
        for changes in &self.0 {
            changes.publish(index, effects.clone());
        }
    }
}

struct NoopTimings;

impl Timings for NoopTimings {
    fn record_proposal(&self, _took: Duration) {}
}

/// The system clock, with an adjustable offset on boot time.
#[derive(Default)]
struct OffsetClock {
    offset_ms: AtomicU64,
    /// The system's boot time at which the clock was frozen.
    frozen_at: Mutex<Option<BootTime>>,
}

impl Clock for OffsetClock {
    fn boot_time(&self) -> BootTime {
        // Read the system clock under the lock, so that freezing cannot move time backwards.
        let frozen_at = self.frozen_at.lock();
        let system_time = frozen_at.unwrap_or_else(|| SystemClock.boot_time());
        system_time + self.offset_ms.load(Ordering::Relaxed)
    }

    fn wall_time(&self) -> WallTime {
        SystemClock.wall_time()
    }
}

/// Renews the lease of one node by proposing ticks, as the leader would.
struct TickRenewals {
    consensus: Consensus,
    node: NodeId,
}

impl LeaseRenewer for TickRenewals {
    fn renew(&self, epoch: Epoch) -> BoxFuture<'_, Result<bool, ProposeError>> {
        Box::pin(async move {
            let fenced = tick(&self.consensus, vec![(self.node, epoch)]).await;
            Ok(!fenced.contains(&self.node))
        })
    }
}

fn spawn_renewals(server: &Arc<AgentServer>) -> Tasks {
    let tasks = Tasks::new();
    tasks.spawn(renewal::drive(server.owner.clone(), tokio::runtime::Handle::current(), tasks.stopping()));
    tasks
}

/// Commits the renewals as the leader would. Returns the nodes whose epoch has ended.
async fn tick(consensus: &Consensus, renewals: Vec<(NodeId, Epoch)>) -> Vec<NodeId> {
    let proposal = Proposal::Tick(Tick { ttl_ms: u64::try_from(TTL.as_millis()).unwrap(), renewals });
    let origin = origin::of_node(NodeId(1));
    let ticked = consensus.submit(origin, proposal).await;
    let outcome = ticked.unwrap().outcome;
    let Outcome::Ticked { fenced } = outcome else {
        panic!("{outcome:?}");
    };
    fenced
}

/// Agent servers that share one log, numbered from 1.
pub struct TestNodes {
    /// The log that all nodes share.
    pub consensus: Consensus,
    servers: Vec<Arc<AgentServer>>,
    clock: Arc<OffsetClock>,
    /// The lease renewal task of each node.
    renewal_tasks: Mutex<Vec<Tasks>>,
    _dir: tempfile::TempDir,
}

/// Runs a test on the runtime that the log needs.
pub fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(Runtime::scope(7, test))
}

impl TestNodes {
    /// Starts `count` nodes, and waits until each may act.
    pub async fn start(count: u64) -> Self {
        let clock = Arc::new(OffsetClock::default());
        let kv: Arc<dyn Kv> = Arc::new(CrashKv::default());
        let flusher = Flusher::start(kv.clone(), untimed()).unwrap();
        let rows = Rows::start(kv.clone(), flusher.clone(), None, Arc::new(|_| {})).unwrap();
        let changes: Vec<_> = (1..=count).map(|id| Changes::new(NodeId(id))).collect();
        let consensus = Consensus::start(
            ConsensusConfig::alone(NodeId(1), "a:1".to_owned(), 7, LogLimits::NONE),
            Log::new(kv, flusher),
            rows,
            clock.clone(),
            Arc::new(FanOut(changes.clone())),
            Arc::new(NoopTimings),
        );
        let consensus = consensus.await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let mut nodes = Self { consensus, servers: Vec::new(), clock, renewal_tasks: Mutex::default(), _dir: dir };
        nodes.propose(Proposal::Initialize(Initialize { lineage: 1, ..Initialize::default() })).await;
        for changes in changes {
            nodes.add_node(changes).await;
        }
        for server in &nodes.servers {
            // The first node starts alone. It gives up that lease when it notices the second node.
            until(|| (count == 1 || !server.node.liveness.is_alone()) && server.node.may_act()).await;
        }
        nodes
    }

    async fn add_node(&mut self, changes: Arc<Changes>) {
        let node = NodeId(self.servers.len() as u64 + 1);
        let registered = self.propose(Proposal::RegisterNode(RegisterNode {
            node,
            name: format!("node-{node}").into(),
            version: "1".into(),
            opamp_address: "a:1".into(),
            admin_address: "a:2".into(),
        }));
        let Outcome::Registered { epoch } = registered.await else {
            panic!("the node should be registered");
        };
        let renewals = Arc::new(TickRenewals { consensus: self.consensus.clone(), node });
        let server = self.build_server(node, epoch, changes, renewals);
        let tasks = &server.node.tasks;
        tasks.spawn(batches::drive(server.reports.clone(), tasks.stopping()));
        tasks.spawn(reconcile::drive(server.owner.clone(), tasks.stopping()));
        tasks.spawn(delivery::drive_deliveries(server.offers.clone(), tasks.stopping()));
        tasks.spawn(delivery::drive_marks(server.offers.clone(), tasks.stopping()));
        self.renewal_tasks.lock().push(spawn_renewals(&server));
        self.servers.push(server);
    }

    fn build_server(
        &self,
        node: NodeId,
        epoch: Epoch,
        changes: Arc<Changes>,
        renewals: Arc<dyn LeaseRenewer>,
    ) -> Arc<AgentServer> {
        let files = Bodies::open(&self._dir.path().join(node.to_string())).unwrap();
        AgentServer::new(ServerParts {
            vault: Arc::default(),
            consensus: self.consensus.clone(),
            entropy: Entropy::system(),
            proposer: Proposer { node, agents_max: 1_000 },
            liveness: LocalLiveness::new(epoch, TTL),
            renewals,
            settings: AgentSettings {
                message_bytes_max: 1 << 20,
                heartbeat_window_ms: 90_000,
                needs_token: false,
                agents_per_token_max: None,
                ..AgentSettings::default()
            },
            changes,
            bodies: ReportedBodies::start(files).unwrap(),
            full_states: FullStateLimiter::new(200, 8 << 20),
            history: HistoryQueue::new(),
        })
    }

    /// Commits a proposal of node 1.
    pub async fn propose(&self, proposal: Proposal) -> Outcome {
        let origin = origin::of_node(NodeId(1));
        let committed = self.consensus.submit(origin, proposal).await;
        committed.unwrap().outcome
    }

    /// Returns a node by its number, starting at 1.
    pub fn node(&self, number: usize) -> &Arc<AgentServer> {
        &self.servers[number - 1]
    }

    /// Advances the clock of all nodes.
    pub fn advance(&self, ms: u64) {
        self.clock.offset_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// Stops boot time, so that only [`Self::advance`] moves it, however long a thread stalls.
    pub fn freeze_clock(&self) {
        let mut frozen_at = self.clock.frozen_at.lock();
        *frozen_at = Some(SystemClock.boot_time());
    }

    /// Advances the clock in steps and renews all leases after each, so that fleet time advances too.
    pub async fn advance_with_ticks(&self, ms: u64) {
        for _ in 0..ms / STEP_MAX_MS {
            self.advance(STEP_MAX_MS);
            let servers = self.servers.iter();
            let renewals = servers.map(|server| (server.node.id, server.node.liveness.epoch()));
            tick(&self.consensus, renewals.collect()).await;
        }
    }

    /// Stops the node's lease renewals, as a partition would.
    pub async fn stop_renewals(&self, number: usize) {
        let tasks = self.renewal_tasks.lock()[number - 1].clone();
        tasks.stop();
        assert!(tasks.finished(TIMEOUT).await);
    }

    /// Resumes the node's lease renewals.
    pub fn resume_renewals(&self, number: usize) {
        self.renewal_tasks.lock()[number - 1] = spawn_renewals(self.node(number));
    }

    /// Advances time, renewing only the leases of the other nodes, until node `number` is declared dead.
    pub async fn expire_lease(&self, number: usize) {
        self.stop_renewals(number).await;
        let id = NodeId(number as u64);
        let is_live = || {
            let view = self.consensus.view();
            view.fleet.node(id).is_some_and(|node| node.live)
        };
        for _ in 0..20 {
            if !is_live() {
                return;
            }
            self.advance(1_000);
            let others = self.servers.iter().filter(|server| server.node.id != id);
            let renewals = others.map(|server| (server.node.id, server.node.liveness.epoch()));
            tick(&self.consensus, renewals.collect()).await;
        }
        panic!("node {number} was not declared dead");
    }

    /// Returns the session of an agent, or `None` if it has no valid one.
    pub fn session(&self, uid: InstanceUid) -> Option<SessionRecord> {
        let view = self.consensus.view();
        let record = view.fleet.agent_record(uid)?;
        view.fleet.valid_session(record)
    }

    /// Returns the number of the node that owns the session of an agent.
    pub fn owner(&self, uid: InstanceUid) -> Option<u64> {
        self.session(uid).map(|session| session.node.0)
    }
}

impl Drop for TestNodes {
    fn drop(&mut self) {
        for server in &self.servers {
            server.node.tasks.stop();
        }
        for tasks in &*self.renewal_tasks.lock() {
            tasks.stop();
        }
    }
}

/// Waits until the condition holds.
pub async fn until(mut condition: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(TIMEOUT, async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    waited.await.unwrap();
}

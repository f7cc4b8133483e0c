//! Starts the simulated process of a node. The process runs until its machine crashes.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ampora_agents::node::changes::Changes;
use ampora_agents::node::liveness::LocalLiveness;
use ampora_agents::node::settings::AgentSettings;
use ampora_agents::offers::delivery;
use ampora_agents::ownership::{reconcile, renewal, shedding, timers};
use ampora_agents::reports::batches;
use ampora_agents::reports::bodies::ReportedBodies;
use ampora_agents::server::{AgentServer, Proposer, ServerParts};
use ampora_agents::sessions::full_states::FullStateLimiter;
use ampora_agents::sessions::silence;
use ampora_base::entropy::Entropy;
use ampora_base::tasks::Tasks;
use ampora_cluster::origin;
use ampora_duties::{deliveries, leases, rollout};
use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{Initialize, Proposal, RegisterNode};
use ampora_ids::{Epoch, NodeId};
use ampora_raft::{BootstrapMode, Consensus, ConsensusConfig, LogLimits, Timings};
use ampora_storage::bodies::Bodies;
use ampora_storage::flush::Flusher;
use ampora_storage::kv::{CrashKv, Kv};
use ampora_storage::log::Log;
use ampora_storage::rows::Rows;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::observed_rows::ObservedRows;
use super::{disk, membership, peers, singleton, sockets};
use crate::clocks::Clocks;
use crate::handle::{INBOX_MAX, NewConnection, NodeHandle, OperatorRequest, QUEUE_CAPACITY};
use crate::invariants::Oracle;
use crate::network::Network;
use crate::rng::Rng;
use crate::trace::Trace;

/// The lifetime of liveness leases.
///
/// It is short, so that a run of one minute contains many renewals. It is not a multiple of the interval at which the
/// leader checks for expired leases. Otherwise, every lease would expire a whole interval late.
const LIVENESS_TTL: Duration = Duration::from_millis(4_900);

/// How long a named lease stays unassigned after its holder has failed.
const LOCK_DELAY: Duration = Duration::from_secs(1);

/// Log limits that are reached within seconds, so that every run purges the log and sends snapshots to lagging nodes.
const LOG_LIMITS: LogLimits = LogLimits { bytes: 4 * 1024 * 1024, entries: 100 };

/// The environment of the process.
#[derive(Debug)]
pub struct Environment {
    /// Access to the process from outside.
    pub handle: NodeHandle,
    /// All nodes of the cluster.
    pub members: Vec<NodeId>,
    /// The machine's clocks.
    pub clocks: Arc<Clocks>,
    /// The machine's disk.
    pub disk: CrashKv,
    /// Whether the disk is stalling, which slows down flushes.
    pub is_stalling: Arc<AtomicBool>,
    /// The network between the nodes.
    pub network: Network,
    /// The trace.
    pub trace: Trace,
    /// Checks the invariants.
    pub oracle: Oracle,
    /// The random number generator of this process.
    pub rng: Rng,
    /// Whether a node with an empty disk creates the cluster or joins it.
    pub begin: BootstrapMode,
    /// The directory for reported configuration bodies.
    pub bodies: PathBuf,
}

struct IgnoreTimings;

impl Timings for IgnoreTimings {
    fn record_proposal(&self, _took: Duration) {}
}

/// Runs the node until the task is dropped.
pub async fn run_node(environment: Environment) {
    let name = environment.handle.name();
    let trace = environment.trace.clone();
    if let Err(error) = Box::pin(run(environment)).await {
        trace.violation("starts", format_args!("{name} does not start: {error:#}"));
    }
}

async fn run(mut environment: Environment) -> anyhow::Result<()> {
    let node = environment.handle.node;
    let tasks = Tasks::new();
    let changes = Changes::new(node);
    membership::prepare_disk(&mut environment).await?;
    let consensus = start_consensus(&mut environment, &changes, &tasks).await?;
    membership::spawn(&environment, &consensus, &tasks);
    let epoch = register(&consensus, node).await;
    consensus.compare_clocks().await;
    if environment.begin == BootstrapMode::Rebuild {
        while consensus.read_barrier().await.is_err() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        consensus.allow_elections();
    }
    environment.trace.note(&environment.handle.name(), format_args!("is epoch {epoch}"));
    let server = create_server(&environment, &consensus, changes, epoch)?;
    spawn_background_tasks(&server, &environment, &tasks);
    let (connections, mut accepted) = mpsc::channel::<NewConnection>(QUEUE_CAPACITY);
    environment.handle.with(|process| {
        process.server = Some(server.clone());
        process.connections = Some(connections);
    });
    let mut sockets = 0;
    while let Some(incoming) = accepted.recv().await {
        sockets += 1;
        tasks.spawn(sockets::serve(server.clone(), environment.oracle.clone(), sockets, incoming));
    }
    Ok(())
}

/// Starts consensus on its store, with all tasks that it needs.
async fn start_consensus(
    environment: &mut Environment,
    changes: &Arc<Changes>,
    tasks: &Tasks,
) -> anyhow::Result<Consensus> {
    let node = environment.handle.node;
    let (inbox, packets) = mpsc::channel(INBOX_MAX);
    environment.handle.with(|process| process.inbox = Some(inbox));
    let (log, rows) = open_store(environment, tasks)?;
    let config = ConsensusConfig {
        node,
        address: environment.handle.name(),
        seed: environment.rng.number(),
        log: LOG_LIMITS,
        bootstrap_mode: environment.begin,
        liveness_ttl: LIVENESS_TTL,
        network: environment.network.of(node),
    };
    let clock = environment.clocks.clone();
    let sink = changes.clone();
    let consensus = Consensus::start(config, log, rows, clock, sink, Arc::new(IgnoreTimings)).await?;
    environment.trace.note(&environment.handle.name(), format_args!("starts at {}", consensus.view().applied_index));
    tasks.spawn(consensus.clone().drive_time());
    tasks.spawn(consensus.clone().drive_clock());
    tasks.spawn(consensus.clone().drive_leases());
    tasks.spawn(consensus.clone().drive_step_down());
    let network = environment.network.clone();
    tasks.spawn(peers::drive(packets, consensus.clone(), network, tasks.clone()));
    let (requests, incoming_requests) = mpsc::channel(QUEUE_CAPACITY);
    tasks.spawn(serve_operators(incoming_requests, consensus.clone(), tasks.clone()));
    environment.handle.with(|process| {
        process.consensus = Some(consensus.clone());
        process.requests = Some(requests);
    });
    let failed = consensus.clone();
    let (trace, name) = (environment.trace.clone(), environment.handle.name());
    tasks.spawn(async move {
        if let Some(reason) = failed.failed().await {
            trace.violation("log", format_args!("{name}: the log failed: {reason}"));
        }
    });
    Ok(consensus)
}

/// Opens the store on the simulated disk.
fn open_store(environment: &mut Environment, tasks: &Tasks) -> anyhow::Result<(Log, Arc<ObservedRows>)> {
    let kv: Arc<dyn Kv> = Arc::new(environment.disk.clone());
    let (flusher, flushes) = Flusher::manual(kv.clone());
    let (trace, name) = (environment.trace.clone(), environment.handle.name());
    let on_fatal_error = move |error: &std::io::Error| {
        trace.violation("disk", format_args!("{name}: {error}"));
    };
    let rows = Rows::manual(kv.clone(), flusher.clone(), None, Arc::new(on_fatal_error))?;
    let rng = Rng::new(environment.rng.number(), 1);
    tasks.spawn(disk::flush(flushes, rng, environment.is_stalling.clone()));
    tasks.spawn(disk::write_rows(rows.clone()));
    environment.handle.with(|process| process.rows = Some(rows.clone()));
    let observed_rows = ObservedRows { node: environment.handle.node, rows, oracle: environment.oracle.clone() };
    Ok((Log::new(kv, flusher), Arc::new(observed_rows)))
}

/// Starts the background tasks and singleton tasks that `ampora::node` starts in production.
fn spawn_background_tasks(server: &Arc<AgentServer>, environment: &Environment, tasks: &Tasks) {
    let stop = tasks.stopping();
    tasks.spawn(reconcile::drive(server.owner.clone(), stop.clone()));
    tasks.spawn(timers::drive(server.owner.clone(), stop.clone()));
    tasks.spawn(shedding::drive(server.sessions.clone(), stop.clone()));
    tasks.spawn(silence::drive(server.sessions.clone(), stop.clone()));
    tasks.spawn(delivery::drive_deliveries(server.offers.clone(), stop.clone()));
    tasks.spawn(delivery::drive_marks(server.offers.clone(), stop.clone()));
    tasks.spawn(batches::drive(server.reports.clone(), server.node.tasks.stopping()));
    tasks.spawn(renewal::drive(server.owner.clone(), tokio::runtime::Handle::current(), server.node.tasks.stopping()));
    server.node.changes.check_all();
    let (node, flow) = (&server.node, server.flow.clone());
    let roll_out = move |lease| rollout::perform(lease, flow.clone());
    tasks.spawn(leases::hold(node.clone(), leases::ROLLOUT, LOCK_DELAY, stop.clone(), roll_out));
    tasks.spawn(leases::hold(node.clone(), leases::DELIVERIES, LOCK_DELAY, stop.clone(), deliveries::perform));
    let (handle, oracle) = (environment.handle.clone(), environment.oracle.clone());
    tasks.spawn(leases::hold(node.clone(), singleton::NAME, LOCK_DELAY, stop, move |lease| {
        singleton::perform(lease, handle.clone(), oracle.clone())
    }));
}

fn create_server(
    environment: &Environment,
    consensus: &Consensus,
    changes: Arc<Changes>,
    epoch: Epoch,
) -> anyhow::Result<Arc<AgentServer>> {
    let node = environment.handle.node;
    let files = Bodies::open(&environment.bodies.join(environment.handle.name()))?;
    Ok(AgentServer::new(ServerParts {
        vault: Arc::default(),
        consensus: consensus.clone(),
        entropy: entropy(Rng::new(environment.rng.clone().number(), 2)),
        proposer: Proposer { node, agents_max: 1_000 },
        liveness: LocalLiveness::new(epoch, LIVENESS_TTL),
        renewals: Arc::new(consensus.clone()),
        settings: AgentSettings {
            message_bytes_max: 1024 * 1024,
            heartbeat_window_ms: 30_000,
            needs_token: false,
            agents_per_token_max: None,
            ..AgentSettings::default()
        },
        changes,
        bodies: ReportedBodies::start(files)?,
        full_states: FullStateLimiter::new(200, 8 * 1024 * 1024),
        history: Default::default(),
    }))
}

fn entropy(rng: Rng) -> Entropy {
    let rng = Mutex::new(rng);
    Entropy::from_fn(move || rng.lock().number())
}

/// Registers the node, retrying until it is assigned a new epoch (the number of this registration). The first node also
/// initializes the fleet.
async fn register(consensus: &Consensus, node: NodeId) -> Epoch {
    loop {
        if node == NodeId(1) && consensus.view().fleet.meta().lineage == 0 {
            let initialize = Proposal::Initialize(Initialize { lineage: 1, ..Initialize::default() });
            drop(consensus.submit(origin::of_node(node), initialize).await);
        }
        let proposal = Proposal::RegisterNode(RegisterNode {
            node,
            name: format!("n{node}").into(),
            version: env!("CARGO_PKG_VERSION").into(),
            opamp_address: "".into(),
            admin_address: "".into(),
        });
        let registered = consensus.submit(origin::of_node(node), proposal).await;
        if let Ok(committed) = registered
            && let Outcome::Registered { epoch } = committed.outcome
        {
            return epoch;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Handles requests of operators, each in a task of its own. Runs until the process ends.
async fn serve_operators(mut incoming_requests: mpsc::Receiver<OperatorRequest>, consensus: Consensus, tasks: Tasks) {
    while let Some(request) = incoming_requests.recv().await {
        let consensus = consensus.clone();
        tasks.spawn(async move {
            match request {
                OperatorRequest::Propose { origin, proposal, reply_tx } => {
                    drop(reply_tx.send(consensus.submit(origin, *proposal).await))
                }
                OperatorRequest::Read { reply_tx } => {
                    let read = consensus.read_barrier().await;
                    drop(reply_tx.send(read.map(|_| consensus.view())));
                }
                OperatorRequest::Step { step, reply_tx } => {
                    drop(reply_tx.send(consensus.change_membership(step).await))
                }
            }
        });
    }
}

//! The startup sequence. Requests are served only after the replicated state (the fleet) is loaded, and `node.json` is
//! written when the node is ready.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use ampora_agents::connections::endpoint::AgentEndpoint;
use ampora_agents::node::changes::Changes;
use ampora_agents::node::liveness::LocalLiveness;
use ampora_agents::node::settings::AgentSettings;
use ampora_agents::reports::bodies::ReportedBodies;
use ampora_agents::server::{AgentServer, Proposer, ServerParts};
use ampora_agents::sessions::full_states::FullStateLimiter;
use ampora_api::{Api, Dashboard};
use ampora_base::config::Config;
use ampora_base::entropy::Entropy;
use ampora_base::net::{ConnectionAcceptor, TlsError};
use ampora_base::observability::metrics::{Metrics, UPKEEP_PERIOD};
use ampora_base::observability::panics;
use ampora_base::tasks::{TaskName, Tasks};
use ampora_cluster::identity::{IdentityError, RunningNode};
use ampora_cluster::{Bootstrap, BootstrapError, KeySharing, MoveError, Peering, PeeringError};
use ampora_fleet::outcome::Rejection;
use ampora_history::queue::HistoryQueue;
use ampora_ids::{Epoch, NodeId};
use ampora_index::Journal;
use ampora_raft::{Consensus, ProposeError, StartError};
use ampora_secrets::{KeyFile, KeyFileError, Vault};
use ampora_storage::bodies::Bodies;
use ampora_storage::store::OpenError;

use super::api_settings::api_settings;
use super::backend::{NodeBackend, NodeParts};
use super::catch_up::{self, LagStatus};
use super::commit_mark::CommitMarker;
use super::drain::ShutdownReason;
use super::history::{self, HistoryParts};
use super::listeners::{BoundListeners, ListenerCertificates, OperatorListeners, certificate_file, listen_for_agents};
use super::peer_service::PeerService;
use super::resume::OpenedDataDir;
use super::runtime::DedicatedRuntime;
use super::startup::{self, RunningLog};
use super::usage::UsageMeter;
use super::{drain, duties, resume};

/// The page that says what to do about damaged files in the data directory.
pub(super) const DAMAGE_RUNBOOK: &str = "docs/runbooks/data-damaged.md";

/// An error that prevents a node from running.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The store is locked, damaged, of an unknown format, or cannot be created.
    #[error("cannot open the data directory")]
    Store(#[from] OpenError),
    /// The directory belongs to another node.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The node could not join or found a cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// Communication with peers could not be set up.
    #[error(transparent)]
    Peering(#[from] PeeringError),
    /// A move to another cluster could not be completed.
    #[error(transparent)]
    Move(#[from] MoveError),
    /// The Raft log and the identity file belong to different clusters.
    #[error(
        "this data directory belongs to cluster {stored:032x}, and its log to {found:032x}: restore one of them, or start with an empty directory"
    )]
    OtherCluster {
        /// The cluster in the identity file.
        stored: u128,
        /// The cluster in the log.
        found: u128,
    },
    /// The node was removed from its cluster.
    #[error(
        "node {0} was removed from its cluster: its data directory can no longer be used; \
         join with an empty one"
    )]
    Removed(NodeId),
    /// The cluster was recovered without this node.
    #[error(transparent)]
    Superseded(#[from] ampora_cluster::Superseded),
    /// The data directory was copied from a node that is still running.
    #[error(
        "node {node} already runs at {address}, and this data directory is a copy of that node's directory: stop that process first, or start this one with an empty directory and let it join as a new node"
    )]
    Copied {
        node: NodeId,
        /// The peer address of the other process.
        address: Arc<str>,
    },
    /// The store ends before the commit mark, and no other member can replace it.
    #[error(
        "the store has lost acknowledged changes: its log ends at entry {last_index}, but entry {committed_index} was committed. \
         If the cluster has other voters, start them, and this node rebuilds itself. If it has a learner, recover that node. \
         Otherwise, restore a backup, or accept the loss with `ampora cluster recover`"
    )]
    LostChanges {
        /// The last entry in the store.
        last_index: u64,
        /// The entry that the commit mark names.
        committed_index: u64,
    },
    /// The store is empty although the node has had a log, and no other member can replace it.
    #[error(
        "the store has lost acknowledged changes: it is empty. If the cluster has other voters, start them, and this node \
         rebuilds itself. If it has a learner, recover that node. Otherwise, restore a backup"
    )]
    LostStore,
    /// This file of the data directory does not fit the store.
    #[error("{0} was lost, or does not fit the rest of the data directory")]
    UnfitFile(&'static str),
    /// The log did not start.
    #[error("cannot start the replicated log")]
    Consensus(#[from] StartError),
    /// The log panicked while it started.
    #[error("the replicated log panicked at start")]
    Panicked { source: tokio::task::JoinError },
    /// A proposal made during startup was not committed.
    #[error("cannot register this node in the fleet")]
    Propose(#[from] ProposeError),
    /// The fleet refused this node.
    #[error("the fleet refused this node: {0}")]
    Refused(Rejection),
    /// The configured TLS files cannot be used.
    #[error("cannot serve TLS")]
    Tls(#[from] TlsError),
    /// The file of the secrets key cannot be used.
    #[error("cannot read the secrets key")]
    SecretsKey(#[from] KeyFileError),
    /// A listener could not be opened.
    #[error("cannot listen on {address}: choose another address with `{key}`")]
    Listen {
        /// The configuration key.
        key: &'static str,
        address: SocketAddr,
        source: io::Error,
    },
    /// A file, directory or thread could not be set up.
    #[error("cannot set up {what}")]
    Setup {
        /// The resource concerned.
        what: &'static str,
        source: io::Error,
    },
    /// The metrics recorder could not be installed.
    #[error("cannot install the metrics recorder")]
    Metrics(#[from] metrics_exporter_prometheus::BuildError),
}

impl RunError {
    /// Returns the error for the operator. If a damaged file can be the cause, it names the runbook for that.
    pub fn with_remedy(self) -> anyhow::Error {
        if !self.may_be_damage() {
            return self.into();
        }
        anyhow::anyhow!("{:#}\nIf the data directory is damaged, see {DAMAGE_RUNBOOK}.", anyhow::Error::from(self))
    }

    fn may_be_damage(&self) -> bool {
        matches!(
            self,
            Self::Store(OpenError::Foreign(_) | OpenError::Newer { .. } | OpenError::Damaged(_))
                | Self::Store(OpenError::UnreadableFormat { .. })
                | Self::Identity(IdentityError::Damaged(_) | IdentityError::InvalidClusterId(_))
                | Self::Peering(PeeringError::Key(_) | PeeringError::Book(_))
                | Self::SecretsKey(KeyFileError::Malformed(_))
                | Self::OtherCluster { .. }
                | Self::LostChanges { .. }
                | Self::LostStore
                | Self::UnfitFile(_)
                | Self::Consensus(_)
        )
    }
}

/// The way in which a node's run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// The node was stopped by a signal.
    Stopped,
    /// The node must restart, as a member of another cluster or with an empty log.
    Restart,
}

/// Runs a node until it is stopped, then drains it.
///
/// # Errors
/// Fails if the node cannot start or was removed from its cluster. A fatal error at run time, such
/// as a disk failure or a panic in a critical task, exits the process instead.
pub async fn run(
    config: Config,
    dashboard: Dashboard,
    on_ready: impl FnOnce(&RunningNode, &Config),
) -> Result<RunOutcome, RunError> {
    panics::install(super::fatal);
    let data_dir = config.node.data_dir.clone();
    let certificates = ListenerCertificates::load(&config)?;
    let vault = Arc::new(Vault::open(KeyFile::of(&config))?);
    let metrics = Metrics::install()?;
    let OpenedDataDir { log_state, identity: stored, store, flushes, history_queue } = resume::open_data_dir(&config)?;
    let (listeners, operator_listeners) = BoundListeners::open(&config)?;
    let runtime = DedicatedRuntime::for_raft()?;
    let peering = Peering::new(&config, Some(runtime.handle()))?;
    if !resume::may_use_log(log_state, stored, &store, &peering).await? {
        return Ok(RunOutcome::Restart);
    }
    let peer_service = PeerService::new(stored.map(|identity| identity.node));
    let bootstrap = ampora_cluster::resolve_identity(&config, stored, &peering, &peer_service).await?;
    let node = bootstrap.identity.node;
    let changes = Changes::new(node);
    let lag = LagStatus::default();
    let settings = startup::consensus_config(&config, bootstrap, &listeners, &peering);
    let journal = Arc::<Journal>::default();
    let effects = super::spans::chain(journal.chain(changes.clone()));
    let log = RunningLog::start(settings, runtime, &store, effects).await?;
    let keys = KeySharing { vault, consensus: log.consensus.clone(), peers: peering.peers.clone() };
    peer_service.set_keys(keys.clone());
    let backend = NodeBackend::new(NodeParts {
        consensus: log.consensus.clone(),
        clock: log.consensus.clock(),
        store: store.clone(),
        flushes,
        metrics: metrics.clone(),
        peering: peering.clone(),
        peer_service: peer_service.clone(),
        config: config.clone(),
        lag: lag.clone(),
        certificates: certificates.clone(),
        keys: keys.clone(),
    });
    let api = Api::new(backend.clone(), api_settings(&config, dashboard), journal);
    let admin = serve_operators(&config, operator_listeners, &certificates, api.clone(), &peering);

    let excluded = ampora_cluster::rendezvous::start(&peering, &log.consensus, bootstrap.identity, &config);
    let registering = async {
        let raft = &log.consensus;
        resume::serve_raft(log_state, raft, &peering, &peer_service, &lag).await?;
        register_node(&config, &listeners, raft, bootstrap, &peering, &lag).await
    };
    let epoch = tokio::select! {
        epoch = registering => epoch?,
        () = excluded.cancelled() => return outcome_of(ShutdownReason::Removed, node, &data_dir),
        () = drain::wait_for_divergence(&log.consensus) => {
            return outcome_of(ShutdownReason::Diverged, node, &data_dir);
        }
    };

    // The first reports of agents may contain secrets, which only a node with the secrets key can redact.
    keys.acquire_missing().await;
    let marker = CommitMarker::open(&data_dir, &log.consensus, store.rows()).map_err(setup_error("commit-mark"))?;
    let (server, history) = build_server(&config, &keys, changes, history_queue, node, epoch)?;
    expose_agents(&config, &server, &history, &peering, &peer_service, &backend);
    let tasks = serve(&config, listeners, admin, &certificates, &server, &history, &log.raft_runtime)?;
    tasks.background.spawn_restarting(TaskName::MetricsUpkeep, move |stop| run_metrics_upkeep(metrics.clone(), stop));
    let running_marker = marker.clone();
    tasks.background.spawn_restarting(TaskName::CommitMark, move |stop| running_marker.clone().drive(stop));
    duties::start_backups(&config, &server, &store, &tasks.singletons);
    duties::start_api_tasks(&config, &server, api, certificates);
    start_cluster_tasks(&config, &server, &peering, lag, keys, &tasks.background);
    let info = tasks.node_info(node, &config);
    // Signals and readiness probes may arrive as soon as `node.json` exists.
    let signals = drain::Signals::listen();
    backend.set_started();
    info.write(&data_dir).map_err(setup_error("node.json"))?;
    on_ready(&info, &config);
    let why = drain::wait_and_drain(&config, &server, &backend, tasks, excluded.cancelled(), signals).await;
    log.stop().await;
    history::save_pending_gaps(&config, &history.queue);
    marker.write().map_err(setup_error("commit-mark"))?;
    peering.stop();
    RunningNode::remove(&data_dir).map_err(setup_error("node.json"))?;
    outcome_of(why, node, &data_dir)
}

/// Makes the agents and their history available to peers and to the REST API.
fn expose_agents(
    config: &Config,
    server: &Arc<AgentServer>,
    history: &HistoryParts,
    peering: &Peering,
    peer_service: &PeerService,
    backend: &NodeBackend,
) {
    drop(server.node.remote_nodes.set(Arc::new(peering.peers.clone())));
    drop(server.flow.peers.set(peering.peers.clone()));
    let reader = Arc::new(history.reader(server, peering.peers.clone()));
    peer_service.set_meter(UsageMeter::new(config, server, &reader));
    peer_service.set_server(server.clone(), reader.clone());
    backend.set_server(server.clone(), reader);
}

fn outcome_of(why: ShutdownReason, node: NodeId, data_dir: &Path) -> Result<RunOutcome, RunError> {
    match why {
        ShutdownReason::Signal => Ok(RunOutcome::Stopped),
        ShutdownReason::Moved => Ok(RunOutcome::Restart),
        ShutdownReason::Diverged => {
            resume::schedule_rebuild(data_dir)?;
            Ok(RunOutcome::Restart)
        }
        ShutdownReason::Removed => {
            ampora_cluster::Superseded::check_marker(data_dir)?;
            Err(RunError::Removed(node))
        }
    }
}

/// Registers this node in its cluster, or founds one. Waits indefinitely for a leader.
async fn register_node(
    config: &Config,
    listeners: &BoundListeners,
    consensus: &Consensus,
    bootstrap: Bootstrap,
    peering: &Peering,
    lag: &LagStatus,
) -> Result<Epoch, RunError> {
    let node = bootstrap.identity.node;
    resume::check_peer_files(consensus, bootstrap.identity, peering)?;
    startup::wait_for_cluster(consensus, bootstrap).await?;
    if bootstrap.identity.cluster.is_some() {
        // Catch up first, because the following steps read the local copy of the fleet.
        catch_up::wait_until_caught_up(consensus, lag).await?;
        resume::finish_rebuild(consensus, &config.node.data_dir)?;
    }
    let epoch = startup::register(config, consensus, node, listeners).await?;
    startup::store_lineage(consensus, bootstrap, &config.node.data_dir)?;
    startup::announce(consensus, peering, node).await?;
    startup::publish_rollout_rules(config, consensus, node).await?;
    startup::renew_admin_token(config, consensus, node).await?;
    Ok(epoch)
}

/// Starts the tasks that track lag, peers, the quorum and the secrets key, and the leader's membership task.
fn start_cluster_tasks(
    config: &Config,
    server: &Arc<AgentServer>,
    peering: &Arc<Peering>,
    lag: LagStatus,
    keys: KeySharing,
    background: &Tasks,
) {
    let consensus = server.node.consensus.clone();
    background.spawn_restarting(TaskName::LagWatch, move |stop| catch_up::watch(consensus.clone(), lag.clone(), stop));

    let consensus = server.node.consensus.clone();
    let peers = peering.peers.clone();
    background.spawn_restarting(TaskName::QuorumWatch, move |stop| {
        ampora_cluster::watch_quorum(consensus.clone(), peers.clone(), stop)
    });

    let consensus = server.node.consensus.clone();
    let peering = Arc::clone(peering);
    background.spawn_restarting(TaskName::PeerSync, move |stop| peering.clone().drive(consensus.clone(), stop));

    let consensus = server.node.consensus.clone();
    let voters = config.cluster.voters;
    background.spawn_restarting(TaskName::Membership, move |stop| {
        ampora_cluster::drive_members(consensus.clone(), voters, stop)
    });

    let server = Arc::clone(server);
    background.spawn_restarting(TaskName::SecretsKey, move |stop| {
        let server = Arc::clone(&server);
        keys.clone().drive(move || server.sessions.repeat_omitted_offers(), stop)
    });
}

fn build_server(
    config: &Config,
    keys: &KeySharing,
    changes: Arc<Changes>,
    history_queue: HistoryQueue,
    node: NodeId,
    epoch: Epoch,
) -> Result<(Arc<AgentServer>, HistoryParts), RunError> {
    let files = Bodies::open(&config.node.data_dir.join("bodies")).map_err(setup_error("bodies/"))?;
    let bodies = ReportedBodies::start(files).map_err(setup_error("the thread that writes bodies"))?;
    let history = history::start(config, node, history_queue, &keys.consensus).map_err(setup_error("history/"))?;
    let server = AgentServer::new(ServerParts {
        consensus: keys.consensus.clone(),
        vault: Arc::clone(&keys.vault),
        entropy: Entropy::system(),
        proposer: Proposer { node, agents_max: config.agents.max },
        liveness: LocalLiveness::new(epoch, config.dispatch.ownership_ttl),
        renewals: Arc::new(keys.consensus.clone()),
        settings: AgentSettings::from(config),
        changes,
        bodies,
        history: history.queue.clone(),
        full_states: FullStateLimiter::new(
            config.opamp.full_states_per_second,
            config.opamp.full_state_bytes_per_second,
        ),
    });
    drop(server.identities.issuance.keys.set(keys.clone()));
    let packages = ampora_packages::PackageStore::open(config, keys.consensus.clone(), keys.peers.clone());
    drop(server.offers.package_store.set(packages.map_err(setup_error("packages/"))?));
    Ok((server, history))
}

/// The tasks of a running node, in groups that a drain stops one after the other.
#[derive(Debug)]
pub(super) struct NodeTasks {
    /// The agents' listener and its sockets.
    pub(super) opamp: Tasks,
    /// Runs the tasks of `opamp` and some of `batches`, until the drain is over.
    _opamp_runtime: DedicatedRuntime,
    /// The bound address of the OpAMP listener.
    pub(super) opamp_address: SocketAddr,
    /// The operators' listener.
    pub(super) admin: Tasks,
    /// The bound address of the admin listener.
    pub(super) admin_address: SocketAddr,
    /// The bound address of the metrics listener, if there is one.
    metrics_address: Option<SocketAddr>,
    /// The singleton tasks that run under leases.
    pub(super) singletons: Tasks,
    /// All other tasks, such as the reconciler and the upkeep of metrics.
    pub(super) background: Tasks,
    /// The tasks that write session changes and reports to the log in batches. They stop last.
    pub(super) batches: Tasks,
    /// The export to Postgres, which ends once the last event is exported.
    pub(super) export: Tasks,
}

impl NodeTasks {
    /// Returns the contents of `node.json`.
    fn node_info(&self, node: NodeId, config: &Config) -> RunningNode {
        RunningNode {
            pid: std::process::id(),
            node_id: node.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            opamp_address: self.opamp_address,
            admin_address: self.admin_address,
            metrics_address: self.metrics_address,
            admin_certificate: certificate_file(&config.admin.tls),
        }
    }
}

/// Starts the singleton tasks, the background tasks and the OpAMP listener.
fn serve(
    config: &Config,
    listeners: BoundListeners,
    admin: Tasks,
    certificates: &ListenerCertificates,
    server: &Arc<AgentServer>,
    history: &HistoryParts,
    raft_runtime: &DedicatedRuntime,
) -> Result<NodeTasks, RunError> {
    let listener = listen_for_agents(listeners.opamp, listeners.opamp_address)?;
    let opamp_runtime = DedicatedRuntime::for_agents()?;
    let background = Tasks::new();
    let singletons = duties::start(config, server, history, &background, opamp_runtime.handle(), raft_runtime.handle());
    let export = history.start_export(config, server, &background);
    let batches = server.node.tasks.clone();

    let opamp = Tasks::new();
    certificates.watch(&background);
    let agents = AgentEndpoint::new(server.clone());
    let acceptor = certificates.opamp_acceptor(config);
    {
        let _spawn_on_opamp_runtime = opamp_runtime.handle().enter();
        ampora_opamp::serve(listener, acceptor, agents, config, &opamp);
    }
    Ok(NodeTasks {
        opamp,
        _opamp_runtime: opamp_runtime,
        opamp_address: listeners.opamp_address,
        admin,
        admin_address: listeners.admin_address,
        metrics_address: listeners.metrics_address,
        singletons,
        background,
        batches,
        export,
    })
}

/// Serves the admin and metrics listeners. They start early, to report health while the node waits for its cluster.
fn serve_operators(
    config: &Config,
    listeners: OperatorListeners,
    certificates: &ListenerCertificates,
    api: Api,
    peering: &Peering,
) -> Tasks {
    let tasks = Tasks::new();
    api.connect_regions(peering, &tasks);
    api.start_events(&tasks);
    let sweeper = api.clone();
    tasks.spawn_restarting(TaskName::BackupSweep, move |stop| sweeper.clone().sweep_backups(stop));
    let acceptor = certificates.admin_acceptor(config);
    let router = match listeners.metrics {
        None => ampora_api::admin(api),
        Some(listener) => {
            let ampora_api::OperatorRouters { admin, metrics } = ampora_api::admin_and_metrics(api);
            let plaintext = ConnectionAcceptor::new("metrics", None, &[]);
            ampora_api::serve(listener, plaintext, metrics, &tasks);
            admin
        }
    };
    ampora_api::serve(listeners.admin, acceptor, router, &tasks);
    tasks
}

async fn run_metrics_upkeep(metrics: Metrics, stop: tokio_util::sync::CancellationToken) {
    let mut tick = tokio::time::interval(UPKEEP_PERIOD);
    loop {
        tokio::select! {
            _ = tick.tick() => metrics.run_upkeep(),
            () = stop.cancelled() => return,
        }
    }
}

pub(super) fn setup_error(what: &'static str) -> impl FnOnce(io::Error) -> RunError {
    move |source| RunError::Setup { what, source }
}

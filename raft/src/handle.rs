//! The handle to the replicated log.
//!
//! The handle stamps each proposed change with fleet time, which is the cluster's replicated monotonic time. It also
//! limits how long callers wait, and maps openraft's errors to the variants of [`crate::ProposeError`].

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::state::Fleet;
use ampora_fleet::time::Stamper;
use ampora_ids::NodeId;
use ampora_time::{Clock, FleetTime};
use arc_swap::ArcSwap;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::storage::RaftLogStorage;
use openraft::{BasicNode, Raft};
use parking_lot::Mutex;

use crate::agreement::DigestComparison;
use crate::cluster_time::ClusterClock;
use crate::log_limits::{LogLimits, LogUsage};
use crate::machine::StateMachine;
use crate::network::Network;
use crate::ports::{EffectSink, NoPeers, PeerNetwork, RowStore, Timings};
use crate::propose::PROPOSE_DEADLINE;
use crate::renewals::Renewals;
use crate::serve::IncomingSnapshot;
use crate::settings::settings;
use crate::step_down::Callers;
use crate::type_config::{Runtime, TypeConfig};

/// The maximum number of purge steps per [`STAMP_PERIOD`]. Each step removes 4 MiB or 512 entries, so purging outpaces
/// the log's growth.
const PURGE_STEPS_MAX: usize = 16;

/// How often the leader advances fleet time even without proposals.
///
/// A long gap between two stamps therefore means that the leader was stalled, not merely idle.
const STAMP_PERIOD: Duration = Duration::from_millis(500);

/// The configuration of consensus on one node.
#[derive(Clone, Debug)]
pub struct ConsensusConfig {
    pub node: NodeId,
    /// The address at which other nodes reach this one.
    pub address: String,
    /// The seed that randomizes election timeouts.
    pub seed: u64,
    /// How much of the log to keep.
    pub log: LogLimits,
    /// How the node starts if its log is empty.
    pub bootstrap_mode: BootstrapMode,
    /// `dispatch.ownership_ttl_seconds`: how long a node stays live without a renewal.
    pub liveness_ttl: Duration,
    /// The connection to other nodes.
    pub network: Arc<dyn PeerNetwork>,
}

impl ConsensusConfig {
    /// The configuration of a node that creates a cluster of one.
    pub fn alone(node: NodeId, address: String, seed: u64, log: LogLimits) -> Self {
        Self {
            node,
            address,
            seed,
            log,
            bootstrap_mode: BootstrapMode::Create,
            liveness_ttl: Duration::from_secs(10),
            network: Arc::new(NoPeers),
        }
    }
}

/// How a node with an empty log starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootstrapMode {
    /// Creates a cluster of one.
    Create,
    /// Waits for the leader of the cluster that it joined.
    Join,
    /// Waits for the leader, and starts no election before [`Consensus::allow_elections`].
    ///
    /// A member that discarded its log uses this mode until it has received the log again. Early entries may name the
    /// member as the only voter, so it would otherwise elect itself and continue as a second cluster.
    Rebuild,
}

/// Why consensus could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The rows cannot be loaded.
    #[error("cannot load the fleet from its rows")]
    Load(#[source] io::Error),
    /// The log cannot be read.
    #[error("cannot read the log")]
    Log(#[source] io::Error),
    /// openraft reported an error.
    #[error("cannot start consensus: {0}")]
    Raft(String),
}

/// The state of the fleet at a log index.
#[derive(Clone, Debug)]
pub struct View {
    /// The replicated state.
    pub fleet: Fleet,
    /// The index of the last applied entry.
    pub applied_index: u64,
}

/// A handle to the replicated log. Clones share the same log.
#[derive(Clone)]
pub struct Consensus {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) view: Arc<ArcSwap<View>>,
    pub(super) store: Arc<dyn RowStore>,
    pub(super) clock: Arc<ClusterClock>,
    pub(super) timings: Arc<dyn Timings>,
    pub(super) network: Arc<dyn PeerNetwork>,
    /// Renewals of liveness leases that wait for the next tick of this leader.
    pub(super) renewals: Arc<Renewals>,
    /// The members that have called this node.
    pub(super) callers: Arc<Callers>,
    /// Whether this node withholds its log and its heartbeats, so that the others elect another leader.
    pub(super) is_silent: Arc<AtomicBool>,
    /// The parts of a snapshot that have been received so far.
    pub(super) incoming: Arc<Mutex<IncomingSnapshot>>,
    /// The boot clock's reading when a leader last sent this node entries, a heartbeat or a snapshot; 0 if none has.
    pub(super) last_received_boot_ms: Arc<AtomicU64>,
    /// The boot clock's reading when a quorum last confirmed this node as its leader; 0 if none has.
    pub(super) last_confirmed_boot_ms: Arc<AtomicU64>,
    /// Detects when the state of this node diverges from the leader's.
    pub(super) digest_comparison: Arc<DigestComparison>,
    log_usage: Arc<Mutex<LogUsage>>,
    /// The term in which this node leads, and the source of fleet time for that term.
    stamper: Arc<Mutex<Option<(u64, Stamper)>>>,
}

impl fmt::Debug for Consensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consensus").field("applied", &self.view.load().applied_index).finish_non_exhaustive()
    }
}

impl Consensus {
    /// Starts consensus on the current runtime, which should be dedicated to it.
    ///
    /// A node with an empty log creates a cluster of one or waits for the cluster that it joins.
    ///
    /// # Errors
    /// If the log or the rows cannot be read.
    pub async fn start<L>(
        config: ConsensusConfig,
        mut log: L,
        store: Arc<dyn RowStore>,
        machine_clock: Arc<dyn Clock>,
        sink: Arc<dyn EffectSink>,
        timings: Arc<dyn Timings>,
    ) -> Result<Self, StartError>
    where
        L: RaftLogStorage<TypeConfig>,
    {
        let state = log.get_log_state().await.map_err(StartError::Log)?;
        let last_index = state.last_log_id.as_ref().map_or(0, |id| id.index);
        let is_log_empty = state.last_log_id.is_none();
        let mut machine = StateMachine::load(store.clone(), sink, last_index).map_err(StartError::Load)?;
        let log_usage = machine.limit_log(config.log);
        let view = machine.view();
        let digest_comparison = machine.digest_comparison();
        let may_elect = config.bootstrap_mode != BootstrapMode::Rebuild;
        let settings = Arc::new(settings(may_elect)?);
        let node = config.node.0;
        let is_silent = Arc::new(AtomicBool::new(false));
        let network = Network { peers: config.network.clone(), is_silent: is_silent.clone() };
        let raft = Runtime::scope(config.seed, async move { Raft::new(node, settings, network, log, machine).await })
            .await
            .map_err(|error| StartError::Raft(error.to_string()))?;
        if is_log_empty && config.bootstrap_mode == BootstrapMode::Create {
            let members = BTreeMap::from([(node, BasicNode::new(config.address))]);
            raft.initialize(members).await.map_err(|error| StartError::Raft(error.to_string()))?;
        } else if may_elect && raft.metrics().borrow_watched().membership_config.voter_ids().eq([node]) {
            // The only voter does not need to wait for an election.
            raft.trigger().elect(false).await.map_err(|error| StartError::Raft(error.to_string()))?;
        }
        Ok(Self {
            raft,
            view,
            store,
            clock: Arc::new(ClusterClock::new(machine_clock)),
            timings,
            network: config.network,
            renewals: Arc::new(Renewals::new(config.node, config.liveness_ttl)),
            callers: Arc::default(),
            is_silent,
            incoming: Arc::default(),
            last_received_boot_ms: Arc::default(),
            last_confirmed_boot_ms: Arc::default(),
            digest_comparison,
            log_usage,
            stamper: Arc::default(),
        })
    }

    /// Lets a node that started with [`BootstrapMode::Rebuild`] start elections. Call this once it has caught up.
    pub fn allow_elections(&self) {
        self.raft.runtime_config().elect(true);
    }

    /// Returns the latest state that this node has applied.
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// Returns the current fleet time. It stands still while this node is not the leader.
    pub fn fleet_time(&self) -> FleetTime {
        let applied_time = self.view.load().fleet.meta().fleet_time;
        let (term, is_leader) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.current_leader == Some(metrics.id))
        };
        let mut stamper = self.stamper.lock();
        if !is_leader {
            *stamper = None;
            return applied_time;
        }
        if mutants::is_active(Mutant::WallClock) {
            return FleetTime::from_ms(self.clock.machine.wall_time().as_ms());
        }
        let boot_time = self.clock.boot_time();
        match &mut *stamper {
            Some((stamper_term, stamper)) if *stamper_term == term => stamper.stamp(boot_time),
            other => {
                let mut fresh = Stamper::new(applied_time, boot_time);
                let stamp = fresh.stamp(boot_time);
                *other = Some((term, fresh));
                stamp
            }
        }
    }

    /// Advances fleet time even when there are no proposals, and keeps the log within its limits. Runs until consensus
    /// fails or the future is dropped.
    pub async fn drive_time(self) {
        let mut interval = tokio::time::interval(STAMP_PERIOD);
        loop {
            interval.tick().await;
            // Reading fleet time also advances it.
            self.fleet_time();
            if self.purge_surplus().await.is_err() {
                // `Consensus::failed` reports the failure.
                return;
            }
        }
    }

    /// Removes the oldest entries while the log exceeds its limits. Works in small steps, so that other work on the log
    /// is not delayed.
    ///
    /// Only entries that a snapshot covers can be removed. The rows in the store serve as the snapshot, so taking one
    /// costs at most a flush.
    async fn purge_surplus(&self) -> Result<(), Fatal<TypeConfig>> {
        if mutants::is_active(Mutant::LogKept) {
            return Ok(());
        }
        let status = self.status();
        let mut purged_index = status.purged_index;
        for _ in 0..PURGE_STEPS_MAX {
            let purge_index = self.log_usage.lock().next_purge_index(purged_index);
            let purge_index = if mutants::is_active(Mutant::PurgeBeyondRows) {
                // This mutant (a deliberate bug for tests) treats a snapshot as durable as soon as it is taken.
                self.raft.trigger().snapshot().await?;
                Some(status.snapshot_index).filter(|index| *index > purged_index)
            } else {
                purge_index
            };
            let Some(purge_index) = purge_index else {
                return Ok(());
            };
            if status.snapshot_index < purge_index {
                return self.raft.trigger().snapshot().await;
            }
            self.raft.trigger().purge_log(purge_index).await?;
            purged_index = purge_index;
        }
        Ok(())
    }

    /// Waits until consensus has failed, and returns the reason. The process should then exit. Returns `None` after
    /// an orderly shutdown.
    pub async fn failed(&self) -> Option<String> {
        let mut metrics = self.raft.metrics();
        loop {
            match &metrics.borrow_watched().running_state {
                Ok(()) => {}
                Err(Fatal::Stopped) => return None,
                Err(fatal) => return Some(fatal.to_string()),
            }
            if metrics.changed().await.is_err() {
                return Some("consensus has ended unexpectedly".to_owned());
            }
        }
    }

    /// Shuts down after all acknowledged entries are durable.
    pub async fn shutdown(&self) {
        let applied_index = self.view.load().applied_index;
        let flush = self.store.wait_durable(applied_index);
        if !matches!(tokio::time::timeout(PROPOSE_DEADLINE, flush).await, Ok(Ok(()))) {
            tracing::warn!("rows were not flushed before shutdown; they will be restored from the log");
        }
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "consensus did not shut down cleanly");
        }
    }
}

/// Returns the index of the last entry on disk, or 0 if there is none. Call this before consensus starts.
///
/// # Errors
/// If the log cannot be read.
pub async fn last_index<L>(mut log: L, rows: &dyn RowStore) -> io::Result<u64>
where
    L: RaftLogStorage<TypeConfig>,
{
    let state = log.get_log_state().await?;
    let log_index = state.last_log_id.map_or(0, |id| id.index);
    // After a crash, an installed snapshot can be ahead of the log.
    Ok(log_index.max(rows.durable_index()))
}

//! Starts the replicated log on a dedicated runtime and registers the node in the replicated state (the fleet).
//!
//! The first start creates the lineage, which is the random identity of the cluster. Every start registers a new epoch,
//! which invalidates the node's earlier sessions and leases. It also ensures that the admin token is valid.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::config::Config;
use ampora_base::entropy;
use ampora_base::observability::names;
use ampora_base::tasks::Tasks;
use ampora_cluster::identity::NodeIdentity;
use ampora_cluster::origin;
use ampora_cluster::{Bootstrap, Peering};
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{
    Command, Initialize, NoteClock, Origin, PutPeer, PutRolloutRules, PutToken, RegisterNode,
};
use ampora_fleet::records::{HashKey, RolloutRules};
use ampora_fleet::state::Feature;
use ampora_ids::{Epoch, NodeId};
use ampora_raft::{Consensus, ConsensusConfig, EffectSink, LogLimits, ProposeError, Timings};
use ampora_storage::store::Store;

use super::admin_token;
use super::listeners::BoundListeners;
use super::run::RunError;
use super::runtime::{DedicatedRuntime, raise_thread_priority};

/// The number of times that a cluster's only voter retries a startup proposal. It may not have elected itself yet.
const STARTUP_RETRIES_MAX: u32 = 50;
const STARTUP_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The delay before the first warning about a missing leader. It doubles with each warning.
const WARNING_DELAY: Duration = Duration::from_secs(2);

/// The maximum interval between those warnings.
const WARNING_DELAY_MAX: Duration = Duration::from_secs(32);

/// Records proposal durations as metrics.
struct ProposalMetrics;

impl Timings for ProposalMetrics {
    fn record_proposal(&self, took: Duration) {
        metrics::histogram!(names::RAFT_PROPOSE_DURATION).record(took.as_secs_f64());
    }
}

/// The replicated log and its runtime. The runtime is dedicated, so that other work cannot delay Raft heartbeats.
#[derive(Debug)]
pub(super) struct RunningLog {
    /// The handle for proposals and reads.
    pub(super) consensus: Consensus,
    pub(super) raft_runtime: DedicatedRuntime,
}

impl RunningLog {
    /// Opens the log of `store` on its own runtime.
    ///
    /// # Errors
    /// Fails when the runtime or the log does not start.
    pub(super) async fn start(
        config: ConsensusConfig,
        raft_runtime: DedicatedRuntime,
        store: &Store,
        effects: Arc<dyn EffectSink>,
    ) -> Result<Self, RunError> {
        // A leader with a slow disk must be replaced before the leases of the nodes expire.
        let log = store.log().with_thread(config.liveness_ttl / 4, raise_thread_priority);
        let log = log.map_err(|source| RunError::Setup { what: "the thread of the replicated log", source })?;
        let rows = store.rows();
        let runtime = raft_runtime.handle().clone();
        let tasks = Tasks::new();
        let clock = Arc::new(SystemClock);
        let starting =
            async move { Consensus::start(config, log, rows, clock, effects, Arc::new(ProposalMetrics)).await };
        let consensus = tasks
            .spawn_critical_on(&runtime, "raft startup", starting)
            .await
            .map_err(|source| RunError::Panicked { source })??;
        tasks.spawn_critical_on(&runtime, "raft clock", consensus.clone().drive_time());
        tasks.spawn_critical_on(&runtime, "cluster time", consensus.clone().drive_clock());
        tasks.spawn_critical_on(&runtime, "raft leases", consensus.clone().drive_leases());
        tasks.spawn_critical_on(&runtime, "raft step-down", consensus.clone().drive_step_down());
        tasks.spawn_critical_on(&runtime, "raft progress", consensus.clone().drive_progress());
        let watched = consensus.clone();
        tasks.spawn_critical_on(&runtime, "raft watch", async move {
            if let Some(reason) = watched.failed().await {
                super::fatal("the replicated log failed", &reason);
            }
        });
        Ok(Self { consensus, raft_runtime })
    }

    /// Stops the log once all acknowledged entries are durable.
    pub(super) async fn stop(self) {
        self.consensus.shutdown().await;
        drop(self.raft_runtime);
    }
}

/// Builds the consensus configuration of this node.
pub(super) fn consensus_config(
    config: &Config,
    bootstrap: Bootstrap,
    listeners: &BoundListeners,
    peering: &Peering,
) -> ConsensusConfig {
    ConsensusConfig {
        node: bootstrap.identity.node,
        address: listeners.opamp_address.to_string(),
        seed: entropy::number(),
        log: LogLimits { bytes: config.cluster.log_max_bytes, entries: config.cluster.log_max_entries },
        bootstrap_mode: bootstrap.mode,
        liveness_ttl: config.dispatch.ownership_ttl,
        network: Arc::new(peering.peers.clone()),
    }
}

/// Waits until this node has its cluster's lineage and knows a leader. Returns immediately if this node founds the
/// cluster.
///
/// # Errors
/// Fails if the log belongs to another cluster or this node was removed.
pub(super) async fn wait_for_cluster(consensus: &Consensus, bootstrap: Bootstrap) -> Result<(), RunError> {
    let Some(expected_lineage) = bootstrap.identity.cluster else {
        return Ok(());
    };
    // The lineage is 0 until this node has applied the entry that founded the cluster.
    let mut waited = Duration::ZERO;
    let mut warn_after = WARNING_DELAY;
    loop {
        let view = consensus.view();
        let status = consensus.status();
        let lineage = view.fleet.meta().lineage;
        if lineage != 0 && lineage != expected_lineage {
            return Err(RunError::OtherCluster { stored: expected_lineage, found: lineage });
        }
        if view.fleet.is_removed(status.node) {
            return Err(RunError::Removed(status.node));
        }
        if lineage == expected_lineage && status.leader.is_some() {
            return Ok(());
        }
        if waited >= warn_after {
            waited = Duration::ZERO;
            warn_after = (warn_after * 2).min(WARNING_DELAY_MAX);
            tracing::warn!(applied = view.applied_index, "this node has not heard from a leader yet");
        }
        tokio::time::sleep(STARTUP_RETRY_DELAY).await;
        waited += STARTUP_RETRY_DELAY;
    }
}

/// Sets cluster time before this node uses it. A leader also records it, which shows how long the cluster was down.
///
/// # Errors
/// Fails if the proposal is not committed.
async fn set_cluster_time(consensus: &Consensus, node: NodeId) -> Result<(), RunError> {
    consensus.compare_clocks().await;
    let may_lead = consensus.status().leader.is_none_or(|leader| leader == node);
    // The founder may not know yet that it is a voter. It must record the time all the same, because a deadline that is set
    // before the first record would be over at once.
    let is_founder = consensus.view().fleet.meta().lineage == 0;
    let must_record = is_founder || (may_lead && consensus.clock_status().is_agreed);
    if !must_record {
        return Ok(());
    }
    propose_at_startup(consensus, node, NoteClock { begins: true, wall_time: consensus.clock().wall_time() }).await
}

/// Sets cluster time, founds the fleet if it has no lineage, and registers a new epoch for this node.
///
/// # Errors
/// Fails if a proposal is rejected or not committed.
pub(super) async fn register(
    config: &Config,
    consensus: &Consensus,
    node: NodeId,
    listeners: &BoundListeners,
) -> Result<Epoch, RunError> {
    set_cluster_time(consensus, node).await?;
    if consensus.view().fleet.meta().lineage == 0 {
        let lineage = u128::from_be_bytes(entropy::bytes());
        let hash_key = HashKey(entropy::bytes());
        match propose_at_startup(
            consensus,
            node,
            Initialize { lineage, hash_key, feature_level: Feature::newest_level() },
        )
        .await
        {
            Ok(()) | Err(RunError::Refused(Rejection::AlreadyInitialized)) => {}
            Err(error) => return Err(error),
        }
    }
    let proposal = RegisterNode {
        node,
        name: ampora_cluster::node_name(config),
        version: env!("CARGO_PKG_VERSION").into(),
        opamp_address: advertised_address(config.opamp.advertise.as_deref(), listeners.opamp_address),
        admin_address: listeners.admin_address.to_string().into(),
    };
    // Each registration starts a new epoch. The idempotency key keeps a delayed retry from registering a second time.
    let origin = origin::of_node_idempotent(node, entropy::bytes());
    Ok(propose_with_retries(consensus, node, origin, proposal).await?.epoch)
}

/// Stores in the identity file that this node has the log of its cluster, and that cluster's lineage.
///
/// # Errors
/// Fails if the file cannot be written.
pub(super) fn store_lineage(consensus: &Consensus, bootstrap: Bootstrap, data_dir: &Path) -> Result<(), RunError> {
    let lineage = consensus.view().fleet.meta().lineage;
    let identity = NodeIdentity::member(bootstrap.identity.node, lineage);
    if identity == bootstrap.identity {
        return Ok(());
    }
    Ok(identity.write(data_dir)?)
}

/// Records this node's peer address in the fleet, if its peer listener is open.
///
/// # Errors
/// Fails if the proposal is rejected or not committed.
pub(super) async fn announce(consensus: &Consensus, peering: &Peering, node: NodeId) -> Result<(), RunError> {
    let Some(own_peer) = peering.own_peer(node).await else {
        return Ok(());
    };
    if consensus.view().fleet.peer(node).map(|peer| &**peer) == Some(&own_peer) {
        return Ok(());
    }
    propose_at_startup(consensus, node, PutPeer { peer: own_peer }).await
}

/// Stores the configured rollout rules in the fleet, unless it already has the same rules.
///
/// # Errors
/// Fails if the proposal is rejected or not committed.
pub(super) async fn publish_rollout_rules(
    config: &Config,
    consensus: &Consensus,
    node: NodeId,
) -> Result<(), RunError> {
    let timeout_ms = config.rollout.confirm_timeout.as_millis();
    let rules = RolloutRules {
        block_after_failures: config.rollout.block_after_failures,
        confirm_timeout_ms: u64::try_from(timeout_ms).unwrap_or(u64::MAX),
    };
    if consensus.view().fleet.rollout_rules() == rules {
        return Ok(());
    }
    propose_at_startup(consensus, node, PutRolloutRules { rules }).await
}

/// Ensures that the admin token file contains a valid token.
///
/// # Errors
/// Fails if the file cannot be written or the proposal is not committed.
pub(super) async fn renew_admin_token(config: &Config, consensus: &Consensus, node: NodeId) -> Result<(), RunError> {
    let fleet = consensus.view().fleet.clone();
    let token =
        admin_token::renew(&config.node.data_dir, node, &fleet, consensus.clock().wall_time(), entropy::bytes())
            .map_err(|source| RunError::Setup { what: "the admin token", source })?;
    let Some(token) = token else { return Ok(()) };
    propose_at_startup(consensus, node, PutToken { token }).await
}

/// Submits a proposal that is safe to apply twice, and retries after temporary failures.
///
/// A cluster's only voter gives up after [`STARTUP_RETRIES_MAX`] retries. Any other node retries indefinitely.
async fn propose_at_startup<C: Command + Clone>(
    consensus: &Consensus,
    node: NodeId,
    proposal: C,
) -> Result<C::Output, RunError> {
    propose_with_retries(consensus, node, origin::of_node(node), proposal).await
}

async fn propose_with_retries<C: Command + Clone>(
    consensus: &Consensus,
    node: NodeId,
    origin: Origin,
    proposal: C,
) -> Result<C::Output, RunError> {
    let mut tries = 0;
    loop {
        match consensus.propose(origin.clone(), proposal.clone()).await {
            Ok(verdict) => return verdict.map_err(RunError::Refused),
            Err(error @ (ProposeError::NotLeader { .. } | ProposeError::OutcomeUnknown | ProposeError::Overloaded)) => {
                let is_only_voter = consensus.status().voters == [node];
                if is_only_voter && tries >= STARTUP_RETRIES_MAX {
                    return Err(error.into());
                }
                tries += 1;
                tokio::time::sleep(STARTUP_RETRY_DELAY).await;
            }
            Err(error @ (ProposeError::Unavailable(_) | ProposeError::Stopped)) => {
                return Err(error.into());
            }
        }
    }
}

fn advertised_address(configured: Option<&str>, bound: std::net::SocketAddr) -> Arc<str> {
    configured.map_or_else(|| bound.to_string().into(), Into::into)
}

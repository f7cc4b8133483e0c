//! Opens the data directory, and decides whether the node can continue with it.
//!
//! Before the node takes part in Raft, this module sets obsolete data aside, detects another process with the same
//! identity, and discards a Raft log that has lost entries.

use std::path::Path;
use std::sync::Arc;

use ampora_base::config::Config;
use ampora_base::entropy;
use ampora_cluster::identity::{NodeIdentity, RunningNode};
use ampora_cluster::{Peering, PendingMove, RestartCheck, Superseded, rebuild};
use ampora_history::queue::HistoryQueue;
use ampora_raft::{Consensus, RowStore, last_index};
use ampora_storage::commit_mark;
use ampora_storage::store::{OpenError, Store, StoreOptions, check_version};

use super::catch_up::LagStatus;
use super::flush_monitor::FlushMonitor;
use super::history;
use super::peer_service::PeerService;
use super::run::{DAMAGE_RUNBOOK, RunError, setup_error};

/// A data directory that this process has locked.
pub(super) struct OpenedDataDir {
    pub(super) log_state: LogState,
    /// The identity that the directory holds.
    pub(super) identity: Option<NodeIdentity>,
    pub(super) store: Arc<Store>,
    pub(super) flushes: FlushMonitor,
    /// The queue for history. It already knows the history that was missing, or was deleted to make room.
    pub(super) history_queue: HistoryQueue,
}

/// Opens the data directory. If the disk is too full for that, history gives up its space.
///
/// # Errors
/// Fails if the directory is in use, damaged or of another format, or if the disk stays full.
pub(super) fn open_data_dir(config: &Config) -> Result<OpenedDataDir, RunError> {
    let data_dir = &config.node.data_dir;
    check_version(data_dir)?;
    let log_state = set_aside(data_dir)?;
    let identity = NodeIdentity::read(data_dir, config.node.id)?;
    let history_queue = HistoryQueue::new();
    let flushes = FlushMonitor::default();
    let mut opened = Store::open(data_dir, &store_options(&flushes));
    if matches!(opened, Err(OpenError::DiskFull(_)))
        && let Some(identity) = identity
    {
        history::free_disk_space(config, identity.node, &history_queue);
        opened = Store::open(data_dir, &store_options(&flushes));
    }
    let store = Arc::new(opened?);
    let has_entries = store.rows().durable_index() > 0;
    if identity.is_none() && (has_entries || commit_mark::read(data_dir, None).is_ok()) {
        return Err(RunError::UnfitFile("identity.json"));
    }
    if has_entries {
        history::note_missing_files(config, &history_queue);
    }
    history::load_pending_gaps(config, &history_queue);
    RunningNode::remove(data_dir).map_err(setup_error("node.json"))?;
    Ok(OpenedDataDir { log_state, identity, store, flushes, history_queue })
}

/// Returns store options that exit the process on a disk failure and measure each flush.
fn store_options(flushes: &FlushMonitor) -> StoreOptions {
    StoreOptions {
        watermark_bytes: None,
        on_fatal_error: Arc::new(|error| {
            super::fatal("the disk failed", &format_args!("{error}; if the store is damaged, see {DAMAGE_RUNBOOK}"))
        }),
        timer: flushes.timer(),
    }
}

/// The state of the log at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogState {
    /// The node uses its existing log, or starts for the first time.
    Normal,
    /// The log was emptied. The node must not take part in Raft until the leader has removed it from the membership.
    Emptied,
}

/// Sets the old data aside if the node is about to move to another cluster or to rebuild its state. Returns whether
/// the log was emptied for a rebuild.
///
/// Call this before opening the store.
///
/// # Errors
/// Fails if the directory cannot be changed.
fn set_aside(data_dir: &Path) -> Result<LogState, RunError> {
    Superseded::check_marker(data_dir)?;
    ampora_cluster::recover::finish_interrupted(data_dir)
        .map_err(|source| RunError::Setup { what: "the recovered cluster", source })?;
    if let Some(set_aside_dir) = PendingMove::finish(data_dir)? {
        tracing::warn!("the data that this node had before it joined was set aside in {}", set_aside_dir.display());
    }
    let set_aside_dir =
        rebuild::set_aside(data_dir).map_err(|source| RunError::Setup { what: "a new store", source })?;
    let Some(set_aside_dir) = set_aside_dir else {
        return Ok(LogState::Normal);
    };
    tracing::warn!("this node is rebuilding from an empty log; its previous store is in {}", set_aside_dir.display());
    Ok(LogState::Emptied)
}

/// Returns whether the existing log is safe to use. If not, schedules a rebuild for the next start.
///
/// # Errors
/// Fails if another process has this node's identity, if the log cannot be read, or if it has lost entries and the cluster has
/// no leader that could send them again.
pub(super) async fn may_use_log(
    log_state: LogState,
    stored_identity: Option<NodeIdentity>,
    store: &Store,
    peering: &Arc<Peering>,
) -> Result<bool, RunError> {
    if log_state == LogState::Emptied {
        return Ok(true);
    }
    let Some(identity) = stored_identity else {
        return Ok(true);
    };
    let last_log_index = last_index(store.log(), &*store.rows()).await.map_err(OpenError::Damaged)?;
    let committed_index = known_committed_index(peering.data_dir(), identity);
    let is_member = identity.cluster.is_some();
    if last_log_index < committed_index
        && !(is_member && ampora_cluster::has_leader_without(peering.clone(), identity.node).await)
    {
        return Err(match last_log_index {
            0 => RunError::LostStore,
            last_index => RunError::LostChanges { last_index, committed_index },
        });
    }
    if !is_member {
        return Ok(true);
    }
    let checking = async { Ok(ampora_cluster::check_restart(peering.clone(), identity, last_log_index).await) };
    // Also ask all peers whether the cluster was recovered without this node.
    let (check, ()) = tokio::try_join!(checking, Superseded::check_peers(peering, identity))?;
    let confirmed_index = match check {
        RestartCheck::Resume if last_log_index >= committed_index => return Ok(true),
        RestartCheck::Resume => committed_index,
        RestartCheck::Lost { confirmed_index, .. } => confirmed_index,
        RestartCheck::Copied { address } => return Err(RunError::Copied { node: identity.node, address }),
    };
    tracing::error!(
        last_index = last_log_index,
        confirmed_index,
        "this node has lost entries of the log that it had confirmed, as with a damaged disk or an old copy of it: it \
         rebuilds its state from the cluster"
    );
    schedule_rebuild(peering.data_dir())?;
    Ok(false)
}

/// Returns the index that the log must reach, according to the files outside the store; 0 during a rebuild.
fn known_committed_index(data_dir: &Path, identity: NodeIdentity) -> u64 {
    if rebuild::is_unfinished(data_dir) {
        return 0;
    }
    let marked_index = commit_mark::read(data_dir, identity.cluster);
    if !identity.has_had_log() {
        return marked_index.unwrap_or(0);
    }
    if let Err(error) = &marked_index {
        tracing::warn!(%error, "cannot read the commit mark, so this start notices lost changes only if the store is empty");
    }
    // With an empty log, this node would vote for any member, however far behind that member is.
    marked_index.unwrap_or(0).max(1)
}

/// Refuses files with which this node would wait for ever, because its log has other voters that it could never talk to.
///
/// # Errors
/// Fails in that case.
pub(super) fn check_peer_files(
    consensus: &Consensus,
    identity: NodeIdentity,
    peering: &Peering,
) -> Result<(), RunError> {
    let voters = consensus.status().voters;
    if voters.iter().all(|voter| *voter == identity.node) {
        return Ok(());
    }
    if identity.cluster.is_none() {
        return Err(RunError::UnfitFile("identity.json"));
    }
    if peering.addresses().is_empty() {
        // The only voter of a cluster needs no addresses, so a single node has rather got another ID.
        return Err(RunError::UnfitFile(if voters.len() == 1 { "identity.json or peers.json" } else { "peers.json" }));
    }
    if consensus.view().fleet.peer(identity.node).is_some_and(|peer| peer.key != peering.key_hash()) {
        return Err(RunError::UnfitFile("peer.key"));
    }
    Ok(())
}

/// Schedules a rebuild for the next start.
///
/// # Errors
/// Fails if the marker file cannot be written.
pub(super) fn schedule_rebuild(data_dir: &Path) -> Result<(), RunError> {
    let scheduled = rebuild::schedule(data_dir, entropy::number());
    scheduled.map_err(|source| RunError::Setup { what: "begin-again.json", source })
}

/// Starts serving Raft calls from peers. A node with an emptied log first leaves the membership.
///
/// # Errors
/// Fails if the directory cannot be changed.
pub(super) async fn serve_raft(
    log_state: LogState,
    consensus: &Consensus,
    peering: &Arc<Peering>,
    peer_service: &PeerService,
    lag: &LagStatus,
) -> Result<(), RunError> {
    let node = consensus.status().node;
    if log_state == LogState::Emptied {
        let result = rebuild::leave_membership(peering, node, |why| lag.set(Some(why))).await;
        result.map_err(|source| RunError::Setup { what: "the rebuild of this node", source })?;
        tracing::info!("the leader allowed this node to rebuild");
        lag.set(None);
    }
    peer_service.set_log(consensus.clone(), peering.clone());
    Ok(())
}

/// Ends any pending rebuild once the node has caught up, so that the node may become the leader again.
///
/// # Errors
/// Fails if the directory cannot be changed.
pub(super) fn finish_rebuild(consensus: &Consensus, data_dir: &Path) -> Result<(), RunError> {
    if !rebuild::is_unfinished(data_dir) {
        return Ok(());
    }
    consensus.allow_elections();
    rebuild::finish(data_dir).map_err(|source| RunError::Setup { what: "catching-up.json", source })
}

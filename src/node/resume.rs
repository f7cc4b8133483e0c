//! Restarts a cluster member from its data directory.
//!
//! Before the node takes part in Raft, this module sets obsolete data aside, detects another process with the same
//! identity, and discards a Raft log that has lost entries.

use std::path::Path;
use std::sync::Arc;

use ampora_base::clock::SystemClock;
use ampora_cluster::identity::NodeIdentity;
use ampora_cluster::{Peering, PendingMove, RestartCheck, Superseded, rebuild};
use ampora_raft::{Consensus, last_index};
use ampora_storage::store::Store;
use ampora_time::Clock;

use super::catch_up::LagStatus;
use super::peer_service::PeerService;
use super::run::RunError;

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
pub(super) fn set_aside(data_dir: &Path) -> Result<LogState, RunError> {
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
/// Fails if another process has this node's identity or the log cannot be read.
pub(super) async fn may_use_log(
    log_state: LogState,
    stored_identity: Option<NodeIdentity>,
    store: &Store,
    peering: &Arc<Peering>,
) -> Result<bool, RunError> {
    let Some(identity) = stored_identity.filter(|stored| stored.cluster.is_some() && log_state == LogState::Normal)
    else {
        return Ok(true);
    };
    let setup_error = |what| move |source| RunError::Setup { what, source };
    let last_log_index = last_index(store.log(), &*store.rows()).await.map_err(setup_error("the log"))?;
    let checking = async { Ok(ampora_cluster::check_restart(peering.clone(), identity, last_log_index).await) };
    // Also ask all peers whether the cluster was recovered without this node.
    let (check, ()) = tokio::try_join!(checking, Superseded::check_peers(peering, identity))?;
    match check {
        RestartCheck::Resume => Ok(true),
        RestartCheck::Copied { address } => Err(RunError::Copied { node: identity.node, address }),
        RestartCheck::Lost { last_index, confirmed_index } => {
            tracing::error!(
                last_index,
                confirmed_index,
                "this node has lost entries of the log that it had confirmed, as with an old \
                 copy of its disk: it rebuilds its state from the cluster"
            );
            schedule_rebuild(peering.data_dir())?;
            Ok(false)
        }
    }
}

/// Schedules a rebuild for the next start.
///
/// # Errors
/// Fails if the marker file cannot be written.
pub(super) fn schedule_rebuild(data_dir: &Path) -> Result<(), RunError> {
    let scheduled = rebuild::schedule(data_dir, SystemClock.wall_time());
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

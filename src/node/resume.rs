//! How a member with a data directory starts again: what it must not use is set aside, another process with the same
//! identity is refused, and a log that has lost entries is given up before it says anything to others.

use std::path::Path;
use std::sync::Arc;

use ampora_raft::consensus::{Consensus, last_index};
use ampora_raft::time::Clock;
use ampora_storage::store::Store;

use super::catch_up::Behind;
use super::peer_service::Answers;
use super::run::RunError;
use crate::clock::SystemClock;
use crate::cluster::identity::Identity;
use crate::cluster::{self, Finding, Moving, Peering, rebuild, rendezvous};
use crate::config::Config;

/// What is to happen with the log of this start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// It goes on, or begins for the first time.
    Normal,
    /// It is empty, and the cluster has to hear of it before it is used.
    Emptied,
}

/// Sets aside what an earlier start has noted, before the store is opened.
///
/// # Errors
/// The directory cannot be changed.
pub(super) fn set_aside(data_dir: &Path) -> Result<Start, RunError> {
    if let Some(aside) = Moving::finish(data_dir)? {
        tracing::warn!(
            "what this node held before it joined was set aside in {}",
            aside.display()
        );
    }
    let aside = rebuild::set_aside(data_dir).map_err(|source| RunError::File {
        what: "room for a new store",
        source,
    })?;
    let Some(aside) = aside else {
        return Ok(Start::Normal);
    };
    tracing::warn!(
        "this node begins again with an empty log: what it had is in {}",
        aside.display()
    );
    Ok(Start::Emptied)
}

/// Whether this node may start the log that it has. If not, it was noted that the next start sets it aside.
///
/// # Errors
/// Another process runs with the identity of this node, or the log cannot be read.
pub(super) async fn may_use_log(
    start: Start,
    kept: Option<Identity>,
    store: &Store,
    peering: &Arc<Peering>,
) -> Result<bool, RunError> {
    let Some(identity) = kept.filter(|kept| kept.cluster.is_some() && start == Start::Normal)
    else {
        return Ok(true);
    };
    let file = |what| move |source| RunError::File { what, source };
    let last = last_index(store.log())
        .await
        .map_err(file("sense of the log"))?;
    match cluster::look(peering.clone(), identity, last).await {
        Finding::Resume => Ok(true),
        Finding::Copied { address } => Err(RunError::Copied {
            node: identity.node,
            address,
        }),
        Finding::Lost {
            last_index,
            confirmed_index,
        } => {
            tracing::error!(
                last_index,
                confirmed_index,
                "this node has lost entries of the log that it had confirmed, as with an old copy of its disk: it begins again with what the cluster has"
            );
            note_rebuild(peering.data_dir())?;
            Ok(false)
        }
    }
}

/// Notes that the next start sets the store aside.
///
/// # Errors
/// The file cannot be written.
pub(super) fn note_rebuild(data_dir: &Path) -> Result<(), RunError> {
    let noted = rebuild::note(data_dir, SystemClock.wall_ms());
    noted.map_err(|source| RunError::File {
        what: "begin-again.json",
        source,
    })
}

/// Lets other nodes speak to the log; one that was emptied first gives up its vote.
///
/// # Errors
/// The directory cannot be changed.
pub(super) async fn open_log(
    start: Start,
    config: &Config,
    consensus: &Consensus,
    peering: &Arc<Peering>,
    answers: &Answers,
    behind: &Behind,
) -> Result<(), RunError> {
    let node = consensus.status().node;
    if start == Start::Emptied {
        let left = rebuild::leave_membership(peering, node, |why| behind.set(Some(why))).await;
        left.map_err(|source| RunError::File {
            what: "a new beginning",
            source,
        })?;
        tracing::info!("the cluster lets this node begin again");
        behind.set(None);
    }
    answers.set_log(consensus.clone(), peering.clone());
    let named = rendezvous::named(config);
    let finding = rendezvous::find_others(peering.clone(), consensus.clone(), node, named);
    peering.spawn(finding);
    Ok(())
}

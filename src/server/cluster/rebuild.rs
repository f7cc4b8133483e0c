//! Rebuilds a member that has lost Raft log entries: its store is set aside, and it restarts as an empty
//! learner.
//!
//! The node may have acknowledged the lost entries, so the leader may still count it as having a copy of them. The
//! leader therefore removes the node from the membership first.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::log_limiter::FOR_TEN_SECONDS;
use ampora_ids::NodeId;
use ampora_raft::{PeerNetwork, ProposeError, RaftRequest};
use ampora_storage::store::{OpenError, check_empty};
use serde::{Deserialize, Serialize};

use super::peering::Peering;

/// The marker file that declares the store unusable until the leader has removed this node from the membership.
const SCHEDULED_FILE: &str = "begin-again.json";

/// The marker file that replaces [`SCHEDULED_FILE`] until the node has received the log again.
const CATCHING_UP_FILE: &str = "catching-up.json";

/// The directory that holds the Raft log and the replicated state.
const STORE_DIR: &str = "store";

/// The name prefix of a store that was set aside. Only the latest such store is kept, because the other members have
/// the data.
const ASIDE_PREFIX: &str = "set-aside-store-";

/// The time limit for a removal request. The leader must commit two membership changes and an entry to answer it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The pause between rounds of requests to all members.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug, Serialize, Deserialize)]
struct RebuildMarker {
    /// The number in the name of the old store.
    #[serde(rename = "noted_ms")]
    number: u64,
}

/// Schedules a rebuild for the next start. `number` must differ from that of the previous rebuild.
///
/// # Errors
/// Fails if the marker file cannot be written.
pub fn schedule(data_dir: &Path, number: u64) -> io::Result<()> {
    let marker = RebuildMarker { number };
    let bytes = serde_json::to_vec(&marker).map_err(io::Error::from)?;
    ampora_files::replace(&data_dir.join(SCHEDULED_FILE), &bytes)
}

/// Sets the store aside if a rebuild is scheduled, and returns its new path. Call this before
/// opening the store. It can be repeated after a crash.
///
/// # Errors
/// Fails if the directory cannot be changed or the marker file is damaged.
pub fn set_aside(data_dir: &Path) -> io::Result<Option<PathBuf>> {
    let bytes = match std::fs::read(data_dir.join(SCHEDULED_FILE)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    if matches!(check_empty(data_dir), Err(OpenError::Locked { .. })) {
        // Opening the store will report the process that holds the lock.
        return Ok(None);
    }
    let marker: RebuildMarker = serde_json::from_slice(&bytes).map_err(io::Error::from)?;
    let name = format!("{ASIDE_PREFIX}{}", marker.number);
    let from = data_dir.join(STORE_DIR);
    let to = data_dir.join(&name);
    // If the target exists, the old store was moved before a crash. Any store at `from` is then new, and can stay
    // because the node has not acknowledged any entries with it.
    if !to.try_exists()? && from.try_exists()? {
        ampora_files::rename(&from, &to)?;
    }
    remove_older_stores(data_dir, &name)?;
    ampora_files::sync_directory(data_dir)?;
    Ok(Some(to))
}

fn remove_older_stores(data_dir: &Path, name_to_keep: &str) -> io::Result<()> {
    for entry in std::fs::read_dir(data_dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(ASIDE_PREFIX) && name != name_to_keep {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Repeatedly asks the other members to remove this node from the membership until the leader has done so, then renames
/// the marker file. `report_failure` receives the reason for each failed round.
///
/// # Errors
/// Fails if the marker file cannot be renamed.
pub async fn leave_membership(peering: &Arc<Peering>, node: NodeId, report_failure: impl Fn(String)) -> io::Result<()> {
    loop {
        let peers = peering.peers.clone();
        let members = peering.addresses().into_keys();
        let others: Vec<NodeId> = members.filter(|other| *other != node).collect();
        // A connection stays on the runtime that opened it. Use the Raft runtime, because Raft reuses the connections.
        let request = peering.runtime().spawn(async move { request_removal(&peers, &others).await });
        let Err(why) = request.await.map_err(io::Error::other)? else {
            break;
        };
        let text = format!(
            "this node has lost entries of the log that it had confirmed, and is waiting for \
             the leader to allow a rebuild: {why}"
        );
        tracing::warn!(suppressed = FOR_TEN_SECONDS, "{text}");
        report_failure(text);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let data_dir = peering.data_dir();
    ampora_files::rename(&data_dir.join(SCHEDULED_FILE), &data_dir.join(CATCHING_UP_FILE))
}

/// Returns `true` between [`schedule`] and the end of [`leave_membership`].
pub(crate) fn is_scheduled(data_dir: &Path) -> bool {
    data_dir.join(SCHEDULED_FILE).is_file()
}

/// Returns `true` between [`schedule`] and [`finish`], even across restarts. Also returns `true` if the marker files
/// cannot be checked.
pub fn is_unfinished(data_dir: &Path) -> bool {
    let exists = |name| data_dir.join(name).try_exists().unwrap_or(true);
    exists(SCHEDULED_FILE) || exists(CATCHING_UP_FILE)
}

/// Ends the rebuild of a node that has caught up.
///
/// # Errors
/// Fails if the marker file cannot be removed.
pub fn finish(data_dir: &Path) -> io::Result<()> {
    std::fs::remove_file(data_dir.join(CATCHING_UP_FILE))?;
    ampora_files::sync_directory(data_dir)
}

/// Asks each of the other members once to remove this node from the membership.
///
/// # Errors
/// Returns the reason if no member removed it.
pub async fn request_removal(network: &dyn PeerNetwork, others: &[NodeId]) -> Result<(), String> {
    let mut why = "no other member is known".to_owned();
    for other in others {
        let request = network.call(*other, RaftRequest::request_rebuild(), REQUEST_TIMEOUT);
        match request.await.map(|response| response.into_rebuild_result()) {
            Ok(Ok(())) => return Ok(()),
            // This member knows a leader, whose own answer is the better reason to report.
            Ok(Err(ProposeError::NotLeader { hint: Some(_), .. })) => {}
            Ok(Err(ProposeError::NotLeader { hint: None, .. })) => {
                "the cluster has no leader".clone_into(&mut why);
            }
            Ok(Err(error)) => why = error.to_string(),
            Err(error) => why = format!("node {}: {error}", other.0),
        }
    }
    Err(why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create_store(dir: &Path, text: &str) {
        std::fs::create_dir(dir.join(STORE_DIR)).unwrap();
        std::fs::write(dir.join(STORE_DIR).join("rows"), text).unwrap();
        std::fs::write(dir.join("format"), "ampora-data 1\n").unwrap();
    }

    #[test]
    fn a_store_is_set_aside_once_and_the_fresh_one_stays() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        create_store(dir, "old");
        assert_eq!(set_aside(dir).unwrap(), None, "no rebuild is scheduled");
        schedule(dir, 5).unwrap();
        let aside = set_aside(dir).unwrap().unwrap();
        assert_eq!(std::fs::read(aside.join("rows")).unwrap(), b"old");
        assert!(!dir.join(STORE_DIR).try_exists().unwrap());
        // Simulate a crash while the node waits for the leader.
        create_store(dir, "fresh");
        assert_eq!(set_aside(dir).unwrap(), Some(aside));
        assert_eq!(std::fs::read(dir.join(STORE_DIR).join("rows")).unwrap(), b"fresh");
    }

    #[test]
    fn only_the_last_store_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        for number in [5, 6] {
            create_store(dir, "old");
            schedule(dir, number).unwrap();
            set_aside(dir).unwrap();
        }
        let entries = std::fs::read_dir(dir).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let aside: Vec<_> = names.filter(|name| name.starts_with(ASIDE_PREFIX)).collect();
        assert_eq!(aside, ["set-aside-store-6"]);
    }
}

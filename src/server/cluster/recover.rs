//! Recovers a cluster: converts the data directory of a stopped member, so that it starts as a new single-node cluster.
//!
//! The new state is built beside the old one, by writing and restoring a backup. Renaming the new directory commits the
//! recovery. The old and new files are swapped afterwards. If the process crashes during the swap, the next start
//! completes it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ampora_base::config::Config;
use ampora_files::{rename, sync_directory};
use ampora_ids::NodeId;
use ampora_raft::RaftRequest;
use ampora_storage::backup::Header;
use ampora_storage::commit_mark;
use ampora_storage::replay::ReplayedStore;
use ampora_storage::restore::{NewCluster, VerifiedBackup};
use ampora_storage::store::{Store, StoreOptions, check_version, is_in_use};
use ampora_time::WallTime;
use anyhow::{Context, bail, ensure};
use futures_util::future::join_all;

use crate::identity::NodeIdentity;
use crate::peer::{AddressBook, PeerAnswer, PeerCall};
use crate::{Peering, Superseded, rebuild};

/// The name of the directory in which the new state is built.
const BUILDING_DIR: &str = "recovering";

/// The name to which [`BUILDING_DIR`] is renamed once the new state is complete.
const COMMITTED_DIR: &str = "recovered";

/// The subdirectory that receives the old files.
const PREVIOUS_DIR: &str = "previous";

/// The files that a recovery replaces.
const REPLACED_FILES: [&str; 4] = ["format", "peers.json", "identity.json", "store"];

/// The free disk space required to open a store for reading. It is small, so that a node with a nearly full disk can
/// still be backed up to another disk.
const READ_WATERMARK_BYTES: u64 = 8 * 1024 * 1024;

/// The time limit for another member to answer.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// The data directory of a node that is not running. It stays locked while this value exists.
#[derive(Debug)]
pub struct StoppedNode {
    /// The ID of the node.
    pub node: NodeId,
    /// The state after replaying every entry that the node has received.
    pub state: ReplayedStore,
    data_dir: PathBuf,
}

impl StoppedNode {
    /// Opens the data directory and replays its Raft log.
    ///
    /// # Errors
    /// Fails if the directory is in use, belongs to another user, or holds no complete fleet.
    pub fn open(config: &Config) -> anyhow::Result<Self> {
        let data_dir = config.node.data_dir.clone();
        check_version(&data_dir)?;
        let node = prepare_data_dir(config)?.node;
        ensure!(is_in_use(&data_dir) != Some(true), "node {node} is running: stop it first");
        ensure!(
            !rebuild::is_unfinished(&data_dir),
            "node {node} has discarded its log and has not caught up: use another node or a backup"
        );
        let options = StoreOptions { watermark_bytes: Some(READ_WATERMARK_BYTES), ..StoreOptions::default() };
        let state = ReplayedStore::new(Store::open(&data_dir, &options)?)?;
        ensure!(state.end.index > 0, "the store of node {node} is empty: use another node or a backup");
        ensure!(
            state.fleet.node(node).is_some(),
            "node {node} was removed or has never caught up: use another node or a backup"
        );
        Ok(Self { node, state, data_dir })
    }

    /// Like [`Self::open`], but first checks that the node's cluster has lost its quorum and needs a recovery.
    ///
    /// # Errors
    /// Also fails if the cluster has a quorum or was already recovered, or if any other member answers.
    pub async fn open_survivor(config: &Config) -> anyhow::Result<Self> {
        let identity = prepare_data_dir(config)?;
        let peering = Peering::new(config, None)?;
        // Fail if this node or one of its peers knows that the cluster has already been recovered.
        Superseded::check_marker(&config.node.data_dir)?;
        Superseded::check_peers(&peering, identity).await?;
        let answering = answering_members(&peering, identity.node).await?;
        let stopped = Self::open(config)?;
        let voters = &stopped.state.end.voters;
        let available_voters = voters.iter().filter(|id| **id == stopped.node || answering.contains(id)).count();
        // A node that has lost changes does not start, so its vote does not help.
        let marked_index = commit_mark::read(&config.node.data_dir, identity.cluster);
        let has_lost_changes = marked_index.is_ok_and(|index| stopped.state.end.index < index);
        ensure!(
            has_lost_changes || available_voters <= voters.len() / 2,
            "the cluster has a quorum with this node ({available_voters} of {} voters): start it instead",
            voters.len()
        );
        if let Some(node) = answering.first() {
            bail!("node {node} answers and may have more: stop it, and compare with --dry-run");
        }
        Ok(stopped)
    }

    /// Writes a backup.
    ///
    /// # Errors
    /// Fails if the store cannot be read or the output cannot be written.
    pub fn save(&self, out: impl io::Write, wall_time: WallTime) -> io::Result<()> {
        self.export("offline".to_owned(), out, wall_time)
    }

    fn export(&self, id: String, out: impl io::Write, wall_time: WallTime) -> io::Result<()> {
        let state = &self.state;
        state.export(&Header::new(id, &state.fleet, state.end.index, self.node, wall_time), out)
    }

    /// Founds a new cluster, identified by `lineage`. Returns the directory that holds the previous state.
    ///
    /// # Errors
    /// Fails if the disk is too full or cannot be written. The node then has either its old state or the new one.
    pub fn recover(self, lineage: u128, wall_time: WallTime) -> anyhow::Result<PathBuf> {
        let building_dir = self.data_dir.join(BUILDING_DIR);
        if building_dir.try_exists()? {
            fs::remove_dir_all(&building_dir)?;
        }
        if let Err(error) = self.build(&building_dir, lineage, wall_time) {
            drop(fs::remove_dir_all(&building_dir));
            return Err(error);
        }
        rename(&building_dir, &self.data_dir.join(COMMITTED_DIR))?;
        swap_files(&self.data_dir).context("the next start of the node completes the recovery")
    }

    /// Writes the data directory of the new cluster.
    fn build(&self, building_dir: &Path, lineage: u128, wall_time: WallTime) -> anyhow::Result<()> {
        let node = self.node;
        let end = &self.state.end;
        let members = self.state.fleet.peers().map(|peer| peer.id.0);
        let removed = Vec::from_iter(members.filter(|id| *id != node.0));
        // The audit record of the recovery shows this text as its target.
        let source = format!(
            "node {node} at index {} ({} unconfirmed) without nodes {removed:?}",
            end.index, end.unconfirmed_count
        );
        let mut backup = tempfile::tempfile_in(&self.data_dir)?;
        self.export(source, &backup, wall_time)?;
        io::Seek::rewind(&mut backup)?;
        let cluster = NewCluster { node, lineage, wall_time, is_survivor: true };
        VerifiedBackup::read(backup)?.restore(building_dir, cluster, &StoreOptions::default())?.finish()?;
        fs::create_dir(building_dir.join(PREVIOUS_DIR))?;
        NodeIdentity::member(node, lineage).write(building_dir)?;
        // The former members have higher Raft terms, so they must never be trusted again. Remove them from the address
        // book, but keep this node's own entry, so that the node still opens its peer listener.
        let book = AddressBook::load(&self.data_dir)?;
        let own_entry = book.get(node).map(|own| (node, own));
        book.set(own_entry.into_iter().collect());
        book.save(building_dir)?;
        Ok(sync_directory(building_dir)?)
    }
}

/// Checks that this process may change the data directory, completes an earlier recovery, and reads the identity.
fn prepare_data_dir(config: &Config) -> anyhow::Result<NodeIdentity> {
    let data_dir = &config.node.data_dir;
    let no_node = || format!("{} holds no node: name its directory with --data-dir", data_dir.display());
    // If another user, such as root, created the new files, the node would be unable to read them.
    let owner = fs::metadata(data_dir.join("peer.key")).with_context(no_node)?.uid();
    ensure!(owner == rustix::process::geteuid().as_raw(), "run this as the user of the node (uid {owner})");
    finish_interrupted(data_dir)?;
    NodeIdentity::read(data_dir, config.node.id)?.with_context(no_node)
}

/// Returns the other members that answer. Fails if one of them reports a leader with a quorum.
async fn answering_members(peering: &Peering, own: NodeId) -> anyhow::Result<BTreeSet<NodeId>> {
    let others = peering.addresses().into_keys().filter(|node| *node != own);
    let call = PeerCall::Raft(RaftRequest::member_state());
    let ask = async |node| (node, peering.peers.request(node, &call, PEER_TIMEOUT).await);
    let mut answering = BTreeSet::new();
    for (node, answer) in join_all(others.map(ask)).await {
        match answer {
            Ok(PeerAnswer::Raft(response)) => {
                let has_quorum = response.into_member_state().is_some_and(|state| state.has_leader);
                ensure!(!has_quorum, "node {node} reports that the cluster has a quorum");
                answering.insert(node);
            }
            Ok(PeerAnswer::Removed(_)) => bail!("node {node} reports that this node was removed"),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(answering)
}

/// Completes a recovery that was committed and then interrupted. Call this before opening the store.
pub fn finish_interrupted(data_dir: &Path) -> io::Result<()> {
    let is_pending = || data_dir.join(COMMITTED_DIR).is_dir();
    if is_pending() {
        let lock = File::open(data_dir.join("lock"))?;
        lock.try_lock()?;
        if is_pending() {
            swap_files(data_dir)?;
        }
    }
    Ok(())
}

/// Puts the new files in place and returns the directory that holds the old ones. Safe to call again after a crash.
fn swap_files(data_dir: &Path) -> io::Result<PathBuf> {
    let committed = data_dir.join(COMMITTED_DIR);
    let previous = committed.join(PREVIOUS_DIR);
    for name in REPLACED_FILES {
        let new = committed.join(name);
        let current = data_dir.join(name);
        if new.try_exists()? {
            if current.try_exists()? {
                rename(&current, &previous.join(name))?;
            }
            rename(&new, &current)?;
        }
    }
    let identity = NodeIdentity::read(data_dir, None).map_err(io::Error::other)?;
    let lineage = identity.and_then(|identity| identity.cluster).unwrap_or_default();
    let set_aside_dir = data_dir.join(format!("set-aside-before-{lineage:032x}"));
    if previous.try_exists()? {
        rename(&previous, &set_aside_dir)?;
    }
    fs::remove_dir_all(committed)?;
    Ok(set_aside_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_swap_is_completed_after_a_crash_at_any_step() {
        let (old, new) = (r#"{"node_id": 1}"#, r#"{"node_id": 2}"#);
        for steps in 0..=2 * REPLACED_FILES.len() {
            let home = tempfile::tempdir().unwrap();
            let (data, committed) = (home.path(), home.path().join(COMMITTED_DIR));
            fs::create_dir_all(committed.join(PREVIOUS_DIR)).unwrap();
            fs::write(data.join("lock"), "").unwrap();
            let mut renames = Vec::new();
            for name in REPLACED_FILES {
                fs::write(data.join(name), old).unwrap();
                fs::write(committed.join(name), new).unwrap();
                renames.push((data.join(name), committed.join(PREVIOUS_DIR).join(name)));
                renames.push((committed.join(name), data.join(name)));
            }
            for (from, to) in &renames[..steps] {
                rename(from, to).unwrap();
            }
            finish_interrupted(data).unwrap();
            let set_aside_dir = data.join(format!("set-aside-before-{:032}", 0));
            for name in REPLACED_FILES {
                assert_eq!(fs::read_to_string(data.join(name)).unwrap(), new);
                assert_eq!(fs::read_to_string(set_aside_dir.join(name)).unwrap(), old);
            }
            assert!(!committed.is_dir());
        }
    }
}

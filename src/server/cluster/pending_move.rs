//! Moves a standalone node, which is the only member of its own cluster, into another cluster.
//!
//! The running node joins, saves its new identity to a file and restarts. At the next start, it moves its old data into
//! an archive directory. That step can safely be repeated after a crash.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_ids::NodeId;
use ampora_storage::store::{OpenError, check_empty};
use ampora_storage_history::export::ExportMark;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::bootstrap::member_endpoints;
use super::join::JoiningNode;
use crate::identity::{IdentityError, NodeIdentity};
use crate::peer::{AddressBook, AddressBookError, JoinAccepted, KeyHash, PeerEndpoint};

/// The file that holds a pending move.
const MOVE_FILE: &str = "moving.json";

/// The files of the old cluster. The node's key is not archived, because it identifies the node in the new cluster.
const ARCHIVED_FILES: [&str; 6] =
    ["store", "bodies", "history", ExportMark::FILE_NAME, "history-gaps.json", "identity.json"];

/// An error in completing a move.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    /// The files of the old cluster could not be archived.
    #[error("cannot set aside the data that this node had before it joined")]
    Io(#[from] io::Error),
    /// The file of the pending move is damaged.
    #[error("{MOVE_FILE} is damaged: remove it to stay standalone, or join again")]
    Damaged(#[source] serde_json::Error),
    /// The new identity could not be saved.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The address book could not be saved.
    #[error(transparent)]
    Book(#[from] AddressBookError),
}

/// A pending move: this node's identity and peers in the new cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingMove {
    node_id: u64,
    cluster_id: u128,
    members: Vec<StoredMember>,
    /// The wall-clock time of the join. It becomes part of the name of the archive directory.
    #[serde(rename = "noted_ms")]
    noted_at: WallTime,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredMember {
    node_id: u64,
    address: Arc<str>,
    key: KeyHash,
}

impl PendingMove {
    /// Creates a pending move from the response to a join request.
    #[must_use]
    pub fn new(joined: &JoinAccepted, joining_node: &JoiningNode, wall_time: WallTime) -> Self {
        let entries = member_endpoints(joined, joining_node).into_iter();
        let members = entries.map(|(node, endpoint)| StoredMember {
            node_id: node.0,
            address: endpoint.address,
            key: endpoint.key,
        });
        Self { node_id: joined.node.0, cluster_id: joined.cluster_id, members: members.collect(), noted_at: wall_time }
    }

    /// Saves the move for the next start.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        let bytes = serde_json::to_vec(self).map_err(io::Error::from)?;
        ampora_files::replace(&data_dir.join(MOVE_FILE), &bytes)
    }

    /// Completes a pending move, if any, and returns the path of the old data. Call this before
    /// opening the store.
    ///
    /// # Errors
    /// Fails if the directory cannot be changed or the file is damaged.
    pub fn finish(data_dir: &Path) -> Result<Option<PathBuf>, MoveError> {
        let bytes = match std::fs::read(data_dir.join(MOVE_FILE)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if matches!(check_empty(data_dir), Err(OpenError::Locked { .. })) {
            // Another process uses the directory, so leave it alone. Opening the store will report that process.
            return Ok(None);
        }
        let pending: Self = serde_json::from_slice(&bytes).map_err(MoveError::Damaged)?;
        let archive_dir = data_dir.join(format!("set-aside-{}", pending.noted_at.as_ms()));
        let archive_exists = archive_dir.is_dir();
        if !archive_exists {
            std::fs::create_dir(&archive_dir)?;
        }
        for name in ARCHIVED_FILES {
            let from = data_dir.join(name);
            let to = archive_dir.join(name);
            // If the target exists, an interrupted attempt has already archived the old file, and any file at `from`
            // belongs to the new cluster.
            if !to.try_exists()? && from.try_exists()? {
                ampora_files::rename(&from, &to)?;
            }
        }
        pending.install(data_dir)?;
        std::fs::remove_file(data_dir.join(MOVE_FILE))?;
        ampora_files::sync_directory(data_dir)?;
        Ok(Some(archive_dir))
    }

    /// Writes the address book and the identity for the new cluster.
    fn install(self, data_dir: &Path) -> Result<(), MoveError> {
        let entries = self.members.into_iter().map(|member| {
            let endpoint = PeerEndpoint { address: member.address, key: member.key };
            (NodeId(member.node_id), endpoint)
        });
        let book = AddressBook::new();
        book.set(entries.collect::<BTreeMap<_, _>>());
        book.save(data_dir)?;
        let identity = NodeIdentity::joining(NodeId(self.node_id), self.cluster_id);
        Ok(identity.write(data_dir)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::{MemberAddress, NodeKey};

    fn path_exists(path: &Path) -> bool {
        path.try_exists().unwrap()
    }

    fn joined() -> JoinAccepted {
        JoinAccepted {
            node: NodeId(3),
            cluster_id: 0xa1,
            members: vec![MemberAddress { node: NodeId(1), key: [7; 32], address: "127.0.0.1:4322".into() }],
        }
    }

    fn joining_node() -> JoiningNode {
        let dir = tempfile::tempdir().unwrap();
        JoiningNode {
            key: Arc::new(NodeKey::load_or_generate(dir.path()).unwrap()),
            address: "127.0.0.3:4322".into(),
            name: "n".into(),
            requested_id: None,
        }
    }

    fn standalone_dir() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("store")).unwrap();
        std::fs::write(dir.path().join("store/rows"), "old").unwrap();
        std::fs::write(dir.path().join("format"), "ampora-data 1\n").unwrap();
        std::fs::write(dir.path().join("peer.key"), "key").unwrap();
        NodeIdentity::founder(None).write(dir.path()).unwrap();
        dir
    }

    #[test]
    fn nothing_changes_without_a_pending_move() {
        let dir = standalone_dir();
        assert_eq!(PendingMove::finish(dir.path()).unwrap(), None);
        assert!(path_exists(&dir.path().join("store/rows")));
    }

    #[test]
    fn old_data_is_set_aside_and_the_new_identity_is_stored() {
        let dir = standalone_dir();
        PendingMove::new(&joined(), &joining_node(), WallTime::from_ms(5)).save(dir.path()).unwrap();
        let archive_dir = PendingMove::finish(dir.path()).unwrap().unwrap();
        assert_eq!(std::fs::read(archive_dir.join("store/rows")).unwrap(), b"old");
        assert!(path_exists(&archive_dir.join("identity.json")));
        assert!(!path_exists(&dir.path().join("store")) && path_exists(&dir.path().join("peer.key")));
        let identity = NodeIdentity::read(dir.path(), None).unwrap().unwrap();
        assert_eq!((identity.node, identity.cluster), (NodeId(3), Some(0xa1)));
        let book = AddressBook::load(dir.path()).unwrap();
        assert_eq!(book.get(NodeId(1)).unwrap().key, [7; 32]);
        assert_eq!(&*book.get(NodeId(3)).unwrap().address, "127.0.0.3:4322");
        assert_eq!(PendingMove::finish(dir.path()).unwrap(), None);
    }

    #[test]
    fn an_interrupted_move_is_finished_at_the_next_start() {
        let dir = standalone_dir();
        PendingMove::new(&joined(), &joining_node(), WallTime::from_ms(5)).save(dir.path()).unwrap();
        let saved_move = std::fs::read(dir.path().join(MOVE_FILE)).unwrap();
        let archive_dir = PendingMove::finish(dir.path()).unwrap().unwrap();
        // Simulate a crash after the new identity was written, but before the file was removed.
        std::fs::write(dir.path().join(MOVE_FILE), saved_move).unwrap();
        assert_eq!(PendingMove::finish(dir.path()).unwrap(), Some(archive_dir.clone()));
        let identity = NodeIdentity::read(dir.path(), None).unwrap().unwrap();
        assert_eq!(identity.node, NodeId(3));
        let old = std::fs::read_to_string(archive_dir.join("identity.json")).unwrap();
        assert!(old.contains("\"node_id\":1"), "{old}");
    }
}

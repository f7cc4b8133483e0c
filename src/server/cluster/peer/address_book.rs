//! The addresses and keys of peers. They are stored outside the Raft log, because a starting node must reach its peers
//! before it can catch up.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use ampora_ids::NodeId;
use arc_swap::ArcSwap;
use serde::{Deserialize, Serialize};

use super::key::KeyHash;

/// The name of the address book's file in the data directory.
const BOOK_FILE: &str = "peers.json";

/// The maximum file size in bytes, enough for 1000 nodes with the longest addresses.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The address and key of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerEndpoint {
    /// The `host:port` of the node's peer listener.
    pub address: Arc<str>,
    /// The hash of the node's public key.
    pub key: KeyHash,
}

/// The addresses and keys of all peers. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct AddressBook {
    endpoints: Arc<ArcSwap<BTreeMap<NodeId, PeerEndpoint>>>,
}

/// An error in loading or saving the address book.
#[derive(Debug, thiserror::Error)]
pub enum AddressBookError {
    /// The file cannot be read or written.
    #[error("cannot read or write the peer addresses in {BOOK_FILE}")]
    Io(#[from] io::Error),
    /// The file cannot be parsed.
    #[error("{BOOK_FILE} is damaged")]
    Damaged(#[source] serde_json::Error),
    /// The file contains an invalid key hash.
    #[error("{BOOK_FILE} is damaged: `{0}` is not a key hash")]
    InvalidKey(String),
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredPeer {
    node_id: u64,
    address: Arc<str>,
    key: String,
}

impl AddressBook {
    /// Creates an empty address book.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns all entries.
    pub fn all(&self) -> Arc<BTreeMap<NodeId, PeerEndpoint>> {
        self.endpoints.load_full()
    }

    /// Returns the entry of one node.
    pub fn get(&self, node: NodeId) -> Option<PeerEndpoint> {
        self.endpoints.load().get(&node).cloned()
    }

    /// Replaces all entries. If a node's entry changes, the next call to that node opens a new connection.
    pub fn set(&self, endpoints: BTreeMap<NodeId, PeerEndpoint>) {
        self.endpoints.store(Arc::new(endpoints));
    }

    /// Loads the address book, which is empty if the file does not exist. This function blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the file is unreadable or damaged.
    pub fn load(data_dir: &Path) -> Result<Self, AddressBookError> {
        let mut bytes = Vec::new();
        match std::fs::File::open(data_dir.join(BOOK_FILE)) {
            Ok(file) => io::Read::read_to_end(&mut io::Read::take(file, FILE_BYTES_MAX), &mut bytes)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::new()),
            Err(error) => return Err(error.into()),
        };
        let stored_peers: Vec<StoredPeer> = serde_json::from_slice(&bytes).map_err(AddressBookError::Damaged)?;
        let mut endpoints = BTreeMap::new();
        for peer in stored_peers {
            let mut key = KeyHash::default();
            if hex::decode_to_slice(&peer.key, &mut key).is_err() {
                return Err(AddressBookError::InvalidKey(peer.key));
            }
            let address = peer.address;
            endpoints.insert(NodeId(peer.node_id), PeerEndpoint { address, key });
        }
        let book = Self::new();
        book.set(endpoints);
        Ok(book)
    }

    /// Saves the address book. This function blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, data_dir: &Path) -> Result<(), AddressBookError> {
        let endpoints = self.all();
        let stored_peers: Vec<StoredPeer> = endpoints
            .iter()
            .map(|(node, endpoint)| StoredPeer {
                node_id: node.0,
                address: endpoint.address.clone(),
                key: hex::encode(endpoint.key),
            })
            .collect();
        let bytes = serde_json::to_vec_pretty(&stored_peers).map_err(io::Error::from)?;
        Ok(ampora_files::replace(&data_dir.join(BOOK_FILE), &bytes)?)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_saved_book_loads_again() {
        let dir = tempfile::tempdir().unwrap();
        assert!(AddressBook::load(dir.path()).unwrap().all().is_empty());
        let book = AddressBook::new();
        let endpoint = |port: u16, key| PeerEndpoint { address: format!("node.example:{port}").into(), key: [key; 32] };
        book.set([(NodeId(1), endpoint(1, 7)), (NodeId(9), endpoint(2, 8))].into());
        book.save(dir.path()).unwrap();
        book.set([(NodeId(9), endpoint(3, 8))].into());
        book.save(dir.path()).unwrap();
        let loaded = AddressBook::load(dir.path()).unwrap();
        assert_eq!(*loaded.all(), *book.all());
        let file = std::fs::metadata(dir.path().join(BOOK_FILE)).unwrap();
        assert_eq!(file.permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_damaged_book_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let truncated = "[{\"node_id\": 1,";
        let short_key = "[{\"node_id\": 1, \"address\": \"a:1\", \"key\": \"00\"}]";
        for text in [truncated, short_key] {
            std::fs::write(dir.path().join(BOOK_FILE), text).unwrap();
            let error = AddressBook::load(dir.path()).expect_err("the file should be rejected");
            assert!(error.to_string().contains(BOOK_FILE), "{error}");
        }
    }
}

//! Reads and writes the files that identify a node. `identity.json` stores the node ID and cluster ID, and `node.json`
//! stores the addresses of the running node. Neither is part of the Raft log.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

/// The file with the node's permanent ID. A node that starts with an empty disk never reuses an ID.
const IDENTITY_FILE: &str = "identity.json";

/// The default ID of the first node.
pub const FOUNDER_ID: u64 = 1;

/// The file with the process ID and the bound addresses. It exists while the node is running.
const RUNNING_FILE: &str = "node.json";

#[derive(Debug, Serialize, Deserialize)]
struct StoredIdentity {
    node_id: u64,
    /// 32 hexadecimal digits. Absent before the cluster is founded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster_id: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_joining: bool,
}

/// The persistent identity of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    pub node: NodeId,
    /// The ID of the node's cluster, once it is known. This ID is also called the lineage.
    pub cluster: Option<u128>,
    /// Whether the cluster has accepted the node, but the node has not completed a start in it yet.
    pub(crate) is_joining: bool,
}

/// The contents of `node.json`, which is written when the node is ready and removed when it stops.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunningNode {
    pub pid: u32,
    pub node_id: u64,
    /// The program's version.
    pub version: String,
    /// The bound address of the OpAMP listener.
    pub opamp_address: SocketAddr,
    /// The bound address of the admin listener.
    pub admin_address: SocketAddr,
    /// The bound address of the metrics listener, if `metrics.listen` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_address: Option<SocketAddr>,
    /// The certificate file of the admin listener, if it uses TLS. Clients on this machine trust
    /// exactly that certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin_certificate: Option<PathBuf>,
}

/// An error in reading or writing the node's identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The file cannot be read or written.
    #[error("cannot read or write the node's identity in {IDENTITY_FILE}")]
    Io(#[from] io::Error),
    /// The file cannot be parsed.
    #[error("{IDENTITY_FILE} is damaged")]
    Damaged(#[source] serde_json::Error),
    /// The cluster ID in the file is invalid.
    #[error("{IDENTITY_FILE} is damaged: `{0}` is not a cluster ID")]
    InvalidClusterId(String),
    /// The configured node ID differs from the stored one.
    #[error("node.id is {configured}, but this data directory belongs to node {stored}")]
    NodeIdMismatch {
        /// The configured node ID.
        configured: u64,
        /// The stored node ID.
        stored: u64,
    },
}

impl NodeIdentity {
    /// Reads the identity, or returns `None` for a new data directory.
    ///
    /// # Errors
    /// Fails if the file is unreadable or damaged, or its node ID differs from `configured_id`.
    pub fn read(data_dir: &Path, configured_id: Option<u64>) -> Result<Option<Self>, IdentityError> {
        let bytes = match std::fs::read(data_dir.join(IDENTITY_FILE)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let stored: StoredIdentity = serde_json::from_slice(&bytes).map_err(IdentityError::Damaged)?;
        let id = stored.node_id;
        if let Some(configured) = configured_id.filter(|configured| *configured != id) {
            return Err(IdentityError::NodeIdMismatch { configured, stored: id });
        }
        let cluster = stored.cluster_id.map(|text| {
            let is_hex = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
            let number = u128::from_str_radix(&text, 16);
            number.ok().filter(|number| is_hex && *number != 0).ok_or(IdentityError::InvalidClusterId(text))
        });
        Ok(Some(Self { node: NodeId(id), cluster: cluster.transpose()?, is_joining: stored.is_joining }))
    }

    /// Stores the identity durably.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write(&self, data_dir: &Path) -> Result<(), IdentityError> {
        let cluster_id = self.cluster.map(|cluster| format!("{cluster:032x}"));
        let stored = StoredIdentity { node_id: self.node.0, cluster_id, is_joining: self.is_joining };
        let bytes = serde_json::to_vec(&stored).map_err(io::Error::from)?;
        Ok(ampora_files::replace(&data_dir.join(IDENTITY_FILE), &bytes)?)
    }

    /// Returns the identity of a node that is about to found a cluster. The ID defaults to 1.
    #[must_use]
    pub fn founder(configured_id: Option<u64>) -> Self {
        Self { node: NodeId(configured_id.unwrap_or(FOUNDER_ID)), cluster: None, is_joining: false }
    }

    /// Returns the identity of a node that `cluster` has accepted, and that has yet to receive the log.
    #[must_use]
    pub fn joining(node: NodeId, cluster: u128) -> Self {
        Self { node, cluster: Some(cluster), is_joining: true }
    }

    /// Returns the identity of a node whose store holds the log of `cluster`.
    #[must_use]
    pub fn member(node: NodeId, cluster: u128) -> Self {
        Self { node, cluster: Some(cluster), is_joining: false }
    }

    /// Returns `true` if the node has stored log entries before, so that an empty store means that it has lost them.
    pub fn has_had_log(self) -> bool {
        self.cluster.is_some() && !self.is_joining
    }
}

impl RunningNode {
    /// Writes `node.json`, which signals that the node is ready.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write(&self, data_dir: &Path) -> io::Result<()> {
        let bytes = serde_json::to_vec_pretty(self).map_err(io::Error::from)?;
        ampora_files::replace(&data_dir.join(RUNNING_FILE), &bytes)
    }

    /// Removes `node.json`, so that clients do not read stale addresses.
    ///
    /// # Errors
    /// Fails if the file exists and cannot be removed.
    pub fn remove(data_dir: &Path) -> io::Result<()> {
        match std::fs::remove_file(data_dir.join(RUNNING_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_id_is_kept_and_must_match_the_configured_id() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(NodeIdentity::read(dir.path(), Some(4)).unwrap(), None);
        let founder = NodeIdentity::founder(Some(4));
        founder.write(dir.path()).unwrap();
        assert_eq!(NodeIdentity::read(dir.path(), None).unwrap(), Some(founder));
        let error = NodeIdentity::read(dir.path(), Some(5)).expect_err("a different ID should be rejected");
        assert!(error.to_string().contains("belongs to node 4"), "{error}");
    }

    #[test]
    fn only_a_member_has_had_a_log() {
        let dir = tempfile::tempdir().unwrap();
        let has_had_log = |identity: NodeIdentity| {
            identity.write(dir.path()).unwrap();
            NodeIdentity::read(dir.path(), None).unwrap().unwrap().has_had_log()
        };
        assert!(!has_had_log(NodeIdentity::founder(None)));
        assert!(!has_had_log(NodeIdentity::joining(NodeId(2), 7)));
        assert!(has_had_log(NodeIdentity::member(NodeId(2), 7)));
    }

    #[test]
    fn cluster_id_is_optional_and_validated() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(IDENTITY_FILE);
        std::fs::write(&file, br#"{"node_id":7}"#).unwrap();
        let old = NodeIdentity::read(dir.path(), None).unwrap();
        assert_eq!(old, Some(NodeIdentity::founder(Some(7))));
        let member = NodeIdentity::member(NodeId(7), 0xa1);
        member.write(dir.path()).unwrap();
        let read = NodeIdentity::read(dir.path(), Some(7)).unwrap();
        assert_eq!(read, Some(member));
        for bad in ["", "zz", "1", "00000000000000000000000000000000", "+0000000000000000000000000000001"] {
            let text = format!(r#"{{"node_id":7,"cluster_id":"{bad}"}}"#);
            std::fs::write(&file, text).unwrap();
            let read = NodeIdentity::read(dir.path(), None);
            assert!(matches!(&read, Err(IdentityError::InvalidClusterId(id)) if id == bad), "{read:?}");
        }
    }
}

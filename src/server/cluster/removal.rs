//! Asks peers whether this node was removed while it was away, or whether its cluster was recovered without it.
//!
//! A peer answers the `Hello` call of a removed node with a removal notice.
//!
//! A recovery creates a new cluster from the Raft log of one member, the survivor. The survivor keeps its key and
//! answers the other members with a removal notice that names the new cluster. Those members can still form a majority
//! of their old cluster, so having a quorum does not rule out a recovery.
//!
//! A member stores the notice of a recovery, so that later starts fail even if the survivor is unreachable.

use std::path::Path;
use std::time::Duration;

use ampora_ids::NodeId;
use futures_util::future::join_all;

use super::identity::NodeIdentity;
use super::join::hello_request;
use super::peer::removal_at;
use super::peering::Peering;

/// The marker file that keeps a node from starting with this data directory.
const MARKER_FILE: &str = "superseded.json";

/// The time limit for a peer to answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a node no longer belongs to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    /// The cluster has removed the node.
    Removed,
    /// An operator has recovered the cluster without the node.
    Superseded,
}

/// The error of a node whose cluster was recovered on another node, without this one.
#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster was recovered without this node (see {MARKER_FILE}): join with an empty data directory; \
     `ampora cluster backup save --offline` can still read this one"
)]
pub struct Superseded;

impl Superseded {
    /// Checks that the data directory contains no stored notice of a recovery.
    ///
    /// # Errors
    /// Fails if a notice is stored.
    pub fn check_marker(data_dir: &Path) -> Result<(), Self> {
        if data_dir.join(MARKER_FILE).is_file() { Err(Self) } else { Ok(()) }
    }

    /// Asks all peers whether they have recovered the cluster, and stores the notice if one has.
    ///
    /// # Errors
    /// Fails if one of them has recovered the cluster.
    pub async fn check_peers(peering: &Peering, identity: NodeIdentity) -> Result<(), Self> {
        match ask_peers(peering, identity, |_| true).await {
            Some(Exclusion::Superseded) => Err(Self),
            Some(Exclusion::Removed) | None => Ok(()),
        }
    }
}

/// Asks the selected peers for a removal notice, and stores the notice of a recovery. A node that does not know its
/// cluster yet asks no peer.
pub(super) async fn ask_peers(
    peering: &Peering,
    identity: NodeIdentity,
    is_selected: impl Fn(NodeId) -> bool,
) -> Option<Exclusion> {
    let cluster = identity.cluster?;
    let mut peers = peering.endpoints();
    peers.retain(|node, _| *node != identity.node && is_selected(*node));
    let calls = peers.into_iter().map(|(node, peer)| async move {
        let notice = removal_at(&peer, &peering.key, hello_request(cluster), CALL_TIMEOUT).await?;
        (notice.node == identity.node).then_some((node, notice.cluster_id))
    });
    let notices: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
    // A notice from the same cluster is an ordinary removal, not a recovery.
    let Some((survivor, new_cluster_id)) = notices.iter().find(|(_, id)| *id != cluster) else {
        return (!notices.is_empty()).then_some(Exclusion::Removed);
    };
    let notice = serde_json::json!({"node_id": survivor.0, "cluster_id": format!("{new_cluster_id:032x}")});
    tracing::error!(peer.id = survivor.0, "another node has recovered the cluster without this one");
    if let Err(error) = ampora_files::replace(&peering.data_dir().join(MARKER_FILE), notice.to_string().as_bytes()) {
        tracing::error!(%error, "{MARKER_FILE} could not be written");
    }
    Some(Exclusion::Superseded)
}

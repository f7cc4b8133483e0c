//! Stops members of a cluster that was recovered without them.
//!
//! A recovery creates a new cluster from the log of one member, the survivor. The survivor keeps its key and
//! answers the other members with a removal notice that names the new cluster. Those members can still form a majority
//! of their old cluster, so having a quorum does not rule out a recovery.
//!
//! Before it starts, a member asks all peers for such a notice. While running, it asks the peers that are not live,
//! or all peers if it has no quorum. The member stores any notice that it receives, so that later starts fail even if
//! the survivor is unreachable.

use std::path::Path;
use std::time::Duration;

use ampora_ids::NodeId;
use ampora_raft::Consensus;
use futures_util::future::join_all;

use super::identity::NodeIdentity;
use super::join::hello_request;
use super::peer::removal_at;
use super::peering::Peering;

/// The marker file that keeps a node from starting with this data directory.
const MARKER_FILE: &str = "superseded.json";

/// The interval between rounds, and the timeout of each call.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);

/// The error of a node whose cluster was recovered on another node, without this one.
#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster was recovered without this node (see {MARKER_FILE}): join with an empty data directory; \
     `ampora backup save --offline` can still read this one"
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

    /// Asks the selected peers whether they have recovered the cluster, and stores the notice if one has.
    ///
    /// # Errors
    /// Fails if one of them has recovered the cluster.
    pub async fn check_peers(
        peering: &Peering,
        identity: NodeIdentity,
        is_selected: impl Fn(NodeId) -> bool,
    ) -> Result<(), Self> {
        let Some(cluster) = identity.cluster else {
            return Ok(());
        };
        let mut peers = peering.endpoints();
        peers.retain(|node, _| *node != identity.node && is_selected(*node));
        let calls = peers.into_iter().map(|(node, peer)| async move {
            let notice = removal_at(&peer, &peering.key, hello_request(cluster), ROUND_INTERVAL).await?;
            // A notice from the same cluster is an ordinary removal, not a recovery.
            (notice.node == identity.node && notice.cluster_id != cluster).then_some((node, notice.cluster_id))
        });
        let Some((survivor, new_cluster_id)) = join_all(calls).await.into_iter().flatten().next() else {
            return Ok(());
        };
        let notice = serde_json::json!({"node_id": survivor.0, "cluster_id": format!("{new_cluster_id:032x}")});
        tracing::error!(peer.id = survivor.0, "another node has recovered the cluster without this one");
        if let Err(error) = ampora_files::replace(&peering.data_dir().join(MARKER_FILE), notice.to_string().as_bytes())
        {
            tracing::error!(%error, "{MARKER_FILE} could not be written");
        }
        Err(Self)
    }

    /// Completes when a peer reports that it has recovered the cluster.
    pub(super) async fn wait(peering: &Peering, consensus: &Consensus, node: NodeId) {
        loop {
            tokio::time::sleep(ROUND_INTERVAL).await;
            let (view, has_quorum) = (consensus.view(), consensus.status().quorum);
            // The lineage is the cluster ID. It is 0 until this node has received it.
            let cluster = Some(view.fleet.meta().lineage).filter(|lineage| *lineage != 0);
            let should_ask = |peer| !has_quorum || view.fleet.node(peer).is_none_or(|peer| !peer.live);
            if Self::check_peers(peering, NodeIdentity { node, cluster }, should_ask).await.is_err() {
                return;
            }
        }
    }
}

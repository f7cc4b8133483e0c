//! Detects that this node was removed while it was offline.
//!
//! A node without a quorum sends a `Hello` call to its known peers, which answer a removed node with a
//! removal notice.

use std::time::Duration;

use ampora_ids::NodeId;
use ampora_raft::Consensus;
use futures_util::future::join_all;

use super::join::hello_request;
use super::peering::Peering;
use super::superseded::Superseded;
use crate::identity::NodeIdentity;
use crate::peer::{PeerAnswer, PeerCall, RemovalNotice};

/// The interval between rounds, and the timeout of each call.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);

/// The number of peers contacted per round. The next round continues with the others.
const PEERS_PER_ROUND: usize = 8;

/// Completes when a member reports that this node was removed, or that an operator has recovered the cluster without
/// this node.
pub async fn wait_for_removal(peering: &Peering, consensus: &Consensus, identity: NodeIdentity) {
    tokio::select! {
        () = wait_for_notice(peering, consensus, identity) => {}
        () = Superseded::wait(peering, consensus, identity.node) => {}
    }
}

async fn wait_for_notice(peering: &Peering, consensus: &Consensus, identity: NodeIdentity) {
    let mut interval = tokio::time::interval(ROUND_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut round = 0;
    loop {
        interval.tick().await;
        if consensus.status().quorum {
            continue;
        }
        // The fleet's lineage is the cluster ID. It is needed if the identity file does not have that ID yet.
        let lineage = consensus.view().fleet.meta().lineage;
        let cluster = identity.cluster.unwrap_or(lineage);
        let addresses = peering.addresses();
        let others: Vec<NodeId> = addresses.into_keys().filter(|id| *id != identity.node).collect();
        let selected = others.iter().cycle().skip(round * PEERS_PER_ROUND);
        let selected = selected.take(others.len().min(PEERS_PER_ROUND));
        round = (round + 1) % others.len().max(1);
        let call = PeerCall::Hello(hello_request(cluster));
        let responses = join_all(selected.map(|node| peering.peers.request(*node, &call, ROUND_INTERVAL))).await;
        let expected = RemovalNotice { cluster_id: cluster, node: identity.node };
        let is_expected_notice = |response| matches!(response, Ok(PeerAnswer::Removed(notice)) if notice == expected);
        if responses.into_iter().any(is_expected_notice) {
            tracing::error!(
                node = identity.node.0,
                "this node was removed from cluster {cluster:032x} while it was away"
            );
            return;
        }
    }
}

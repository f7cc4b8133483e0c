//! Finds members whose addresses have changed.
//!
//! A node without a quorum announces its own address to each member, at the last known address and at `cluster.join`.
//! Members are identified by their keys, not by addresses.

use std::sync::Arc;
use std::time::Duration;

use ampora_raft::consensus::Consensus;
use ampora_raft::ids::NodeId;
use futures_util::future::{join, join_all};

use super::peering::Peering;
use super::token::JoinToken;
use crate::cluster::peer::{KeyHash, MemberAddress, announce_address};
use crate::config::{Config, JoinBy};

/// The interval between rounds, and the timeout of each call.
const PERIOD: Duration = Duration::from_secs(2);

/// The number of rounds without a quorum between warnings.
const ROUNDS_PER_WARNING: u32 = 10;

/// Returns the addresses in `cluster.join`, which are tried in addition to the last known ones.
#[must_use]
pub fn configured_addresses(config: &Config) -> Vec<Arc<str>> {
    match &config.cluster.join {
        Some(JoinBy::Address(address)) => vec![address.as_str().into()],
        // A member no longer needs its token, so an obsolete one is not an error.
        Some(JoinBy::Token(text)) => {
            let token = JoinToken::decode(text.expose());
            token.map(|token| token.addresses).unwrap_or_default()
        }
        None => Vec::new(),
    }
}

/// Announces this node's address while it has no quorum. Runs until it is dropped.
pub async fn discover_peers(
    peering: Arc<Peering>,
    consensus: Consensus,
    node: NodeId,
    named: Vec<Arc<str>>,
) {
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut rounds = 0_u32;
    loop {
        tick.tick().await;
        if consensus.status().quorum {
            rounds = 0;
            continue;
        }
        // There is no address to announce while the peer listener is closed.
        let Some(own) = peering.own(node).await else {
            continue;
        };
        for member in announce(&peering, node, &own.address, &named).await {
            if member.node != node {
                peering
                    .clone()
                    .update_address(member.node, member.key, member.address)
                    .await;
            }
        }
        rounds += 1;
        if rounds.is_multiple_of(ROUNDS_PER_WARNING) {
            let others = peering.addresses();
            let others = others.iter().filter(|(other, _)| **other != node);
            let others: Vec<_> = others.map(|(_, address)| &**address).collect();
            tracing::warn!(
                own = %own.address,
                others = others.join(", "),
                "no majority of the voters is in reach: if nodes have new addresses, start them with `cluster.join` set to the address of one of them"
            );
        }
    }
}

/// Announces this node's address and returns the addresses that peers report.
async fn announce(
    peering: &Peering,
    node: NodeId,
    own: &Arc<str>,
    named: &[Arc<str>],
) -> Vec<MemberAddress> {
    let others = peering.keys();
    let others: Vec<(NodeId, KeyHash)> = others.into_iter().filter(|(id, _)| *id != node).collect();
    let keys: Vec<KeyHash> = others.iter().map(|(_, key)| *key).collect();
    let known = others
        .iter()
        .map(|(other, _)| peering.peers.announce_address(*other, own.clone(), PERIOD));
    let named = named.iter().filter(|address| *address != own);
    let named =
        named.map(|address| announce_address(address, &keys, &peering.key, own.clone(), PERIOD));
    let (known, named) = join(join_all(known), join_all(named)).await;
    let heard = known.into_iter().chain(named);
    heard.filter_map(Result::ok).flatten().collect()
}

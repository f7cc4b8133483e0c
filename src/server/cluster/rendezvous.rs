//! Finds members whose addresses have changed.
//!
//! A node without a quorum announces its own address to each member's last known address and to the addresses in
//! `cluster.join`. Members are identified by their keys, not by addresses.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::config::{Config, JoinBy};
use ampora_fleet::mutants::{self, Mutant};
use ampora_ids::NodeId;
use ampora_raft::Consensus;
use futures_util::future::join_all;

use super::peering::Peering;
use super::token::DecodedJoinToken;
use crate::peer::{KeyHash, MemberAddress, announce_address};

/// The interval between rounds, and the timeout of each call.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);

/// The number of rounds without a quorum between warnings.
const ROUNDS_PER_WARNING: u32 = 10;

/// Returns the addresses in `cluster.join` or `cluster.seeds`, which are tried in addition to the last known ones.
#[must_use]
pub fn configured_addresses(config: &Config) -> Vec<Arc<str>> {
    match &config.cluster.join {
        Some(JoinBy::Address(address)) => vec![address.as_str().into()],
        // A member no longer needs its token, so an obsolete one is not an error.
        Some(JoinBy::Token(text)) => {
            let token = DecodedJoinToken::decode(text.expose());
            token.map(|token| token.addresses).unwrap_or_default()
        }
        None => config.cluster.seeds.iter().map(|seed| seed.as_str().into()).collect(),
    }
}

/// A node's address book and the calls that update it. The simulator has its own implementation.
pub trait Directory {
    /// Returns the last known address of each member.
    fn known_addresses(&self) -> BTreeMap<NodeId, Arc<str>>;

    /// Returns the address of this node, or `None` while its peer listener is closed.
    fn own_address(&self, node: NodeId) -> impl Future<Output = Option<Arc<str>>> + Send;

    /// Announces to a recipient that `node` listens at `own_address`. Returns the address changes that the recipient
    /// has recorded.
    fn announce(
        &self,
        node: NodeId,
        own_address: Arc<str>,
        to: Recipient,
    ) -> impl Future<Output = io::Result<Vec<MemberAddress>>> + Send;

    /// Records the address of a member.
    fn record(&self, member: MemberAddress) -> impl Future<Output = ()> + Send;
}

/// The receiver of an announcement.
#[derive(Clone, Debug)]
pub enum Recipient {
    /// A member at its last known address.
    Member(NodeId),
    /// Whichever other member listens at this address.
    Address(Arc<str>),
}

impl Directory for Arc<Peering> {
    fn known_addresses(&self) -> BTreeMap<NodeId, Arc<str>> {
        self.addresses()
    }

    async fn own_address(&self, node: NodeId) -> Option<Arc<str>> {
        self.own_peer(node).await.map(|own| own.address)
    }

    async fn announce(&self, node: NodeId, own_address: Arc<str>, to: Recipient) -> io::Result<Vec<MemberAddress>> {
        match to {
            Recipient::Member(other) => self.peers.announce_address(other, own_address, ROUND_INTERVAL).await,
            Recipient::Address(address) => {
                let mut keys = self.keys();
                keys.remove(&node);
                let keys: Vec<KeyHash> = keys.into_values().collect();
                announce_address(&address, &keys, &self.key, own_address, ROUND_INTERVAL).await
            }
        }
    }

    async fn record(&self, member: MemberAddress) {
        self.clone().update_address(member.node, member.key, member.address).await;
    }
}

/// Announces this node's address while it has no quorum. Runs until the future is dropped.
pub async fn discover_peers(
    directory: impl Directory,
    consensus: Consensus,
    node: NodeId,
    join_addresses: Vec<Arc<str>>,
) {
    let mut interval = tokio::time::interval(ROUND_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut rounds = 0_u32;
    loop {
        interval.tick().await;
        if consensus.status().quorum {
            rounds = 0;
            continue;
        }
        // There is no address to announce while the peer listener is closed.
        let Some(own) = directory.own_address(node).await else {
            continue;
        };
        for member in announce_to_all(&directory, node, &own, &join_addresses).await {
            if member.node != node {
                directory.record(member).await;
            }
        }
        rounds += 1;
        if rounds.is_multiple_of(ROUNDS_PER_WARNING) {
            let others = directory.known_addresses();
            let others = others.iter().filter(|(other, _)| **other != node);
            let others: Vec<_> = others.map(|(_, address)| &**address).collect();
            tracing::warn!(
                %own,
                others = others.join(", "),
                "no majority of the voters is in reach: if nodes have new addresses, start them with `cluster.join` set to the address of one of them"
            );
        }
    }
}

/// Copies peer addresses from the fleet into the address book. Runs until the future is dropped.
///
/// A starting node can receive entries from a leader whose new address it does not know. The node then has a quorum,
/// so [`discover_peers`] does nothing, yet the node must call the leader to finish starting. [`Peering::drive`] cannot
/// supply the address either, because it only runs after startup.
pub async fn follow_addresses(peering: Arc<Peering>, consensus: Consensus, node: NodeId) {
    let mut last_addresses = peering.addresses();
    loop {
        tokio::time::sleep(ROUND_INTERVAL).await;
        if !consensus.status().quorum {
            continue;
        }
        let peers: Vec<_> = consensus.view().fleet.peers().cloned().collect();
        for peer in peers.iter().filter(|peer| peer.id != node) {
            if last_addresses.insert(peer.id, peer.address.clone()).as_ref() != Some(&peer.address) {
                peering.clone().update_address(peer.id, peer.key, peer.address.clone()).await;
            }
        }
    }
}

/// Announces this node's address and returns the addresses that peers report.
async fn announce_to_all(
    directory: &impl Directory,
    node: NodeId,
    own_address: &Arc<str>,
    join_addresses: &[Arc<str>],
) -> Vec<MemberAddress> {
    let members = directory.known_addresses().into_keys().filter(|other| *other != node);
    let mut recipients: Vec<Recipient> = members.map(Recipient::Member).collect();
    // A mutant is a deliberate bug that tests enable to prove that they detect it.
    if !mutants::is_active(Mutant::JoinAddressIgnored) {
        let join_addresses = join_addresses.iter().filter(|address| *address != own_address);
        recipients.extend(join_addresses.cloned().map(Recipient::Address));
    }
    let calls = recipients.into_iter().map(|recipient| directory.announce(node, own_address.clone(), recipient));
    let responses = join_all(calls).await.into_iter();
    responses.filter_map(Result::ok).flatten().collect()
}

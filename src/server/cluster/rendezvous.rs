//! Runs periodic rounds in which a node finds members whose addresses have changed, and learns whether it is still a
//! member.
//!
//! A node without a quorum announces its own address to each member's last known address and to the addresses in
//! `cluster.join`. Members are identified by their keys, not by addresses.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::config::{Config, JoinBy};
use ampora_base::tasks::TaskName;
use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::state::Fleet;
use ampora_ids::NodeId;
use ampora_raft::Consensus;
use futures_util::future::{join, join_all};
use tokio_util::sync::CancellationToken;

use super::identity::NodeIdentity;
use super::peering::Peering;
use super::rebuild;
use super::removal::{self, Exclusion};
use super::token::DecodedJoinToken;
use crate::peer::{KeyHash, MemberAddress, announce_address};

/// The interval between rounds, and the timeout of each call.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);

/// The number of rounds without a quorum between warnings.
const ROUNDS_PER_WARNING: u32 = 10;

/// Returns the addresses in `cluster.join` or `cluster.seeds`, which are tried in addition to the last known ones.
fn configured_addresses(config: &Config) -> Vec<Arc<str>> {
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

/// A node's address book and the calls of a round. The simulator has its own implementation.
pub trait Directory {
    /// Returns the last known address of each member.
    fn known_addresses(&self) -> BTreeMap<NodeId, Arc<str>>;

    /// Returns the address of this node, or `None` while it has none to announce.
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

    /// Asks the selected peers whether this node still belongs to the cluster.
    fn exclusion(
        &self,
        identity: NodeIdentity,
        is_selected: impl Fn(NodeId) -> bool + Send,
    ) -> impl Future<Output = Option<Exclusion>> + Send;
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
        let own = self.own_peer(node).await?;
        // A node that has lost its Raft log keeps quiet until the leader has allowed the rebuild.
        if rebuild::is_scheduled(self.data_dir()) { None } else { Some(own.address) }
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

    async fn exclusion(
        &self,
        identity: NodeIdentity,
        is_selected: impl Fn(NodeId) -> bool + Send,
    ) -> Option<Exclusion> {
        removal::ask_peers(self, identity, is_selected).await
    }
}

/// Starts the rounds of a node. The token is cancelled when the node no longer belongs to its cluster.
pub fn start(
    peering: &Arc<Peering>,
    consensus: &Consensus,
    identity: NodeIdentity,
    config: &Config,
) -> CancellationToken {
    let excluded = CancellationToken::new();
    let signal = excluded.clone();
    let tasks = peering.child_tasks();
    let peering = Arc::clone(peering);
    let consensus = consensus.clone();
    let join_addresses = configured_addresses(config);
    tasks.spawn_restarting(TaskName::Rendezvous, move |stop| {
        let rounds = run_rounds(peering.clone(), consensus.clone(), identity, join_addresses.clone());
        let signal = signal.clone();
        async move {
            if stop.run_until_cancelled(rounds).await.is_some() {
                signal.cancel();
                stop.cancel();
            }
        }
    });
    excluded
}

/// Runs rounds until a peer reports that this node no longer belongs to its cluster.
pub async fn run_rounds(
    directory: impl Directory,
    consensus: Consensus,
    identity: NodeIdentity,
    join_addresses: Vec<Arc<str>>,
) {
    let mut interval = tokio::time::interval(ROUND_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let node = identity.node;
    let last_addresses = directory.known_addresses();
    let mut search = AddressSearch { node, join_addresses, last_addresses, rounds_without_quorum: 0 };
    loop {
        interval.tick().await;
        let has_quorum = consensus.status().quorum;
        let view = consensus.view();
        let fleet = &view.fleet;
        // The lineage is the cluster ID. It is 0 until this node has received it.
        let cluster = Some(fleet.meta().lineage).filter(|lineage| *lineage != 0).or(identity.cluster);
        // The old members can have a quorum after a recovery, but the node on which the cluster was recovered is then
        // not live among them.
        let should_ask = |peer| !has_quorum || fleet.node(peer).is_none_or(|peer| !peer.live);
        let asking = directory.exclusion(NodeIdentity { node, cluster, ..identity }, should_ask);
        let searching = async {
            if has_quorum { search.follow_fleet(&directory, fleet).await } else { search.announce(&directory).await }
        };
        match join(asking, searching).await.0 {
            Some(Exclusion::Superseded) => return,
            // A node with a quorum finds its removal in the log.
            Some(Exclusion::Removed) if !has_quorum => {
                let cluster = cluster.unwrap_or_default();
                tracing::error!(node = node.0, "this node was removed from cluster {cluster:032x} while it was away");
                return;
            }
            Some(Exclusion::Removed) | None => {}
        }
    }
}

/// The state of a node's search for the addresses of the members, kept between rounds.
struct AddressSearch {
    node: NodeId,
    join_addresses: Vec<Arc<str>>,
    /// The addresses that were last copied from the fleet, or else those known at the start.
    last_addresses: BTreeMap<NodeId, Arc<str>>,
    rounds_without_quorum: u32,
}

impl AddressSearch {
    /// Copies the addresses that have changed in the fleet into the address book.
    ///
    /// A starting node can receive entries from a leader whose new address it does not know. The node then has a quorum
    /// and announces nothing, yet it must call the leader to finish starting. [`Peering::drive`] cannot supply the
    /// address either, because it only runs after startup.
    async fn follow_fleet(&mut self, directory: &impl Directory, fleet: &Fleet) {
        self.rounds_without_quorum = 0;
        let peers: Vec<_> = fleet.peers().filter(|peer| peer.id != self.node).collect();
        for peer in peers {
            if self.last_addresses.insert(peer.id, peer.address.clone()).as_ref() != Some(&peer.address) {
                directory.record(MemberAddress { node: peer.id, key: peer.key, address: peer.address.clone() }).await;
            }
        }
    }

    /// Announces this node's address, and records the addresses that peers report.
    async fn announce(&mut self, directory: &impl Directory) {
        let node = self.node;
        let Some(own) = directory.own_address(node).await else {
            return;
        };
        for member in announce_to_all(directory, node, &own, &self.join_addresses).await {
            if member.node != node {
                directory.record(member).await;
            }
        }
        self.rounds_without_quorum += 1;
        if self.rounds_without_quorum.is_multiple_of(ROUNDS_PER_WARNING) {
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

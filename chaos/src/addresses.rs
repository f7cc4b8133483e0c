//! The addresses of simulated nodes and their address books.
//!
//! Each node has an initial address and can be moved once to a new address. After the move, only nodes that have
//! learned the new address can send requests to it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use ampora_cluster::Exclusion;
use ampora_cluster::identity::NodeIdentity;
use ampora_cluster::peer::{KeyHash, MemberAddress};
use ampora_cluster::rendezvous::{Directory, Recipient};
use ampora_ids::NodeId;
use parking_lot::Mutex;

/// The addresses of all nodes. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Addresses(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    moved: BTreeSet<NodeId>,
    /// Contains `(node, member)` if `node` knows the new address of `member`.
    learned: BTreeSet<(NodeId, NodeId)>,
}

impl Addresses {
    /// Gives a node its new address.
    pub fn relocate(&self, node: NodeId) {
        self.0.lock().moved.insert(node);
    }

    /// Returns the address at which a node listens.
    pub fn of(&self, node: NodeId) -> Arc<str> {
        address(node, self.0.lock().moved.contains(&node))
    }

    /// Returns whether `from` knows the current address of `to`.
    pub fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        let state = self.0.lock();
        from == to || !state.moved.contains(&to) || state.learned.contains(&(from, to))
    }

    /// Records that `node` has learned an address of `member`. An old address does not replace the new one.
    pub fn learn(&self, node: NodeId, member: NodeId, reported: &str) {
        if *reported == *address(member, true) {
            self.0.lock().learned.insert((node, member));
        }
    }
}

fn address(node: NodeId, has_moved: bool) -> Arc<str> {
    format!("n{node}.{}", if has_moved { "new" } else { "first" }).into()
}

/// Returns the hash of a node's key.
pub fn key(node: NodeId) -> KeyHash {
    [node.0.to_le_bytes()[0]; 32]
}

/// The address book of one node. Announcements take no time and are not lost.
#[derive(Debug)]
pub struct AddressBook {
    /// The node.
    pub node: NodeId,
    /// All members, including this node.
    pub members: Vec<NodeId>,
    /// The addresses of all nodes.
    pub addresses: Addresses,
}

impl Directory for AddressBook {
    fn known_addresses(&self) -> BTreeMap<NodeId, Arc<str>> {
        let learned = &self.addresses.0.lock().learned;
        let entry = |&member| (member, address(member, learned.contains(&(self.node, member))));
        self.members.iter().map(entry).collect()
    }

    async fn own_address(&self, node: NodeId) -> Option<Arc<str>> {
        Some(self.addresses.of(node))
    }

    async fn announce(&self, node: NodeId, own: Arc<str>, to: Recipient) -> io::Result<Vec<MemberAddress>> {
        let addresses = &self.addresses;
        let members = || self.members.iter().copied();
        let receiver = match to {
            Recipient::Member(member) => addresses.reaches(node, member).then_some(member),
            Recipient::Address(address) => members().find(|member| addresses.of(*member) == address),
        };
        let receiver = receiver.ok_or(io::ErrorKind::HostUnreachable)?;
        addresses.learn(receiver, node, &own);
        let known = members().filter(|member| addresses.reaches(receiver, *member));
        let entry = |node| MemberAddress { node, key: key(node), address: addresses.of(node) };
        Ok(known.map(entry).collect())
    }

    async fn record(&self, member: MemberAddress) {
        self.addresses.learn(self.node, member.node, &member.address);
    }

    /// No scenario removes a node or recovers a cluster.
    async fn exclusion(&self, _: NodeIdentity, _: impl Fn(NodeId) -> bool + Send) -> Option<Exclusion> {
        None
    }
}

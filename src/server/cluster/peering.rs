//! Manages this node's key, its listener for other nodes, and its address book. The address book mirrors the peer
//! records in the fleet, which is the cluster's replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ampora_base::config::Config;
use ampora_base::entropy::Entropy;
use ampora_base::tasks::Tasks;
use ampora_fleet::records::Peer;
use ampora_fleet::state::{Feature, Fleet};
use ampora_ids::NodeId;
use ampora_raft::Consensus;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::peer::PeerHandler;
use crate::peer::{
    AddressBook, AddressBookError, KeyError, KeyHash, MemberAddress, NodeKey, PeerEndpoint, PeerListener, Peers,
    RegionHandler, RemovalNotice, TrustedKeys,
};

/// The interval at which peers are synchronized with the fleet.
const SYNC_INTERVAL: Duration = Duration::from_millis(100);

/// An error in setting up communication with peers.
#[derive(Debug, thiserror::Error)]
pub enum PeeringError {
    /// The node's key is unavailable.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The address book cannot be loaded.
    #[error(transparent)]
    Book(#[from] AddressBookError),
    /// The peer listener cannot be opened.
    #[error("cannot listen on {address} (`peer.listen`)")]
    Listen { address: SocketAddr, source: io::Error },
    /// The address to advertise cannot be determined.
    #[error("`peer.listen` is {0}, which other nodes cannot connect to: set `peer.advertise`")]
    NotAdvertisable(SocketAddr),
}

/// An address change that the fleet has not recorded yet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct AddressChange {
    /// The old address, as recorded in the fleet.
    from: Arc<str>,
    to: Arc<str>,
}

/// The state for communicating with peers. Each node has one.
#[derive(Debug)]
pub struct Peering {
    /// The key of this node.
    pub key: Arc<NodeKey>,
    /// The client for calls to peers.
    pub peers: Peers,
    book: AddressBook,
    /// The address book as it was when this process started.
    initial_endpoints: BTreeMap<NodeId, PeerEndpoint>,
    trust: TrustedKeys,
    /// The value of `peer.listen`.
    listen: SocketAddr,
    /// The value of `peer.advertise`.
    advertise: Option<String>,
    data_dir: PathBuf,
    /// The dedicated Raft runtime, which also serves peer connections.
    runtime: Handle,
    tasks: Tasks,
    /// Members whose announced address differs from the one in the fleet.
    address_changes: parking_lot::Mutex<BTreeMap<NodeId, AddressChange>>,
    /// The advertised address, once the listener is open.
    advertised_address: Mutex<Option<Arc<str>>>,
}

impl Peering {
    /// Loads the key and the address book, generating the key at the first start. Does not open the
    /// listener. Blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the files are unreadable or damaged.
    pub fn new(config: &Config, runtime: Option<&Handle>) -> Result<Arc<Self>, PeeringError> {
        let data_dir = config.node.data_dir.clone();
        let key = Arc::new(NodeKey::load_or_generate(&data_dir)?);
        let book = AddressBook::load(&data_dir)?;
        let trust = match (&config.cluster.secret, &config.peer.advertise) {
            (Some(secret), Some(address)) => {
                TrustedKeys::with_shared_key(NodeKey::from_cluster_secret(secret.expose())?, address)
            }
            (None, _) | (_, None) => TrustedKeys::new(),
        };
        let tasks = Tasks::new();
        let runtime = runtime.cloned().unwrap_or_else(Handle::current);
        let peering = Self {
            peers: Peers::new(key.clone(), book.clone(), &tasks, runtime.clone(), Entropy::system()),
            key,
            initial_endpoints: BTreeMap::clone(&book.all()),
            book,
            trust,
            listen: config.peer.listen,
            advertise: config.peer.advertise.clone(),
            data_dir,
            runtime,
            tasks,
            address_changes: parking_lot::Mutex::default(),
            advertised_address: Mutex::default(),
        };
        peering.trust_known_peers();
        Ok(Arc::new(peering))
    }

    /// Returns the hash of this node's key.
    #[must_use]
    pub fn key_hash(&self) -> KeyHash {
        self.key.key_hash()
    }

    /// Returns the key that is derived from `cluster.secret`, if that is set.
    #[must_use]
    pub fn shared_key(&self) -> Option<&NodeKey> {
        self.trust.shared_key()
    }

    /// Lets `handler` serve other clusters on the peer listener.
    pub fn set_region_handler(&self, handler: &Arc<dyn RegionHandler>) {
        self.trust.set_region_handler(handler);
    }

    /// Returns the last known addresses, including this node's. Empty if the peer listener has
    /// never been opened.
    #[must_use]
    pub fn addresses(&self) -> BTreeMap<NodeId, Arc<str>> {
        let entries = self.book.all();
        let addresses = entries.iter().map(|(node, endpoint)| (*node, endpoint.address.clone()));
        addresses.collect()
    }

    /// Returns the last known addresses and keys, including this node's.
    #[must_use]
    pub fn endpoints(&self) -> BTreeMap<NodeId, PeerEndpoint> {
        BTreeMap::clone(&self.book.all())
    }

    /// Opens the peer listener if necessary and returns the advertised address.
    ///
    /// With a wildcard listen address, the route to `peer_address` determines the advertised IP
    /// address.
    ///
    /// # Errors
    /// Fails if the address cannot be bound or no address can be advertised.
    pub async fn open(
        &self,
        own_id: Option<NodeId>,
        peer_address: Option<&str>,
        peer_service: &Arc<impl PeerHandler>,
    ) -> Result<Arc<str>, PeeringError> {
        let mut advertised_address = self.advertised_address.lock().await;
        if let Some(address) = &*advertised_address {
            return Ok(address.clone());
        }
        let ip = self.listen.ip();
        if self.advertise.is_none() && ip.is_unspecified() && peer_address.is_none() {
            return Err(PeeringError::NotAdvertisable(self.listen));
        }
        let bound = self.bind_listener(own_id, peer_service).await?;
        let address: Arc<str> = match (&self.advertise, peer_address) {
            (Some(configured), _) => configured.as_str().into(),
            (None, Some(peer_address)) if ip.is_unspecified() => {
                let ip = local_ip_towards(peer_address, ip).await.ok_or(PeeringError::NotAdvertisable(bound))?;
                SocketAddr::new(ip, bound.port()).to_string().into()
            }
            (None, _) => bound.to_string().into(),
        };
        tracing::info!(real = %bound, advertised = %address, "the peer listener is open");
        *advertised_address = Some(address.clone());
        Ok(address)
    }

    /// Binds the listener. If the configured port is 0, first tries the previous port, because peers have stored it.
    async fn bind_listener(
        &self,
        own_id: Option<NodeId>,
        peer_service: &Arc<impl PeerHandler>,
    ) -> Result<SocketAddr, PeeringError> {
        let entry = own_id.and_then(|id| self.book.get(id));
        let port = entry.and_then(|entry| entry.address.rsplit(':').next()?.parse().ok());
        if self.listen.port() == 0
            && let Some(port) = port
        {
            let previous = SocketAddr::new(self.listen.ip(), port);
            if let Ok(bound) = self.bind_at(previous, peer_service).await {
                return Ok(bound);
            }
        }
        let bound = self.bind_at(self.listen, peer_service).await;
        bound.map_err(|source| PeeringError::Listen { address: self.listen, source })
    }

    async fn bind_at(&self, address: SocketAddr, peer_service: &Arc<impl PeerHandler>) -> io::Result<SocketAddr> {
        let key = self.key.clone();
        let trust = self.trust.clone();
        let peer_service = peer_service.clone();
        let tasks = self.tasks.clone();
        let opening = async move { PeerListener::open(address, &key, trust, peer_service, &tasks).await };
        self.runtime.spawn(opening).await.map_err(io::Error::other)?
    }

    /// Returns this node's peer record, if its listener is open.
    pub async fn own_peer(&self, id: NodeId) -> Option<Peer> {
        let address = self.advertised_address.lock().await.clone()?;
        Some(Peer { id, key: self.key.key_hash(), address, level: Feature::newest_level() })
    }

    /// Replaces the known peers and saves them for the next start. Blocks on file I/O.
    pub fn set_peers(&self, endpoints: BTreeMap<NodeId, PeerEndpoint>) {
        if *self.book.all() == endpoints {
            return;
        }
        self.book.set(endpoints);
        self.trust_known_peers();
        if let Err(error) = self.book.save(&self.data_dir) {
            tracing::error!(%error, "the peer addresses could not be saved");
        }
    }

    fn trust_known_peers(&self) {
        let entries = self.book.all();
        let members = entries.iter().map(|(node, entry)| (entry.key, *node));
        self.trust.set_members(&members.collect());
    }

    /// Updates peers and trusted keys from the fleet. A removed node stays in the address book while it is still a Raft
    /// member, so that it can receive the entry that removes it.
    fn sync(&self, consensus: &Consensus) {
        let view = consensus.view();
        let status = consensus.status();
        let members = || status.voters.iter().chain(&status.learners);
        let mut endpoints = fleet_endpoints(&view.fleet);
        let fleet_has_peers = !endpoints.is_empty();
        self.apply_address_changes(&mut endpoints);
        let known_endpoints = self.book.all();
        for (node, endpoint) in &*known_endpoints {
            // A fleet without any peers says nothing about removals, as on a node that has not received the Raft log
            // yet.
            if !endpoints.contains_key(node) && (!fleet_has_peers || members().any(|member| member == node)) {
                endpoints.insert(*node, endpoint.clone());
            }
        }
        self.set_peers(endpoints);
        // Include spent and expired tokens, so that their holders get a precise error.
        let tokens = view.fleet.join_tokens();
        let token_keys: BTreeSet<_> = tokens.map(|token| token.hash).collect();
        self.trust.set_join_tokens(&token_keys);
        let cluster_id = view.fleet.meta().lineage;
        let removed = view.fleet.removed_peers();
        let removed = removed.map(|(node, key)| (key, RemovalNotice { cluster_id, node }));
        self.trust.set_removed(&removed.collect());
    }

    /// Overrides `endpoints` with the addresses that members have announced. An override is dropped once the fleet no
    /// longer has the member's old address.
    fn apply_address_changes(&self, endpoints: &mut BTreeMap<NodeId, PeerEndpoint>) {
        self.address_changes.lock().retain(|node, change| {
            let member = endpoints.get_mut(node).filter(|entry| entry.address == change.from);
            let is_pending = member.is_some();
            if let Some(entry) = member {
                entry.address = change.to.clone();
            }
            is_pending
        });
    }

    /// Records the address that a member announced, if `key` is its key. Blocks on file I/O.
    fn set_address(&self, node: NodeId, key: KeyHash, address: Arc<str>) {
        let mut endpoints = BTreeMap::clone(&self.book.all());
        let member = endpoints.get_mut(&node).filter(|entry| entry.key == key);
        let Some(member) = member.filter(|entry| entry.address != address) else {
            return;
        };
        tracing::info!(peer.id = node.0, from = %member.address, to = %address, "a member has a new address");
        {
            let mut changes = self.address_changes.lock();
            // After an earlier pending change, the fleet still has the address from before that change.
            let recorded_address = changes.get(&node).map(|change| change.from.clone());
            let from = recorded_address.unwrap_or_else(|| member.address.clone());
            changes.insert(node, AddressChange { from, to: address.clone() });
        }
        member.address = address;
        self.set_peers(endpoints);
    }

    /// Records the address that a member announced, on a blocking thread.
    pub async fn update_address(self: Arc<Self>, node: NodeId, key: KeyHash, address: Arc<str>) {
        let tasks = self.tasks.clone();
        let update = tasks.spawn_blocking(move || self.set_address(node, key, address));
        drop(update.await);
    }

    /// Returns the address of this node, and every member address that has changed since this node started.
    ///
    /// This includes changes that the fleet has recorded, because the requesting peer may be cut off from the log.
    pub async fn changed_addresses(&self, own_id: NodeId) -> Vec<MemberAddress> {
        let own =
            self.own_peer(own_id).await.map(|own| MemberAddress { node: own_id, key: own.key, address: own.address });
        let book = self.book.all();
        let changed =
            book.iter().filter(|(id, entry)| **id != own_id && self.initial_endpoints.get(*id) != Some(*entry));
        let changed =
            changed.map(|(id, entry)| MemberAddress { node: *id, key: entry.key, address: entry.address.clone() });
        changed.chain(own).collect()
    }

    /// Returns the keys of all members, including this node.
    #[must_use]
    pub fn keys(&self) -> BTreeMap<NodeId, KeyHash> {
        let entries = self.book.all();
        entries.iter().map(|(node, entry)| (*node, entry.key)).collect()
    }

    /// Creates a task group that is stopped by [`Peering::stop`].
    #[must_use]
    pub fn child_tasks(&self) -> Tasks {
        self.tasks.child_group()
    }

    /// Updates peers and trusted keys from the fleet, on a blocking thread.
    pub async fn sync_now(self: Arc<Self>, consensus: Consensus) {
        let tasks = self.tasks.clone();
        drop(tasks.spawn_blocking(move || self.sync(&consensus)).await);
    }

    /// Keeps the peers in sync with the fleet until `stop` is cancelled.
    pub async fn drive(self: Arc<Self>, consensus: Consensus, stop: CancellationToken) {
        let mut interval = tokio::time::interval(SYNC_INTERVAL);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut synced = None;
        while stop.run_until_cancelled(interval.tick()).await.is_some() {
            let status = consensus.status();
            let inputs =
                Some((consensus.view().applied_index, status.voters.clone(), status.learners.clone(), self.book.all()));
            if inputs != synced {
                self.clone().sync_now(consensus.clone()).await;
                synced = inputs;
            }
        }
    }

    /// Returns the runtime of peer connections.
    #[must_use]
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Closes all connections.
    pub fn stop(&self) {
        self.tasks.stop();
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }
}

/// Returns address book entries for the fleet's peers.
fn fleet_endpoints(fleet: &Fleet) -> BTreeMap<NodeId, PeerEndpoint> {
    let entries = fleet.peers().map(|peer| {
        let endpoint = PeerEndpoint { address: peer.address.clone(), key: peer.key };
        (peer.id, endpoint)
    });
    entries.collect()
}

/// Returns the local address of the route to `peer_address`, without sending a packet.
async fn local_ip_towards(peer_address: &str, bind_ip: IpAddr) -> Option<IpAddr> {
    let socket = tokio::net::UdpSocket::bind(SocketAddr::new(bind_ip, 0)).await.ok()?;
    socket.connect(peer_address).await.ok()?;
    Some(socket.local_addr().ok()?.ip())
}

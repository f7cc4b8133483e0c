//! Authenticates peers by pinned public keys and by keys derived from join tokens or `cluster.secret`.
//!
//! Certificate names, dates and issuers are ignored, because clocks can be wrong and addresses are
//! reused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};

use ampora_base::net::LeafVerifier;
use ampora_ids::NodeId;
use arc_swap::ArcSwap;
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, Error, OtherError, ServerConfig};
use sha2::{Digest, Sha256};

use super::calls::RemovalNotice;
use super::key::{KeyHash, NodeKey, public_key_hash};
use super::region::RegionHandler;

/// The ALPN protocol name. An incompatible framing or encoding needs a new name.
const PROTOCOL: &[u8] = b"ampora-peer/3";
/// The ALPN protocol name for HTTP/2 between clusters.
pub(super) const REGION_PROTOCOL: &[u8] = b"ampora-region/2";

/// The authenticated identity of an incoming connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerIdentity {
    /// A member of the cluster.
    Member(NodeId),
    /// The holder of a join token or of `cluster.secret`, identified by the derived key.
    /// It may only make the calls `Hello` and `Join`.
    TokenHolder(KeyHash),
    /// A former member. Every call is answered with a notice of its removal.
    Removed(RemovalNotice),
}

/// The keys that the peer listener accepts. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct TrustedKeys {
    sets: Arc<ArcSwap<KeySets>>,
    /// The handler that checks the keys of other clusters. The reference is weak to avoid a cycle, because the
    /// handler holds references to the rest of the node.
    region_handler: Arc<OnceLock<Weak<dyn RegionHandler>>>,
    /// The key derived from `cluster.secret`, and the server name under which this node presents it.
    shared: Option<Arc<(NodeKey, String)>>,
}

#[derive(Clone, Debug, Default)]
struct KeySets {
    members: BTreeMap<KeyHash, NodeId>,
    join_tokens: BTreeSet<KeyHash>,
    removed: BTreeMap<KeyHash, RemovalNotice>,
}

impl TrustedKeys {
    /// Creates an empty set of keys.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a set that trusts `key` as if it belonged to a join token. The key is derived from `cluster.secret`,
    /// and `address` is this node's entry in `cluster.seeds`.
    #[must_use]
    pub fn with_shared_key(key: NodeKey, address: &str) -> Self {
        Self { shared: Some(Arc::new((key, server_name(address)))), ..Self::default() }
    }

    /// Returns the key derived from `cluster.secret`.
    #[must_use]
    pub fn shared_key(&self) -> Option<&NodeKey> {
        self.shared.as_deref().map(|(key, _)| key)
    }

    /// Sets the keys of the members. The change also applies to open connections, starting with their next call.
    pub fn set_members(&self, members: &BTreeMap<KeyHash, NodeId>) {
        self.sets.rcu(|sets| KeySets { members: members.clone(), ..KeySets::clone(sets) });
    }

    /// Sets the keys of the join tokens. Include spent and expired tokens, so that their holders
    /// learn why they cannot join.
    pub fn set_join_tokens(&self, join_tokens: &BTreeSet<KeyHash>) {
        // This is called often and rarely changes anything.
        if self.sets.load().join_tokens == *join_tokens {
            return;
        }
        self.sets.rcu(|sets| KeySets { join_tokens: join_tokens.clone(), ..KeySets::clone(sets) });
    }

    /// Sets the keys of removed nodes, so that those nodes can be notified of their removal.
    pub fn set_removed(&self, removed: &BTreeMap<KeyHash, RemovalNotice>) {
        if self.sets.load().removed == *removed {
            return;
        }
        self.sets.rcu(|sets| KeySets { removed: removed.clone(), ..KeySets::clone(sets) });
    }

    /// Accepts the keys of other clusters that `handler` trusts, until the handler is dropped. Only the first call has
    /// an effect.
    pub fn set_region_handler(&self, handler: &Arc<dyn RegionHandler>) {
        drop(self.region_handler.set(Arc::downgrade(handler)));
    }

    /// Returns the handler for other clusters if it trusts `key`.
    pub(super) fn region_handler(&self, key: &KeyHash) -> Option<Arc<dyn RegionHandler>> {
        self.region_handler.get()?.upgrade().filter(|handler| handler.trusts(key))
    }

    /// Returns the identity for `key`, or `None` if it is not trusted.
    pub fn identify(&self, key: &KeyHash) -> Option<PeerIdentity> {
        let sets = self.sets.load();
        let member = sets.members.get(key).copied().map(PeerIdentity::Member);
        let token_holder = || {
            let is_shared = self.shared_key().is_some_and(|shared| shared.key_hash() == *key);
            (is_shared || sets.join_tokens.contains(key)).then_some(PeerIdentity::TokenHolder(*key))
        };
        // Checked last, because a removed node may have joined again.
        let removed = || sets.removed.get(key).copied().map(PeerIdentity::Removed);
        member.or_else(token_holder).or_else(removed)
    }
}

/// The server presented an unexpected key.
#[derive(Debug, thiserror::Error)]
#[error("a different node answers at this address: its key is not the expected one")]
struct KeyMismatch;

/// Returns the TLS server name of the seed at `address`.
///
/// All nodes in `cluster.seeds` present the same key. Without the name, a client could not detect that its
/// connection had reached the wrong seed.
pub(super) fn server_name(address: &str) -> String {
    format!("seed-{}", hex::encode(&Sha256::digest(address)[..16]))
}

/// Presents the shared key to a client that requests this seed's server name, and the node's own key to all others.
#[derive(Debug)]
struct ServerKeys {
    own: Arc<CertifiedKey>,
    shared: Option<Arc<(NodeKey, String)>>,
}

impl ResolvesServerCert for ServerKeys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(match self.shared.as_deref() {
            Some((key, name)) if hello.server_name() == Some(name.as_str()) => key.certified(),
            Some(_) | None => self.own.clone(),
        })
    }
}

/// Builds the TLS configuration of the peer listener.
pub(super) fn server_settings(key: &NodeKey, trust: TrustedKeys) -> Result<ServerConfig, Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let keys = ServerKeys { own: key.certified(), shared: trust.shared.clone() };
    let verifier = LeafVerifier::new(&provider, move |certificate| check_client_key(&trust, certificate));
    let mut settings = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::new(keys));
    settings.alpn_protocols = vec![PROTOCOL.to_vec(), REGION_PROTOCOL.to_vec()];
    // Disable session resumption. A resumed session presents no certificate, so a revoked key would stay accepted.
    settings.session_storage = Arc::new(NoServerSessionStorage {});
    settings.send_tls13_tickets = 0;
    Ok(settings)
}

/// Builds the TLS configuration for connecting to a node with one of the `expected` keys.
pub(super) fn client_settings(key: &NodeKey, expected: Vec<KeyHash>) -> Result<ClientConfig, Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = LeafVerifier::new(&provider, move |certificate| check_server_key(&expected, certificate));
    let mut settings = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key.certified())));
    settings.alpn_protocols = vec![PROTOCOL.to_vec()];
    // Sending the server name asks a seed to present the shared key instead of its own.
    settings.enable_sni = key.is_shared;
    settings.resumption = Resumption::disabled();
    Ok(settings)
}

/// Returns the peer's key after a completed handshake, or `None` if no ALPN protocol was negotiated.
pub(super) fn peer_key(connection: &rustls::CommonState) -> Option<KeyHash> {
    connection.alpn_protocol()?;
    let certificate = connection.peer_certificates()?.first()?;
    public_key_hash(certificate).ok()
}

fn check_server_key(expected: &[KeyHash], certificate: &CertificateDer<'_>) -> Result<(), Error> {
    if expected.contains(&public_key_hash(certificate)?) {
        return Ok(());
    }
    let other = OtherError(Arc::new(KeyMismatch));
    Err(Error::InvalidCertificate(CertificateError::Other(other)))
}

fn check_client_key(trust: &TrustedKeys, certificate: &CertificateDer<'_>) -> Result<(), Error> {
    let key = public_key_hash(certificate)?;
    match trust.identify(&key) {
        Some(PeerIdentity::Member(_) | PeerIdentity::TokenHolder(_) | PeerIdentity::Removed(_)) => Ok(()),
        None if trust.region_handler(&key).is_some() => Ok(()),
        // The client receives an `access_denied` alert.
        None => Err(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)),
    }
}

//! Determines the identity of a starting node: from its data directory, by joining a cluster, or by
//! founding one.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::config::{Config, JoinBy};
use ampora_ids::NodeId;
use ampora_raft::BootstrapMode;

use super::join::{JoinError, JoiningNode, TOKEN_FILE_BYTES_MAX, request_join};
use super::peering::{Peering, PeeringError};
use super::token::DecodedJoinToken;
use super::{rebuild, seeds};
use crate::identity::{IdentityError, NodeIdentity};
use crate::peer::PeerHandler;
use crate::peer::{JoinAccepted, PeerEndpoint};

/// The time for which a starting node retries joining, so that nodes can start in any order.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// An error in determining the node's identity.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The identity cannot be stored.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The peer listener cannot be opened.
    #[error(transparent)]
    Peering(#[from] PeeringError),
    /// Joining the cluster failed.
    #[error("cannot join the cluster")]
    Join(#[from] JoinError),
}

/// The identity of a starting node, and how it initializes an empty Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// The node's identity.
    pub identity: NodeIdentity,
    /// Whether a node with an empty log founds a cluster, joins one, or rebuilds its state from the other members.
    pub mode: BootstrapMode,
}

impl Bootstrap {
    fn new(identity: NodeIdentity, config: &Config) -> Self {
        let mode = match identity.cluster {
            Some(_) if rebuild::is_unfinished(&config.node.data_dir) => BootstrapMode::Rebuild,
            Some(_) => BootstrapMode::Join,
            None => BootstrapMode::Create,
        };
        Self { identity, mode }
    }
}

/// Determines this node's identity. A stored identity takes precedence over `cluster.join` and
/// `cluster.seeds`.
///
/// # Errors
/// Fails if listening, joining or storing the identity fails. The next start tries again.
pub async fn resolve_identity(
    config: &Config,
    stored: Option<NodeIdentity>,
    peering: &Peering,
    peer_service: &Arc<impl PeerHandler>,
) -> Result<Bootstrap, BootstrapError> {
    if let Some(identity) = stored {
        let addresses = peering.addresses();
        // Open the peer listener if this node knows members of its cluster or is a seed.
        if !addresses.is_empty() || peering.shared_key().is_some() {
            let peer_address = addresses.iter().find(|(node, _)| **node != identity.node);
            let peer_address = peer_address.map(|(_, address)| &**address);
            peering.open(Some(identity.node), peer_address, peer_service).await?;
        }
        return Ok(Bootstrap::new(identity, config));
    }
    let Some((joined, joining_node)) = join_cluster(config, peering, peer_service).await? else {
        let identity = NodeIdentity::founder(config.node.id);
        identity.write(&config.node.data_dir)?;
        return Ok(Bootstrap::new(identity, config));
    };
    let identity = store_membership(&joined, &joining_node, peering)?;
    tracing::info!(
        node = identity.node.0,
        cluster = %format_args!("{:032x}", joined.cluster_id),
        "joined the cluster"
    );
    Ok(Bootstrap::new(identity, config))
}

/// Joins the configured cluster. Returns `None` if this node must found one.
async fn join_cluster(
    config: &Config,
    peering: &Peering,
    peer_service: &Arc<impl PeerHandler>,
) -> Result<Option<(JoinAccepted, JoiningNode)>, BootstrapError> {
    if let Some(shared_key) = peering.shared_key() {
        let own_address = peering.open(None, None, peer_service).await?;
        let joining_node = describe_joining_node(config, peering, own_address);
        let joined = seeds::find_cluster(&config.cluster.seeds, shared_key, &joining_node).await?;
        return Ok(joined.map(|joined| (joined, joining_node)));
    }
    let Some(join_by) = &config.cluster.join else {
        return Ok(None);
    };
    let (token, first_address) = read_token(join_by, config.cluster.join_token_file.as_deref())?;
    let peer_address = first_address.or_else(|| token.addresses.first().map(|address| &**address));
    let own_address = peering.open(None, peer_address, peer_service).await?;
    let joining_node = describe_joining_node(config, peering, own_address);
    let joined = request_join(&token, first_address, &joining_node, JOIN_TIMEOUT).await?;
    Ok(Some((joined, joining_node)))
}

/// Describes this node for a join request.
fn describe_joining_node(config: &Config, peering: &Peering, address: Arc<str>) -> JoiningNode {
    JoiningNode { key: peering.key.clone(), address, name: node_name(config), requested_id: config.node.id.map(NodeId) }
}

/// Stores the result of a join. The peers are stored before the identity, because a node with an identity but no peer
/// addresses could not reach its cluster.
fn store_membership(
    joined: &JoinAccepted,
    joining_node: &JoiningNode,
    peering: &Peering,
) -> Result<NodeIdentity, IdentityError> {
    peering.set_peers(member_endpoints(joined, joining_node));
    let identity = NodeIdentity::joining(joined.node, joined.cluster_id);
    identity.write(peering.data_dir())?;
    Ok(identity)
}

/// Returns the address book entries of all members, including the new node.
pub(super) fn member_endpoints(joined: &JoinAccepted, joining_node: &JoiningNode) -> BTreeMap<NodeId, PeerEndpoint> {
    let others = joined.members.iter().map(|member| {
        let endpoint = PeerEndpoint { address: member.address.clone(), key: member.key };
        (member.node, endpoint)
    });
    let own = PeerEndpoint { address: joining_node.address.clone(), key: joining_node.key.key_hash() };
    others.chain([(joined.node, own)]).collect()
}

/// Returns the join token and the address to try first.
fn read_token<'a>(join_by: &'a JoinBy, file: Option<&Path>) -> Result<(DecodedJoinToken, Option<&'a str>), JoinError> {
    match join_by {
        JoinBy::Token(text) => Ok((DecodedJoinToken::decode(text.expose())?, None)),
        JoinBy::Address(address) => {
            let path = file.ok_or(JoinError::NoToken)?;
            let text = read_token_file(path).map_err(|source| JoinError::File { path: path.to_owned(), source })?;
            Ok((DecodedJoinToken::decode(&text)?, Some(address)))
        }
    }
}

fn read_token_file(path: &Path) -> io::Result<String> {
    ampora_files::read_text(std::fs::File::open(path)?, TOKEN_FILE_BYTES_MAX)
}

/// Returns the display name of this node: `node.name`, or the host name.
pub fn node_name(config: &Config) -> Arc<str> {
    config.node.name.clone().unwrap_or_else(host_name).into()
}

fn host_name() -> String {
    let name = rustix::system::uname();
    name.nodename().to_string_lossy().into_owned()
}

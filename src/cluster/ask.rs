//! The client side of joining: tries the members listed in a join token in turn.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_raft::fleet::FEATURE_LEVEL;
use ampora_raft::ids::NodeId;
use bytes::Bytes;

use super::token::{JoinToken, TokenError};
use crate::clock::SystemClock;
use crate::cluster::peer::{
    Hello, Join, Joined, KeyError, NodeKey, NotLetIn, Redeemed, Refusal, greet, join,
};

/// The timeout per member, long enough for an election and a commit.
const WITHIN: Duration = Duration::from_secs(20);

/// The initial backoff, which gives members time to apply a new token. It doubles with each
/// attempt.
const PAUSE: Duration = Duration::from_secs(1);

/// The maximum backoff.
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// The maximum size of a token file in bytes.
pub(super) const FILE_BYTES_MAX: u64 = 16 * 1024;

/// An error in joining a cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The token is invalid.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The configuration has an address but no token.
    #[error(
        "`cluster.join` is an address: name the file of the join token with `cluster.join_token_file`, or give the token itself"
    )]
    NoToken,
    /// The token file cannot be read.
    #[error("cannot read the join token from {path} (`cluster.join_token_file`)")]
    File {
        /// The file.
        path: std::path::PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The cluster refused the request.
    #[error("the cluster refused this node: {text}")]
    Refused {
        /// A machine-readable code.
        code: Arc<str>,
        /// A human-readable message.
        text: Arc<str>,
    },
    /// No member could handle the request.
    #[error("no member of the cluster could be reached: {text}")]
    Unreachable {
        /// The error for each address.
        text: String,
        /// Whether at least one failure may be temporary.
        is_away: bool,
    },
    /// A member listed in the token rejected it in the handshake.
    #[error(
        "the cluster does not know this join token: it was revoked, has expired, or is wrong; \
         create a new one with `ampora cluster join-token` ({text})"
    )]
    UnknownToken {
        /// The error for each address.
        text: String,
    },
    /// Deriving the key from the token failed.
    #[error("cannot derive a key from the join token")]
    Key(#[from] KeyError),
    /// The contacted node belongs to a different cluster than the token.
    #[error(
        "the token is for cluster {expected:032x}, and the node that it names belongs to {found:032x}: make a new token"
    )]
    OtherCluster {
        /// The cluster in the token.
        expected: u128,
        /// The cluster of the contacted node.
        found: u128,
    },
}

/// A node that requests to join.
#[derive(Clone, Debug)]
pub struct Newcomer {
    /// The node's key.
    pub key: Arc<NodeKey>,
    /// The advertised peer address.
    pub address: Arc<str>,
    /// The display name.
    pub name: Arc<str>,
    /// The configured node ID, if any.
    pub wanted: Option<NodeId>,
}

/// Requests to join the cluster, trying `first` before the addresses in the token.
///
/// Temporary failures are retried for `patience`. An unknown token is retried once, because members
/// may not have applied it yet.
///
/// # Errors
/// Fails if no member is reachable or the cluster refuses.
pub async fn ask(
    token: &JoinToken,
    first: Option<&str>,
    newcomer: &Newcomer,
    patience: Duration,
) -> Result<Joined, JoinError> {
    let bearer = token.key()?;
    let (since, mut pause, mut tries) = (SystemClock.micros(), PAUSE, 0);
    loop {
        let asked = ask_all(token, &bearer, first, newcomer).await;
        tries += 1;
        let Err(error @ (JoinError::Unreachable { .. } | JoinError::UnknownToken { .. })) = asked
        else {
            return asked;
        };
        let is_away = matches!(error, JoinError::Unreachable { is_away: true, .. });
        let is_over = !is_away || SystemClock.elapsed(since) >= patience;
        if tries > 1 && is_over {
            return Err(error);
        }
        tracing::warn!(%error, again_in_seconds = pause.as_secs(), "could not join the cluster yet");
        tokio::time::sleep(pause).await;
        pause = pause.saturating_mul(2).min(PAUSE_MAX);
    }
}

/// A failed attempt at one address.
struct Missed<'a> {
    address: &'a str,
    why: String,
    /// The member rejected the token.
    is_closed: bool,
    /// The failure may be temporary.
    is_away: bool,
}

impl<'a> Missed<'a> {
    fn by(address: &'a str, error: &io::Error) -> Self {
        Self {
            address,
            why: error.to_string(),
            is_closed: error.get_ref().is_some_and(|inner| inner.is::<NotLetIn>()),
            // A wrong key, a wrong protocol and an explicit refusal are permanent.
            is_away: error.kind() != io::ErrorKind::InvalidData
                && !error.get_ref().is_some_and(|inner| inner.is::<Refusal>()),
        }
    }

    fn for_now(address: &'a str, why: &str) -> Self {
        Self {
            address,
            why: why.to_owned(),
            is_closed: false,
            is_away: true,
        }
    }
}

fn missed(all: &[Missed<'_>]) -> JoinError {
    let texts = all
        .iter()
        .map(|one| format!("{}: {}", one.address, one.why));
    let text = texts.collect::<Vec<_>>().join("; ");
    if all.iter().any(|one| one.is_closed) {
        return JoinError::UnknownToken { text };
    }
    let is_away = all.iter().any(|one| one.is_away);
    JoinError::Unreachable { text, is_away }
}

/// Tries each member once.
async fn ask_all(
    token: &JoinToken,
    bearer: &NodeKey,
    first: Option<&str>,
    newcomer: &Newcomer,
) -> Result<Joined, JoinError> {
    let named = token.addresses.iter().map(|address| &**address);
    let mut tried: Vec<Missed<'_>> = Vec::new();
    for address in first.into_iter().chain(named) {
        if tried.iter().any(|before| before.address == address) {
            continue;
        }
        // Verify the cluster before changing anything in it.
        let greeted = greet(
            address,
            &token.keys,
            bearer,
            greeting(token.cluster),
            WITHIN,
        )
        .await;
        match greeted.map(|hello| hello.cluster_id) {
            Ok(Some(found)) if found != token.cluster => {
                return Err(JoinError::OtherCluster {
                    expected: token.cluster,
                    found,
                });
            }
            Ok(Some(_)) => {}
            Ok(None) => {
                tried.push(Missed::for_now(address, "it belongs to no cluster yet"));
                continue;
            }
            Err(error) => {
                tried.push(Missed::by(address, &error));
                continue;
            }
        }
        let own = &newcomer.key;
        match join(address, &token.keys, bearer, own, request(newcomer), WITHIN).await {
            Ok(Redeemed::Joined(joined)) => return Ok(joined),
            Ok(Redeemed::Refused { code, text }) if &*code == "unavailable" => {
                tried.push(Missed::for_now(address, &text));
            }
            Ok(Redeemed::Refused { code, text }) => return Err(JoinError::Refused { code, text }),
            Err(error) => tried.push(Missed::by(address, &error)),
        }
    }
    Err(missed(&tried))
}

/// Returns the hello of a node that is not known to be a member.
pub(super) fn greeting(cluster: u128) -> Hello {
    Hello {
        version: env!("CARGO_PKG_VERSION").into(),
        level: FEATURE_LEVEL,
        cluster_id: Some(cluster),
        node: None,
    }
}

/// Builds a join request. The proof is added once the TLS session exists.
fn request(newcomer: &Newcomer) -> Join {
    Join {
        public_key: Bytes::new(),
        signature: Bytes::new(),
        peer_address: newcomer.address.clone(),
        name: newcomer.name.clone(),
        version: env!("CARGO_PKG_VERSION").into(),
        level: FEATURE_LEVEL,
        wanted: newcomer.wanted,
    }
}

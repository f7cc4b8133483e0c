//! Joins a cluster as a new node, by trying each member that the join token lists.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_fleet::state::Feature;
use ampora_ids::NodeId;
use bytes::Bytes;

use super::token::{DecodedJoinToken, JoinTokenError};
use crate::peer::{
    CallRefusal, Hello, JoinAccepted, JoinRequest, JoinResponse, KeyError, KeyRejected, NodeKey, hello_at, join,
};

/// The time limit for a request to one member. It is long enough for an election and a commit.
pub(super) const MEMBER_TIMEOUT: Duration = Duration::from_secs(20);

/// The delay before the first retry, which gives a new token time to replicate to the members. The delay doubles with
/// each attempt.
const BACKOFF_INITIAL: Duration = Duration::from_secs(1);

/// The maximum delay between two attempts.
const BACKOFF_MAX: Duration = Duration::from_secs(8);

/// The maximum size of a token file in bytes.
pub(super) const TOKEN_FILE_BYTES_MAX: u64 = 16 * 1024;

/// An error in joining a cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The token is invalid.
    #[error(transparent)]
    Token(#[from] JoinTokenError),
    /// The configuration has an address but no token.
    #[error(
        "`cluster.join` is an address: name the file of the join token with `cluster.join_token_file`, or give the token itself"
    )]
    NoToken,
    /// The token file cannot be read.
    #[error("cannot read the join token from {path} (`cluster.join_token_file`)")]
    File { path: std::path::PathBuf, source: std::io::Error },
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
        is_temporary: bool,
    },
    /// A member rejected the token in the handshake.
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
pub struct JoiningNode {
    /// The node's key.
    pub key: Arc<NodeKey>,
    /// The advertised peer address.
    pub address: Arc<str>,
    /// The display name.
    pub name: Arc<str>,
    /// The configured node ID, if any.
    pub requested_id: Option<NodeId>,
}

/// Requests to join the cluster, trying `first_address` before the addresses in the token.
///
/// Temporary failures are retried until `retry_for` has elapsed. If the token is unknown, the request is retried once,
/// because the token may not have replicated to all members yet. After a temporary failure, an unknown token counts as
/// temporary too: a member that is starting accepts connections before it has read the tokens.
///
/// # Errors
/// Fails if no member is reachable or the cluster refuses.
pub async fn request_join(
    token: &DecodedJoinToken,
    first_address: Option<&str>,
    joining_node: &JoiningNode,
    retry_for: Duration,
) -> Result<JoinAccepted, JoinError> {
    let token_key = token.derive_holder_key()?;
    let started = SystemClock.micros();
    let mut backoff = BACKOFF_INITIAL;
    let mut failures = Failures::default();
    loop {
        let response = try_members(token, &token_key, first_address, joining_node).await;
        let Err(error @ (JoinError::Unreachable { .. } | JoinError::UnknownToken { .. })) = response else {
            return response;
        };
        if failures.is_final(&error, SystemClock.elapsed(started) < retry_for) {
            return Err(error);
        }
        tracing::warn!(%error, again_in_seconds = backoff.as_secs(), "could not join the cluster yet");
        tokio::time::sleep(backoff).await;
        backoff = backoff.saturating_mul(2).min(BACKOFF_MAX);
    }
}

/// The failures of a request to join so far.
#[derive(Default)]
struct Failures {
    count: u32,
    /// Whether one of them was temporary, as when the members are down.
    had_temporary: bool,
}

impl Failures {
    /// Counts a failure, and returns `true` if the request must not be tried again.
    fn is_final(&mut self, error: &JoinError, has_time_left: bool) -> bool {
        let is_temporary = matches!(error, JoinError::Unreachable { is_temporary: true, .. })
            || self.had_temporary && matches!(error, JoinError::UnknownToken { .. });
        self.count += 1;
        self.had_temporary |= is_temporary;
        self.count > 1 && !(is_temporary && has_time_left)
    }
}

/// A failed attempt at one address.
struct FailedJoin<'a> {
    address: &'a str,
    reason: String,
    /// The member rejected the token.
    is_token_rejected: bool,
    /// The failure may be temporary.
    is_temporary: bool,
}

impl<'a> FailedJoin<'a> {
    fn from_error(address: &'a str, error: &io::Error) -> Self {
        Self {
            address,
            reason: error.to_string(),
            is_token_rejected: error.get_ref().is_some_and(|inner| inner.is::<KeyRejected>()),
            // A wrong key, a wrong protocol and an explicit refusal are permanent.
            is_temporary: error.kind() != io::ErrorKind::InvalidData
                && !error.get_ref().is_some_and(|inner| inner.is::<CallRefusal>()),
        }
    }

    fn temporary(address: &'a str, reason: &str) -> Self {
        Self { address, reason: reason.to_owned(), is_token_rejected: false, is_temporary: true }
    }
}

fn combine_failures(failures: &[FailedJoin<'_>]) -> JoinError {
    let texts = failures.iter().map(|failure| format!("{}: {}", failure.address, failure.reason));
    let text = texts.collect::<Vec<_>>().join("; ");
    if failures.iter().any(|failure| failure.is_token_rejected) {
        return JoinError::UnknownToken { text };
    }
    let is_temporary = failures.iter().any(|failure| failure.is_temporary);
    JoinError::Unreachable { text, is_temporary }
}

/// Tries each member once.
async fn try_members(
    token: &DecodedJoinToken,
    token_key: &NodeKey,
    first_address: Option<&str>,
    joining_node: &JoiningNode,
) -> Result<JoinAccepted, JoinError> {
    let addresses = token.addresses.iter().map(|address| &**address);
    let mut failures: Vec<FailedJoin<'_>> = Vec::new();
    for address in first_address.into_iter().chain(addresses) {
        if failures.iter().any(|failure| failure.address == address) {
            continue;
        }
        // First check that the contacted node is in the token's cluster, to avoid joining the wrong cluster.
        let response = hello_at(address, &token.keys, token_key, hello_request(token.cluster), MEMBER_TIMEOUT).await;
        match response.map(|hello| hello.cluster_id) {
            Ok(Some(found)) if found != token.cluster => {
                return Err(JoinError::OtherCluster { expected: token.cluster, found });
            }
            Ok(Some(_)) => {}
            Ok(None) => {
                failures.push(FailedJoin::temporary(address, "it belongs to no cluster yet"));
                continue;
            }
            Err(error) => {
                failures.push(FailedJoin::from_error(address, &error));
                continue;
            }
        }
        let own_key = &joining_node.key;
        match join(address, &token.keys, token_key, own_key, join_request(joining_node), MEMBER_TIMEOUT).await {
            Ok(JoinResponse::Joined(joined)) => return Ok(joined),
            Ok(JoinResponse::Refused { code, text }) if &*code == "unavailable" => {
                failures.push(FailedJoin::temporary(address, &text));
            }
            Ok(JoinResponse::Refused { code, text }) => {
                return Err(JoinError::Refused { code, text });
            }
            Err(error) => failures.push(FailedJoin::from_error(address, &error)),
        }
    }
    Err(combine_failures(&failures))
}

/// Builds a `Hello` without a node ID, for a caller that may not be a member.
pub(super) fn hello_request(cluster: u128) -> Hello {
    Hello {
        version: env!("CARGO_PKG_VERSION").into(),
        level: Feature::newest_level(),
        cluster_id: Some(cluster),
        node: None,
    }
}

/// Builds a join request. `public_key` and `signature` stay empty until the TLS session exists, because the signature
/// is bound to that session.
pub(super) fn join_request(joining_node: &JoiningNode) -> JoinRequest {
    JoinRequest {
        public_key: Bytes::new(),
        signature: Bytes::new(),
        peer_address: joining_node.address.clone(),
        name: joining_node.name.clone(),
        version: env!("CARGO_PKG_VERSION").into(),
        level: Feature::newest_level(),
        wanted: joining_node.requested_id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unknown_token() -> JoinError {
        JoinError::UnknownToken { text: String::new() }
    }

    #[test]
    fn an_unknown_token_is_tried_twice() {
        let mut failures = Failures::default();
        assert!(!failures.is_final(&unknown_token(), true));
        assert!(failures.is_final(&unknown_token(), true));
    }

    #[test]
    fn a_member_that_was_down_gets_time_to_read_its_tokens() {
        let mut failures = Failures::default();
        assert!(!failures.is_final(&JoinError::Unreachable { text: String::new(), is_temporary: true }, true));
        assert!(!failures.is_final(&unknown_token(), true));
        assert!(!failures.is_final(&unknown_token(), true));
        assert!(failures.is_final(&unknown_token(), false));
    }
}

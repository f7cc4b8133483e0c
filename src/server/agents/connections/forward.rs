//! Forwards HTTP polls to the node that owns the session.
//!
//! Forwarding takes at most one hop. An agent therefore keeps a single session, even if a load balancer sends each of
//! its polls to a different node.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::names;
use ampora_cluster::peer::{ForwardedPoll, ForwardedReply};
use ampora_fleet::records::SessionRecord;
use ampora_ids::{InstanceUid, NodeId};
use ampora_opamp::ClientInfo;
use ampora_proto::frame;
use bytes::Bytes;

use super::{exchange, outgoing};
use crate::identity::uids;
use crate::node::LocalNode;
use crate::ownership::Owner;
use crate::server::AgentServer;
use crate::sessions::Sessions;
use crate::sessions::source::{Channel, MessageSource};

/// The time that the owner has to answer a forwarded poll.
const FORWARD_TIMEOUT: Duration = Duration::from_millis(400);

/// The header of a forwarded poll that holds [`ClientInfo::server_url`].
const SERVER_URL: &str = "server-url";

/// The header of a forwarded poll that is present if [`ClientInfo::can_use_certificate`] is set.
const CAN_USE_CERTIFICATE: &str = "can-use-certificate";

/// The poll was answered.
const OK: u16 = 200;
/// The message is malformed.
const BAD_REQUEST: u16 = 400;
/// This node does not own the session. It refuses the poll instead of forwarding it a second time.
const MISDIRECTED: u16 = 421;

/// The result of trying to forward a poll.
#[derive(Debug)]
pub(super) enum ForwardResult {
    /// No other node owns the session, so this node serves the poll.
    Local,
    /// The owner did not answer, so this node takes the session over.
    Unanswered,
    /// The owner has answered.
    Answered(Bytes),
    /// The owner did not answer, and this node has taken the session over too recently to do so again. The agent must
    /// retry.
    RetryLater,
}

/// Forwards a poll to the owner of the session, if that is another node.
pub(super) async fn try_forward(owner: &Owner, peer: &ClientInfo, uid: InstanceUid, body: &Bytes) -> ForwardResult {
    let Some(session) = remote_session(&owner.sessions, uid) else {
        return ForwardResult::Local;
    };
    let (outcome, result) = match send_to_owner(&owner.node, session.node, peer, body).await {
        Some(bytes) => ("answered", ForwardResult::Answered(bytes)),
        // Take the session over, but at most once a minute, so that it does not move between nodes on every poll.
        None if !owner.takeovers.is_recent(uid, owner.node.clock.boot_time()) => ("claimed", ForwardResult::Unanswered),
        None => ("refused", ForwardResult::RetryLater),
    };
    metrics::counter!(names::POLLS_FORWARDED, "outcome" => outcome).increment(1);
    result
}

/// Forwards a poll to the node that won a concurrent claim.
pub(super) async fn forward_to_winner(
    node: &LocalNode,
    peer: &ClientInfo,
    uid: InstanceUid,
    body: &Bytes,
) -> Option<Bytes> {
    let owner = node.owned_elsewhere(uid)?;
    let reply = send_to_owner(node, owner.node, peer, body).await;
    let outcome = if reply.is_some() { "answered" } else { "refused" };
    metrics::counter!(names::POLLS_FORWARDED, "outcome" => outcome).increment(1);
    reply
}

/// Whether this node owns the session.
pub(super) fn is_owned_here(sessions: &Sessions, uid: InstanceUid) -> bool {
    let agent = sessions.registry.get(uid);
    agent.is_some_and(|agent| agent.with(|state| state.ownership.is_owned()))
}

fn remote_session(sessions: &Sessions, uid: InstanceUid) -> Option<SessionRecord> {
    if is_owned_here(sessions, uid) {
        return None;
    }
    sessions.node.owned_elsewhere(uid)
}

/// Returns the body of the owner's reply, or `None` if the owner refuses the poll or does not answer in time.
async fn send_to_owner(node: &LocalNode, owner: NodeId, peer: &ClientInfo, body: &Bytes) -> Option<Bytes> {
    let remote_nodes = node.remote_nodes.get()?;
    let headers = peer.server_url.iter().map(|url| (SERVER_URL.into(), Bytes::copy_from_slice(url.as_bytes())));
    let headers = headers.chain(peer.can_use_certificate.then(|| (CAN_USE_CERTIFICATE.into(), Bytes::new())));
    let poll = ForwardedPoll {
        client: peer.client,
        principal: peer.principal.clone(),
        headers: headers.collect(),
        body: body.clone(),
    };
    let response = remote_nodes.exchange(owner, poll, FORWARD_TIMEOUT);
    match tokio::time::timeout(FORWARD_TIMEOUT, response).await {
        Ok(Ok(reply)) if reply.status == OK => Some(reply.body),
        Ok(Ok(reply)) => {
            tracing::debug!(peer.id = owner.0, status = reply.status, "the owner did not serve a poll");
            None
        }
        Ok(Err(error)) => {
            tracing::debug!(peer.id = owner.0, %error, "the owner did not answer a poll");
            None
        }
        Err(_elapsed) => None,
    }
}

/// Answers a forwarded poll if this node owns the session.
pub async fn serve_poll(server: &Arc<AgentServer>, request: ForwardedPoll) -> ForwardedReply {
    let empty_reply = |status| ForwardedReply { status, headers: Vec::new(), body: Bytes::new() };
    let Ok(incoming) = frame::decode_http(request.body) else {
        return empty_reply(BAD_REQUEST);
    };
    let Some(agent) = server.sessions.registry.get(uids::served_uid(request.principal.as_ref(), incoming.uid)) else {
        return empty_reply(MISDIRECTED);
    };
    if !is_owned_here(&server.sessions, agent.uid) {
        // The forwarding node may have applied this node's claim before this node did. Wait until the message that
        // started the claim has been processed.
        drop(agent.message_lock.lock().await);
    }
    if !is_owned_here(&server.sessions, agent.uid) {
        return empty_reply(MISDIRECTED);
    }
    let server_url = request.headers.iter().find(|(name, _)| **name == *SERVER_URL);
    let server_url = server_url.and_then(|(_, url)| std::str::from_utf8(url).ok()).map(Arc::from);
    let can_use_certificate = request.headers.iter().any(|(name, _)| **name == *CAN_USE_CERTIFICATE);
    let source = MessageSource {
        channel: Channel::ForwardedPoll,
        client: None,
        principal: request.principal,
        can_use_certificate,
        server_url,
    };
    let reply = exchange::handle(server, &source, None, Ok(incoming));
    let (reply, _) = reply.resolve().await;
    if reply.is_claim_lost {
        return empty_reply(MISDIRECTED);
    }
    if let Some(receipt) = reply.receipt {
        outgoing::record_written(server, receipt);
    }
    ForwardedReply { body: reply.bytes, ..empty_reply(OK) }
}

#[cfg(test)]
mod tests;

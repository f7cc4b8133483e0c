//! Connects the WebSocket and polling transports to the agent server.
//!
//! A socket may carry many agents, so messages are routed by uid, never by connection (C-277).

use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::telemetry::frames::{RejectReason, count_rejected};
use ampora_opamp::{
    AgentConnection, AgentHandler, AuthFailure, ClientInfo, CloseReason, MessageReply, Push, RetryAfter,
};
use ampora_proto::frame::{self, Malformed, MalformedReason};
use ampora_proto::session::{ConnectionKey, full_state_request};
use ampora_proto::wire;
use ampora_raft::ids::InstanceUid;
use ampora_raft::mutants::{self, Mutant};
use ampora_raft::records::ReleaseReason;
use bytes::Bytes;
use http::HeaderMap;

use super::attached::AttachedAgents;
use super::enrollment;
use super::exchange::{self, Attachment, Reply};
use super::forward::{self, ForwardResult};
use super::outgoing::{self, WriteReceipt};
use super::server::AgentServer;
use super::source::{Channel, MessageSource};
use super::wake::{SocketWakeup, Wakeup};
use super::{identity, last_seen, transitions};

/// The maximum number of agents on one socket. Gateways typically carry hundreds.
const AGENTS_PER_SOCKET_MAX: usize = 4096;

/// The number of messages that a gateway may send after one wait. Their replies can then share a write.
const MESSAGES_PER_WAIT: u8 = 16;

/// Close code for a socket whose agents were all forgotten, or whose token was revoked (RFC 6455: policy violation).
const POLICY_VIOLATION: u16 = 1008;

/// The range of the jitter, in seconds, added to the one-second retry delay of a poll that was not processed.
const POLL_RETRY_JITTER_SECONDS: u64 = 4;

/// The agent server's interface to the transports.
#[derive(Clone, Debug)]
pub struct AgentEndpoint {
    server: Arc<AgentServer>,
}

impl AgentEndpoint {
    /// Creates the endpoint of a server.
    pub fn new(server: Arc<AgentServer>) -> Self {
        Self { server }
    }
}

impl AgentHandler for AgentEndpoint {
    type Connection = AgentSocket;

    fn authenticate(&self, client: IpAddr, headers: &HeaderMap) -> Result<Option<Arc<str>>, AuthFailure> {
        if !self.server.settings.needs_token {
            return Ok(None);
        }
        if let Some(token) = enrollment::token_id(&self.server, headers) {
            return Ok(Some(token));
        }
        count_rejected(RejectReason::Auth);
        let now = self.server.clock.boot_time();
        match self.server.attempts.record_failure(client, now) {
            Ok(()) => Err(AuthFailure::Unknown),
            Err(too_many) => Err(AuthFailure::TooMany(too_many.retry_after_seconds)),
        }
    }

    fn is_suspect(&self, client: IpAddr) -> bool {
        let now = self.server.clock.boot_time();
        self.server.attempts.is_suspect(client, now)
    }

    fn connect(&self, peer: ClientInfo) -> AgentSocket {
        let wake = Arc::new(SocketWakeup::default());
        if let Some(token) = &peer.token {
            self.server.sockets.add(token, peer.connection, wake.clone());
            // The token may have been revoked since the request was authenticated.
            if self.server.consensus.view().fleet.enrollment_token(token).is_none() {
                wake.revoke();
            }
        }
        AgentSocket {
            server: self.server.clone(),
            source: MessageSource {
                // Key 0 is reserved for polls.
                channel: Channel::Socket(ConnectionKey(peer.connection + 1), wake.clone()),
                client: Some(peer.client),
                token: peer.token,
            },
            wake,
            agents: AttachedAgents::default(),
            pending_receipts: Vec::new(),
            must_prompt: false,
            admitted_messages: 0,
        }
    }

    fn poll_deferred(&self, uid: &str, wait: Duration) {
        let uid = InstanceUid::try_parse(uid).ok();
        let agent = uid.and_then(|uid| self.server.registry.get(uid));
        if let Some(agent) = agent {
            last_seen::extend_deadline(&self.server, &agent, wait);
        }
    }

    async fn poll(&self, peer: ClientInfo, body: Bytes) -> Result<MessageReply, RetryAfter> {
        let started = SystemClock.micros();
        let incoming = frame::decode_http(body.clone());
        let mut is_owner_unresponsive = false;
        if let Ok(incoming) = &incoming {
            match forward::try_forward(&self.server, &peer, incoming.uid, &body).await {
                ForwardResult::Local => {}
                ForwardResult::Unanswered => is_owner_unresponsive = true,
                ForwardResult::Answered(bytes) => return Ok(forwarded_reply(bytes)),
                ForwardResult::RetryLater => return Err(retry_later(&self.server)),
            }
        }
        // Keep the body across the await only if the poll may still have to be forwarded.
        let uid = incoming.as_ref().ok().map(|incoming| incoming.uid);
        let unowned_uid = uid.filter(|uid| !forward::is_owned_here(&self.server, *uid));
        let poll_to_forward = unowned_uid.map(|uid| (uid, body.clone()));
        drop(body);
        let source = MessageSource {
            channel: Channel::Polling { is_owner_unresponsive },
            client: Some(peer.client),
            token: peer.token.clone(),
        };
        let malformed = incoming.is_err();
        let reply = exchange::handle(&self.server, &source, None, incoming);
        let (reply, _) = reply.resolve().await;
        if reply.is_claim_lost {
            let Some((uid, body)) = poll_to_forward else {
                return Err(retry_later(&self.server));
            };
            return match forward::forward_to_winner(&self.server, &peer, uid, &body).await {
                Some(bytes) => Ok(forwarded_reply(bytes)),
                None => Err(retry_later(&self.server)),
            };
        }
        // If the reply is lost, the agent repeats its message and gets the offer again.
        if let Some(receipt) = reply.receipt {
            outgoing::record_written(&self.server, receipt);
        }
        exchange::record_latency(started);
        Ok(MessageReply { bytes: reply.bytes, malformed })
    }
}

/// Wraps the reply to a poll that was forwarded to the node that owns the session.
fn forwarded_reply(bytes: Bytes) -> MessageReply {
    MessageReply { bytes, malformed: false }
}

/// Asks the agent to retry a message that was not processed.
fn retry_later(server: &AgentServer) -> RetryAfter {
    RetryAfter(1 + server.entropy.number() % POLL_RETRY_JITTER_SECONDS)
}

/// One WebSocket and the agents that use it.
#[derive(Debug)]
pub struct AgentSocket {
    server: Arc<AgentServer>,
    source: MessageSource,
    wake: Arc<SocketWakeup>,
    agents: AttachedAgents,
    /// Receipts to record once their messages have been written to the socket.
    pending_receipts: Vec<WriteReceipt>,
    /// Whether to prompt the socket's only agent for a message, so that the reply can assign a new uid.
    must_prompt: bool,
    /// How many more messages may pass without waiting for the log.
    admitted_messages: u8,
}

impl AgentSocket {
    /// Decodes and handles a message. Also returns whether it was malformed.
    fn handle_payload(&self, payload: Bytes) -> (Reply, bool) {
        let mut agent = None;
        let incoming = frame::decode_websocket(payload).and_then(|incoming| {
            agent = self.agents.get(incoming.uid).cloned();
            if agent.is_some() || self.agents.len() < AGENTS_PER_SOCKET_MAX {
                Ok(incoming)
            } else {
                Err(too_many_agents(incoming.uid))
            }
        });
        let malformed = incoming.is_err();
        let reply = exchange::handle(&self.server, &self.source, agent, incoming);
        (reply, malformed)
    }

    /// Returns the next message to send to the agent without waiting for a message from it.
    async fn next_push_for(&mut self, uid: InstanceUid) -> Option<Push> {
        let agent = self.agents.get(uid)?.clone();
        if std::mem::take(&mut self.must_prompt) {
            let request = full_state_request(Bytes::copy_from_slice(uid.as_bytes()));
            return Some(Push::Message(frame::encode_websocket(&request.message, None)));
        }
        let now = self.server.clock.boot_time();
        if !self.server.liveness.may_act(now) && !mutants::is_active(Mutant::ActsPastLease) {
            // All sockets are woken when the lease is renewed.
            return None;
        }
        let outgoing = agent.next_unsolicited(self.source.connection(), now)?;
        // More pushes may be queued.
        self.wake.wake_for(uid);
        let transport = self.source.transport();
        let push = outgoing::build(&self.server, &agent, transport, outgoing).await;
        self.keep_receipt(push.receipt);
        Some(Push::Message(push.bytes))
    }

    fn keep_receipt(&mut self, receipt: Option<WriteReceipt>) {
        self.pending_receipts.extend(receipt);
    }
}

impl AgentConnection for AgentSocket {
    async fn message(&mut self, payload: Bytes) -> MessageReply {
        let started = SystemClock.micros();
        let is_new_agent = |uid| self.agents.get(uid).is_none();
        if self.may_wait() && frame::peek_uid(&payload).is_none_or(is_new_agent) {
            // Wait before decoding, because the decoded message is several times larger.
            Box::pin(self.server.batches.wait_for_room()).await;
            self.admitted_messages = MESSAGES_PER_WAIT;
        }
        self.admitted_messages = self.admitted_messages.saturating_sub(1);
        let (reply, malformed) = self.handle_payload(payload);
        let (reply, attachment) = reply.resolve().await;
        match attachment {
            Attachment::Attached(agent) => self.agents.insert(agent),
            Attachment::Left(uid) => self.agents.remove(uid),
            Attachment::Unchanged => {}
        }
        self.keep_receipt(reply.receipt);
        exchange::record_latency(started);
        MessageReply { bytes: reply.bytes, malformed }
    }

    /// Returns whether claims are queuing up for the log, and the next new agent of this socket has to wait for them.
    ///
    /// The first agent of a socket never waits, because some clients give up after a second. Neither does any agent
    /// while the node has no lease, because the log may then be unavailable for a long time.
    fn may_wait(&self) -> bool {
        let server = &self.server;
        let is_admitted = self.agents.is_empty() || self.admitted_messages > 0;
        server.batches.is_congested() && !is_admitted && server.may_act()
    }

    fn has_push(&self) -> bool {
        self.wake.is_pending()
    }

    fn poll_push(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.wake.poll_wakeup(cx)
    }

    async fn next_push(&mut self) -> Option<Push> {
        match self.wake.take()? {
            Wakeup::Revoked => Some(Push::Close { code: POLICY_VIOLATION, reason: "the enrollment token was revoked" }),
            Wakeup::Detached(uid) => {
                self.agents.remove(uid);
                self.agents
                    .is_empty()
                    .then_some(Push::Close { code: POLICY_VIOLATION, reason: "the agent was forgotten" })
            }
            Wakeup::Ping => Some(Push::Ping),
            Wakeup::Agent(uid) => self.next_push_for(uid).await,
        }
    }

    fn on_written(&mut self) {
        for receipt in std::mem::take(&mut self.pending_receipts) {
            outgoing::record_written(&self.server, receipt);
        }
    }

    fn on_pong(&mut self) {
        for agent in self.agents.iter() {
            last_seen::record_pong(&self.server, agent, self.source.connection());
        }
        if self.agents.len() == 1
            && let Some(agent) = self.agents.iter().next()
            && identity::handle_pong(&self.server, &self.source, agent)
        {
            self.must_prompt = true;
            self.wake.wake_for(agent.uid);
        }
    }

    async fn on_closed(mut self, close_reason: CloseReason) {
        if let Some(token) = &self.source.token {
            // A socket's key is its connection number plus 1, because key 0 is reserved for polls.
            let connection = self.source.connection().0 - 1;
            self.server.sockets.remove(token, connection);
        }
        for uid in self.wake.take_detached() {
            self.agents.remove(uid);
        }
        let reason = match close_reason {
            CloseReason::Draining => ReleaseReason::Drained,
            CloseReason::ByPeer
            | CloseReason::Lost
            | CloseReason::Silent
            | CloseReason::SlowReader
            | CloseReason::Violation
            | CloseReason::ByUs => ReleaseReason::Lost,
        };
        for agent in self.agents.iter() {
            transitions::leave(&self.server, agent, self.source.connection(), reason);
        }
        self.server.aliases.lock().connection_gone(self.source.connection());
    }
}

/// Builds the error for an agent above the per-socket limit. Other agents are unaffected.
fn too_many_agents(uid: InstanceUid) -> Box<Malformed> {
    Box::new(Malformed {
        reason: MalformedReason::Uid,
        detail: None,
        reply: Box::new(frame::refusal(
            Bytes::copy_from_slice(uid.as_bytes()),
            wire::ServerErrorResponseType::BadRequest,
            format!("a socket carries at most {AGENTS_PER_SOCKET_MAX} agents"),
            None,
        )),
    })
}

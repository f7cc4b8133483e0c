//! Connects the WebSocket and polling transports to the agent server.
//!
//! A socket may carry many agents, so messages are routed by uid, never by connection (C-277).

use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::net::limits::{ActiveTeams, QuotaKey};
use ampora_credentials::CertificateRefusal;
use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::records::{Principal, ReleaseReason};
use ampora_ids::InstanceUid;
use ampora_opamp::{
    AgentConnection, AgentHandler, AuthFailure, BadExport, CertificateCheck, ClientInfo, CloseReason,
    CredentialRequest, Denial, ExportKind, ExportSender, MessageReply, Push, RetryAfter,
};
use ampora_proto::frame::{self, Incoming, Malformed, MalformedReason};
use ampora_proto::session::{ConnectionKey, full_state_request};
use ampora_proto::wire;
use ampora_time::{BootTime, WallTime};
use bytes::Bytes;
use http::HeaderMap;
use rustls::pki_types::CertificateDer;

use super::attached::AttachedAgents;
use super::exchange::{self, Attachment, Reply};
use super::forward::{self, ForwardResult};
use super::outgoing::{self, WriteReceipt};
use super::work::{
    ARRIVAL_WORK_BYTES, MESSAGE_WORK_BYTES, POLL_WORK_BYTES, SOCKET_WORK_BYTES, WORK_STEP_BYTES, wait_for_turn,
};
use crate::flow;
use crate::identity::gateway::{ConnectRequest, Gateway};
use crate::identity::{authentication, enrollment, issuance, revocation, uids};
use crate::node::LocalNode;
use crate::offers::credential;
use crate::ownership::transitions;
use crate::reports::admission;
use crate::server::AgentServer;
use crate::sessions::last_seen;
use crate::sessions::source::{Channel, MessageSource};
use crate::sessions::wake::{Closing, SocketWakeup, Wakeup};

/// The maximum number of agents on one socket. Gateways typically carry hundreds.
const AGENTS_PER_SOCKET_MAX: usize = 4096;

/// Close code for a socket whose token was revoked, or whose agents were all forgotten or revoked (RFC 6455: policy
/// violation).
const POLICY_VIOLATION: u16 = 1008;

/// Close code for a socket whose agents should try another node (IANA registry of close codes: try again later).
const TRY_AGAIN_LATER: u16 = 1013;

/// The error for an agent behind a gateway whose token is not known.
const NO_FORWARDED_TOKEN: &str = "the gateway has not forwarded the enrollment token of this instance uid";

/// The range of the jitter, in seconds, added to the one-second retry delay of a poll that was not processed.
const POLL_RETRY_JITTER_SECONDS: u64 = 4;

/// A collector that restarts causes five messages within about this time. A busy node pauses reading for this long and
/// answers them together, because waking up for a message costs as much as handling it.
const RESTART_PAUSE: Duration = Duration::from_millis(60);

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

    fn identify_certificate(&self, chain: &[CertificateDer<'_>]) -> CertificateCheck {
        let fleet = &self.server.node.consensus.view().fleet;
        ampora_credentials::certify(fleet, chain, self.server.node.clock.wall_time()).map_err(CertificateRefusal::text)
    }

    fn certificate_expiry(&self, chain: &[CertificateDer<'_>]) -> Option<WallTime> {
        ampora_credentials::x509::earliest_expiry(chain)
    }

    fn authenticate(
        &self,
        client: IpAddr,
        headers: &HeaderMap,
        certificate_check: Option<&CertificateCheck>,
    ) -> Result<Option<Principal>, AuthFailure> {
        authentication::authenticate(&self.server.identities, client, headers, certificate_check)
    }

    fn quota_key(&self, peer: &ClientInfo) -> QuotaKey {
        self.server.node.consensus.view().fleet.quota_key(None, peer.principal.as_ref(), Some(peer.client))
    }

    fn active_teams(&self) -> ActiveTeams {
        self.server.sessions.teams.clone()
    }

    async fn issue(&self, request: CredentialRequest<'_>) -> Result<Bytes, Denial> {
        issuance::answer_host(&self.server.identities, request).await
    }

    fn is_suspect(&self, client: IpAddr) -> bool {
        let now = self.server.node.clock.boot_time();
        self.server.identities.attempts.is_suspect(client, now)
    }

    async fn admit_socket(&self, peer: &ClientInfo) -> bool {
        let quota_key = self.quota_key(peer);
        wait_for_turn(&self.server, quota_key.clone(), SOCKET_WORK_BYTES).await;
        admission::admit_socket(&self.server.reports, &quota_key).await
    }

    fn connect(&self, peer: ClientInfo) -> AgentSocket {
        let wake = Arc::new(SocketWakeup::new(self.server.node.clock.boot_time(), peer.certificate_expiry));
        // Key 0 is reserved for polls.
        let channel = Channel::Socket(ConnectionKey(peer.connection + 1), wake.clone());
        let source = MessageSource {
            channel,
            client: Some(peer.client),
            principal: peer.principal,
            can_use_certificate: peer.can_use_certificate,
            server_url: peer.server_url,
        };
        if let Some(principal) = &source.principal {
            revocation::watch_socket(&self.server.identities, &source, principal);
        }
        AgentSocket {
            server: self.server.clone(),
            source,
            gateway: None,
            wake,
            agents: AttachedAgents::default(),
            pending_receipts: Vec::new(),
            must_prompt: false,
            is_restarting: false,
            is_rebalanced: false,
            admitted_messages: 0,
            uncharged_work: 0,
        }
    }

    fn poll_deferred(&self, uid: &str, wait: Duration) {
        let uid = InstanceUid::try_parse(uid).ok();
        let agent = uid.and_then(|uid| self.server.sessions.registry.get(uid));
        if let Some(agent) = agent {
            last_seen::extend_deadline(&self.server.node, &agent, wait);
        }
    }

    fn should_shed(&self, opened_at: BootTime) -> bool {
        let node = &self.server.node;
        node.liveness.should_shed(opened_at, node.clock.boot_time())
    }

    fn authenticate_export(&self, client: IpAddr, headers: &HeaderMap) -> Option<ExportSender> {
        authentication::authenticate_export(&self.server.node, client, headers)
    }

    fn packages(&self) -> Option<&Arc<ampora_packages::PackageStore>> {
        self.server.offers.package_store.get()
    }

    fn wants(&self, sender: &ExportSender, kind: ExportKind) -> bool {
        kind != ExportKind::Tap || flow::is_tap_open(&self.server.flow, sender)
    }

    fn export_dropped(&self, sender: &ExportSender, kind: ExportKind) {
        if kind == ExportKind::Volume {
            flow::note_dropped_counts(&self.server.flow, sender);
        }
    }

    fn export(&self, sender: &ExportSender, kind: ExportKind, body: Bytes) -> Result<(), BadExport> {
        flow::receive_export(&self.server.flow, sender, kind, credential::erase(body))
    }

    async fn poll(&self, peer: ClientInfo, body: Bytes) -> Result<MessageReply, RetryAfter> {
        if self.server.sessions.work.is_contested() {
            Box::pin(wait_for_turn(&self.server, self.quota_key(&peer), POLL_WORK_BYTES + body.len())).await;
        }
        let started = SystemClock.micros();
        let body = credential::erase(body);
        let incoming = frame::decode_http(body.clone());
        let mut is_owner_unresponsive = false;
        let uid = incoming.as_ref().ok().map(|incoming| uids::served_uid(peer.principal.as_ref(), incoming.uid));
        if let Some(uid) = uid {
            match forward::try_forward(&self.server.owner, &peer, uid, &body).await {
                ForwardResult::Local => {}
                ForwardResult::Unanswered => is_owner_unresponsive = true,
                ForwardResult::Answered(bytes) => return Ok(forwarded_reply(bytes)),
                ForwardResult::RetryLater => return Err(retry_later(&self.server.node)),
            }
        }
        // Keep the body across the await only if the poll may still have to be forwarded.
        let unowned_uid = uid.filter(|uid| !forward::is_owned_here(&self.server.sessions, *uid));
        let poll_to_forward = unowned_uid.map(|uid| (uid, body.clone()));
        drop(body);
        let source = MessageSource {
            channel: Channel::Polling { is_owner_unresponsive },
            client: Some(peer.client),
            principal: peer.principal.clone(),
            can_use_certificate: peer.can_use_certificate,
            server_url: peer.server_url.clone(),
        };
        let malformed = incoming.is_err();
        let reply = exchange::handle(&self.server, &source, None, incoming);
        let (reply, _) = reply.resolve().await;
        if reply.is_claim_lost {
            let Some((uid, body)) = poll_to_forward else {
                return Err(retry_later(&self.server.node));
            };
            return match forward::forward_to_winner(&self.server.node, &peer, uid, &body).await {
                Some(bytes) => Ok(forwarded_reply(bytes)),
                None => Err(retry_later(&self.server.node)),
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

/// Returns `true` if a message says that the collector is about to restart, or has not finished starting.
fn is_restarting(message: &wire::AgentToServer) -> bool {
    message.remote_config_status.as_ref().is_some_and(|status| status.status() == wire::RemoteConfigStatuses::Applying)
        || message.health.as_ref().is_some_and(|health| !health.healthy && health.last_error.is_empty())
}

/// Wraps the reply to a poll that was forwarded to the node that owns the session.
fn forwarded_reply(bytes: Bytes) -> MessageReply {
    MessageReply { bytes, malformed: false }
}

/// Asks the agent to retry a message that was not processed.
fn retry_later(node: &LocalNode) -> RetryAfter {
    RetryAfter(1 + node.entropy.number() % POLL_RETRY_JITTER_SECONDS)
}

/// One WebSocket and the agents that use it.
#[derive(Debug)]
pub struct AgentSocket {
    server: Arc<AgentServer>,
    source: MessageSource,
    /// Set once a gateway has asked whether an agent may connect.
    gateway: Option<Box<Gateway>>,
    wake: Arc<SocketWakeup>,
    agents: AttachedAgents,
    /// Receipts to record once their messages have been written to the socket.
    pending_receipts: Vec<WriteReceipt>,
    /// Whether to prompt the socket's only agent for a message, so that the reply can assign a new uid.
    must_prompt: bool,
    /// Whether the last message shows that the agent's collector is restarting.
    is_restarting: bool,
    /// Whether this node has closed the socket to move its agent, which therefore does not count as lost.
    is_rebalanced: bool,
    /// How many more messages may be handled before the socket must wait for room in the queue of claims again.
    admitted_messages: u8,
    /// The work that has not been charged yet; see [`WORK_STEP_BYTES`].
    uncharged_work: usize,
}

struct HandledMessage {
    reply: Reply,
    malformed: bool,
}

impl AgentSocket {
    /// Handles a decoded message.
    fn handle_incoming(&mut self, incoming: Result<Incoming, Box<Malformed>>) -> HandledMessage {
        let mut agent = None;
        let incoming = incoming.and_then(|incoming| {
            self.is_restarting = is_restarting(&incoming.message);
            agent = self.agents.get(uids::served_uid(self.source.principal.as_ref(), incoming.uid)).cloned();
            if agent.is_some() {
                return Ok(incoming);
            }
            self.uncharged_work += ARRIVAL_WORK_BYTES;
            if !self.agents.is_empty() {
                self.wake.mark_as_gateway();
                self.server.reports.batches.skip_gathering();
            }
            if self.make_room() { Ok(incoming) } else { Err(too_many_agents(incoming.uid)) }
        });
        let forwarded_source;
        let source = match (&mut self.gateway, &incoming) {
            (Some(gateway), Ok(incoming)) if self.server.node.settings.needs_token => {
                let Some(principal) = gateway.principal_for(&self.server.node, incoming, self.agents.len()) else {
                    let denial = enrollment::denial_reply(&self.source, incoming.uid, NO_FORWARDED_TOKEN);
                    return HandledMessage { reply: Reply::without_session(&self.source, &denial), malformed: false };
                };
                gateway.last_principal = Some(principal.clone());
                forwarded_source =
                    MessageSource { principal: Some(principal), can_use_certificate: false, ..self.source.clone() };
                &forwarded_source
            }
            _ => &self.source,
        };
        let malformed = incoming.is_err();
        HandledMessage { reply: exchange::handle(&self.server, source, agent, incoming), malformed }
    }

    /// Returns the quota key to which the socket's last message was charged.
    fn quota_key(&self) -> QuotaKey {
        let forwarded = self.gateway.as_ref().and_then(|gateway| gateway.last_principal.as_ref());
        let principal = forwarded.or(self.source.principal.as_ref());
        self.server.node.consensus.view().fleet.quota_key(None, principal, self.source.client)
    }

    /// Answers a message without a uid in which a gateway asks whether an agent may connect. Returns `None` for any
    /// other message.
    fn answer_gateway(&mut self, malformed: &Malformed) -> Option<MessageReply> {
        let request = ConnectRequest::parse(malformed.custom_message.as_ref()?)?;
        let address = self.source.client?;
        self.wake.mark_as_gateway();
        let gateway = self.gateway.get_or_insert_with(|| Gateway::new(address));
        let bytes = gateway.answer(&self.server.identities, &self.source, &request).unwrap_or_default();
        Some(MessageReply { bytes, malformed: false })
    }

    /// Returns whether the socket can carry another agent. A full socket first drops the agents that have gone,
    /// because a gateway may not report that an agent has died.
    fn make_room(&mut self) -> bool {
        if self.agents.len() >= AGENTS_PER_SOCKET_MAX {
            let server = &self.server;
            let connection = self.source.connection();
            self.agents.retain(|agent| {
                let has_gone = last_seen::has_left_socket(&server.node, agent, connection);
                if has_gone {
                    transitions::leave(&server.owner, agent, connection, ReleaseReason::Lost);
                }
                !has_gone
            });
        }
        self.agents.len() < AGENTS_PER_SOCKET_MAX
    }

    /// Returns the next message to send to the agent without waiting for a message from it.
    async fn next_push_for(&mut self, uid: InstanceUid) -> Option<Push> {
        let agent = self.agents.get(uid)?.clone();
        if std::mem::take(&mut self.must_prompt) {
            let request = full_state_request(Bytes::copy_from_slice(uid.as_bytes()));
            return Some(Push::Message(frame::encode_websocket(&request.message, None)));
        }
        let now = self.server.node.clock.boot_time();
        if !self.server.node.liveness.may_act(now) && !mutants::is_active(Mutant::ActsPastLease) {
            // All sockets are woken when the lease is renewed.
            return None;
        }
        let outgoing = self.server.sessions.next_unsolicited(&agent, self.source.connection(), now)?;
        // More pushes may be queued.
        self.wake.wake_for(uid);
        let push = outgoing::build(&self.server, &agent, &self.source, outgoing).await;
        self.keep_receipt(push.receipt);
        Some(Push::Message(push.bytes))
    }

    fn keep_receipt(&mut self, receipt: Option<WriteReceipt>) {
        self.pending_receipts.extend(receipt);
    }
}

impl AgentConnection for AgentSocket {
    async fn message(&mut self, payload: Bytes) -> MessageReply {
        self.uncharged_work += MESSAGE_WORK_BYTES + payload.len();
        if self.uncharged_work >= WORK_STEP_BYTES {
            let bytes = std::mem::take(&mut self.uncharged_work);
            if self.server.sessions.work.is_contested() {
                Box::pin(wait_for_turn(&self.server, self.quota_key(), bytes)).await;
            }
        }
        let started = SystemClock.micros();
        let is_new_agent = |uid| self.agents.get(uid).is_none();
        if self.may_wait() && frame::peek_uid(&payload).is_none_or(is_new_agent) {
            let _waiting = self.server.reports.admission.count_gateway(&self.quota_key());
            // Wait before decoding, because the decoded message is several times larger.
            self.admitted_messages = Box::pin(self.server.reports.batches.wait_for_room(self.quota_key())).await;
        }
        self.admitted_messages = self.admitted_messages.saturating_sub(1);
        let HandledMessage { reply, malformed } = {
            let incoming = frame::decode_websocket(credential::erase(payload));
            if let Some(answer) = incoming.as_ref().err().and_then(|malformed| self.answer_gateway(malformed)) {
                return answer;
            }
            self.handle_incoming(incoming)
        };
        let (reply, attachment) = reply.resolve().await;
        match attachment {
            Attachment::Attached(agent) => {
                if let Some(gateway) = &mut self.gateway {
                    gateway.served_as(agent.uid);
                }
                self.agents.insert(agent);
            }
            Attachment::Left(uid) => self.agents.remove(uid),
            Attachment::Unchanged => {}
        }
        self.keep_receipt(reply.receipt);
        exchange::record_latency(started);
        MessageReply { bytes: reply.bytes, malformed }
    }

    /// Returns whether claims are queuing up for the Raft log, and the next new agent of this socket has to wait for
    /// them.
    ///
    /// The first agent of a socket never waits, because some clients give up after a second. Neither does any agent
    /// while the node has no lease, because the log may then be unavailable for a long time.
    fn may_wait(&self) -> bool {
        let server = &self.server;
        let is_admitted = self.agents.is_empty() || self.admitted_messages > 0 && !server.reports.batches.is_overrun();
        server.reports.batches.is_congested()
            && !is_admitted
            && server.reports.batches.has_backlog(&self.quota_key())
            && server.node.may_act()
    }

    fn take_read_pause(&mut self) -> Option<Duration> {
        let is_restarting = std::mem::take(&mut self.is_restarting) && self.agents.len() == 1;
        (is_restarting && self.server.reports.batches.is_busy()).then_some(RESTART_PAUSE)
    }

    fn has_push(&self) -> bool {
        self.wake.is_pending() || self.gateway.as_ref().is_some_and(|gateway| gateway.has_answer())
    }

    fn poll_push(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.gateway.as_mut().is_some_and(|gateway| gateway.poll_answer(cx).is_ready()) {
            return Poll::Ready(());
        }
        self.wake.poll_wakeup(cx)
    }

    async fn next_push(&mut self) -> Option<Push> {
        let Some(wakeup) = self.wake.take() else {
            return self.gateway.as_mut()?.take_answer().map(Push::Message);
        };
        match wakeup {
            Wakeup::Close(Closing::Revoked) => Some(Push::Close {
                code: POLICY_VIOLATION,
                reason: "the enrollment token or credential is no longer valid",
            }),
            Wakeup::Close(Closing::Shed) => {
                Some(Push::Close { code: TRY_AGAIN_LATER, reason: "this node cannot reach its cluster" })
            }
            Wakeup::Close(Closing::Rebalanced) => {
                self.is_rebalanced = true;
                Some(Push::Close { code: TRY_AGAIN_LATER, reason: "reconnect: other nodes have fewer agents" })
            }
            Wakeup::Detached(uid) => {
                self.agents.remove(uid);
                self.agents
                    .is_empty()
                    .then_some(Push::Close { code: POLICY_VIOLATION, reason: "the agent was forgotten or revoked" })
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

    fn on_pong(&mut self, pinged_at: Option<BootTime>) {
        self.wake.record_pong(pinged_at, self.server.node.clock.boot_time());
        // A gateway answers pings itself, so its pong does not show that its only agent is alive.
        if self.agents.len() == 1
            && self.gateway.is_none()
            && let Some(agent) = self.agents.iter().next()
            && uids::handle_pong(&self.server.identities, &self.source, agent)
        {
            self.must_prompt = true;
            self.wake.wake_for(agent.uid);
        }
    }

    async fn on_closed(mut self, close_reason: CloseReason) {
        self.server.identities.sockets.remove(self.source.connection().0);
        for uid in self.wake.take_detached() {
            self.agents.remove(uid);
        }
        // The agents behind a gateway may still have valid tokens of their own.
        let has_ended = |principal| self.server.node.consensus.view().fleet.check_still_valid(principal).is_err();
        let reason = match close_reason {
            _ if self.source.principal.as_ref().is_some_and(has_ended) => ReleaseReason::Revoked,
            _ if self.is_rebalanced => ReleaseReason::Drained,
            CloseReason::Draining => ReleaseReason::Drained,
            CloseReason::ByPeer
            | CloseReason::Lost
            | CloseReason::Silent
            | CloseReason::SlowReader
            | CloseReason::Violation
            | CloseReason::ByUs => ReleaseReason::Lost,
        };
        for agent in self.agents.iter() {
            transitions::leave(&self.server.owner, agent, self.source.connection(), reason);
        }
        self.server.identities.aliases.lock().connection_gone(self.source.connection());
    }
}

/// Builds the error for an agent above the per-socket limit. Other agents are unaffected.
fn too_many_agents(uid: InstanceUid) -> Box<Malformed> {
    Box::new(Malformed {
        reason: MalformedReason::Uid,
        detail: None,
        custom_message: None,
        reply: Box::new(frame::refusal(
            Bytes::copy_from_slice(uid.as_bytes()),
            wire::ServerErrorResponseType::BadRequest,
            format!("a socket carries at most {AGENTS_PER_SOCKET_MAX} agents"),
            None,
        )),
    })
}

#[cfg(test)]
mod tests;

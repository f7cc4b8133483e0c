//! Handles one agent message: finds the agent, claims and runs its session, and builds the reply.
//!
//! The reply to an ordinary message never waits for the log.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ampora_proto::capabilities::server::ANNOUNCED;
use ampora_proto::frame::{self, Incoming, Malformed};
use ampora_proto::session::{
    self, ConnectionKey, InstructionId, MessageContext, MessageOutcome, Outgoing, Report,
};
use ampora_proto::wire;
use ampora_raft::ids::{ConfigHash, InstanceUid};
use ampora_raft::outcome::EnrollmentRefusal;
use ampora_raft::records::{AgentUpdate, ReleaseReason, Transport};
use bytes::Bytes;
use prost::Message as _;

use super::agent::Agent;
use super::claims::ClaimStatus;
use super::enrollment::{self, EnrollError};
use super::identity::{self, MessageRoute};
use super::server::AgentServer;
use super::wake::SocketWakeup;
use super::{convert, delivery, desired, last_seen, recorder, shared_uid};
use crate::clock::SystemClock;
use crate::telemetry::frames::{self, MessageKind, RejectReason};
use crate::telemetry::names;
use crate::telemetry::refusals::refused_with;

/// The retry delay for an agent above a limit: the protocol's recommended minimum (C-304).
const REFUSED_RETRY: Duration = Duration::from_secs(30);

/// The error message for agents above `agents.max`.
pub const AGENTS_MAX: &str = "the cluster has reached its agent limit (agents.max)";

/// The connection on which a message arrived.
#[derive(Clone, Debug)]
pub struct MessageSource {
    /// The socket's key, or the key shared by all polls.
    pub connection: ConnectionKey,
    /// The transport.
    pub transport: Transport,
    /// Wakes the socket's task; `None` for polls.
    pub wake: Option<Arc<SocketWakeup>>,
    /// The address of the client, if it is known.
    pub client: Option<IpAddr>,
    /// The ID of the enrollment token; `None` if tokens are not required.
    pub token: Option<Arc<str>>,
    /// Whether the session may be taken from another live node. Always true for a socket; true for
    /// a poll only if forwarding failed.
    pub takes_over: bool,
}

impl MessageSource {
    /// Logs the refusal of an agent, with rate limiting.
    pub fn refused(&self, reason: &'static str, detail: &str) {
        if let Some(client) = self.client {
            refused_with(client, reason, detail);
        }
    }
}

/// An encoded reply or push.
#[derive(Debug)]
pub struct EncodedMessage {
    /// The bytes, framed for the transport.
    pub bytes: Bytes,
    /// The bookkeeping to do after the write.
    pub written: Option<WriteReceipt>,
    /// Whether the agent's message was skipped because another node won the claim.
    pub not_processed: bool,
}

/// The offer and instructions in a message, to be recorded once it is written.
#[derive(Debug)]
pub struct WriteReceipt {
    agent: Arc<Agent>,
    offer: Option<[u8; 32]>,
    marks: Vec<InstructionId>,
}

/// The reply to a message, and the agent if this node may serve it.
pub type ExchangeResult = (EncodedMessage, Option<Arc<Agent>>);

/// A reply that is either ready or pending.
///
/// The rare pending case is boxed, so that its future does not enlarge every idle socket.
pub enum Reply {
    /// The reply is available immediately, as for most messages.
    Ready(ExchangeResult),
    /// The reply waits for a claim, a delivery, or the body of an offer.
    Pending(Pin<Box<dyn Future<Output = ExchangeResult> + Send>>),
}

impl std::fmt::Debug for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Ready(result) => f.debug_tuple("Ready").field(result).finish(),
            Self::Pending(_) => f.write_str("Pending"),
        }
    }
}

impl Reply {
    fn ready(message: EncodedMessage, agent: Option<Arc<Agent>>) -> Self {
        Self::Ready((message, agent))
    }

    /// Waits for the reply.
    pub async fn resolve(self) -> ExchangeResult {
        match self {
            Self::Ready(result) => result,
            Self::Pending(future) => future.await,
        }
    }
}

/// Handles one message.
pub fn begin(
    server: &Arc<AgentServer>,
    source: &MessageSource,
    incoming: Result<Incoming, Box<Malformed>>,
) -> Reply {
    let incoming = match incoming {
        Ok(incoming) => incoming,
        Err(malformed) => {
            frames::rejected(RejectReason::Malformed);
            source.refused("its message is not valid OpAMP", &malformed.to_string());
            return Reply::ready(encode(source.transport, &malformed.reply), None);
        }
    };
    let kind = kind(&incoming.message);
    frames::received(kind);
    let (agent, new_uid) = match identity::route(server, source, &incoming) {
        MessageRoute::Serve(agent, new_uid) => (agent, new_uid),
        MessageRoute::Bystander => {
            return Reply::ready(
                encode(source.transport, &acknowledgement(incoming.uid)),
                None,
            );
        }
        MessageRoute::Foreign => {
            let refusal = EnrollError::Refused(EnrollmentRefusal::Foreign);
            let reply = enrollment::error_reply(server, source, incoming.uid, refusal);
            return Reply::ready(encode(source.transport, &reply), None);
        }
    };
    let must_wait = !agent.with(|state| state.fence.is_some())
        || !enrollment::is_enrolled(server, source, agent.uid)
        || source.transport == Transport::Http && delivery::is_waiting(server, agent.uid);
    if !must_wait && let Ok(_guard) = agent.turn.try_lock() {
        last_seen::record(server, &agent, source, kind, incoming.message.sequence_num);
        let processed = process(server, &agent, source, new_uid, incoming);
        return match processed {
            Ok(message) => Reply::ready(message, Some(agent.clone())),
            Err(outgoing) => {
                let (server, agent, transport) = (server.clone(), agent.clone(), source.transport);
                Reply::Pending(Box::pin(async move {
                    let message = build(&server, &agent, transport, *outgoing).await;
                    (message, Some(agent))
                }))
            }
        };
    }
    let (server, source) = (server.clone(), source.clone());
    Reply::Pending(Box::pin(async move {
        handle(&server, &source, agent, new_uid, incoming, kind).await
    }))
}

/// Handles a message that has to wait for an earlier exchange, a claim, or the log.
async fn handle(
    server: &Arc<AgentServer>,
    source: &MessageSource,
    agent: Arc<Agent>,
    new_uid: Option<InstanceUid>,
    incoming: Incoming,
    kind: MessageKind,
) -> ExchangeResult {
    let uid = incoming.uid;
    let _guard = agent.turn.lock().await;
    last_seen::record(server, &agent, source, kind, incoming.message.sequence_num);
    if let Err(error) = enrollment::enroll(server, source, agent.uid).await {
        server.leave(&agent, source.connection, ReleaseReason::Lost);
        let reply = enrollment::error_reply(server, source, uid, error);
        return (encode(source.transport, &reply), None);
    }
    let first_report = desired::first_report(server, agent.uid, &incoming.message);
    match server.ensure_owned(&agent, source, first_report).await {
        ClaimStatus::Owned(_) => {}
        ClaimStatus::Refused => {
            frames::rejected(RejectReason::Overload);
            server.leave(&agent, source.connection, ReleaseReason::Lost);
            source.refused(AGENTS_MAX, "");
            let reply = unavailable(server, uid, AGENTS_MAX);
            return (encode(source.transport, &reply), None);
        }
        // Another node claimed the session on an earlier poll, which this node has only just
        // learned.
        ClaimStatus::Pending
            if source.transport == Transport::Http
                && server.owned_elsewhere(agent.uid).is_some() =>
        {
            server.leave(&agent, source.connection, ReleaseReason::Lost);
            let not_processed = EncodedMessage {
                not_processed: true,
                ..encode(source.transport, &acknowledgement(uid))
            };
            return (not_processed, None);
        }
        ClaimStatus::Pending => {}
    }
    if source.transport == Transport::Http {
        delivery::hand_over(server, agent.uid).await;
    }
    let message = match process(server, &agent, source, new_uid, incoming) {
        Ok(message) => message,
        Err(outgoing) => build(server, &agent, source.transport, *outgoing).await,
    };
    (message, Some(agent.clone()))
}

/// Passes a message to the session and acts on the result. `Err` holds a reply whose offer still
/// has to be loaded.
fn process(
    server: &Arc<AgentServer>,
    agent: &Arc<Agent>,
    source: &MessageSource,
    new_uid: Option<InstanceUid>,
    incoming: Incoming,
) -> Result<EncodedMessage, Box<Outgoing>> {
    desired::apply_description(server, agent, &incoming.message);
    let handled = run_session(server, agent, source.connection, new_uid, incoming);
    if let Some(mut report) = handled.report {
        measure_apply(server, agent, &report);
        shared_uid::explain(server, agent, &mut report);
        let wall_ms = server.clock.wall_ms();
        let (update, encoded) = convert::update(
            &server.reporter(agent.uid),
            &report,
            &server.bodies,
            wall_ms,
        );
        recorder::record_report(server, agent, &report, &update, encoded);
        let now_ms = server.clock.boot_ms();
        server
            .batches
            .report(agent.uid, update, &server.consensus, now_ms);
    }
    server
        .pending_marks
        .finish_deliveries(agent.uid, handled.events);
    if handled.goodbye {
        server.leave(agent, source.connection, ReleaseReason::Goodbye);
    }
    if handled.reply.offer.is_some() {
        return Err(Box::new(handled.reply));
    }
    Ok(framed(agent, source.transport, handled.reply, None))
}

fn run_session(
    server: &AgentServer,
    agent: &Agent,
    connection: ConnectionKey,
    new_uid: Option<InstanceUid>,
    incoming: Incoming,
) -> MessageOutcome {
    let now_ms = server.clock.boot_ms();
    agent.with(|state| {
        if state.full_state_reserved.is_open() && incoming.message.agent_description.is_some() {
            let reserved = std::mem::take(&mut state.full_state_reserved);
            let bytes = incoming.message.encoded_len();
            server.full_states.settle(reserved, bytes, now_ms);
        }
        let mut reservation = None;
        let mut full_state_allowed = || {
            reservation = server.full_states.reserve(now_ms);
            if reservation.is_none() {
                server.deferred_full_states.lock().insert(agent.uid);
            }
            reservation.is_some()
        };
        let components_known = |hash: &[u8]| {
            let view = server.consensus.view();
            let record = view.fleet.agent_record(agent.uid);
            record.is_some_and(|record| {
                record.components.is_some() && record.components_hash.as_deref() == Some(hash)
            })
        };
        let mut context = MessageContext {
            now_ms,
            connection,
            transport: match state.transport {
                Transport::WebSocket => session::Transport::WebSocket,
                Transport::Http => session::Transport::Http,
            },
            new_uid,
            full_state_allowed: &mut full_state_allowed,
            components_known: &components_known,
        };
        let may_act = state.fence.is_some() && server.liveness.may_act(now_ms);
        state.session.set_owned(may_act);
        let handled = state.session.handle_message(incoming, &mut context);
        if let Some(reservation) = reservation {
            state.full_state_reserved = reservation;
        }
        server.schedule(agent.uid, state.session.poll_timeout());
        handled
    })
}

/// Records the time from writing an offer until the agent reports it as applied.
fn measure_apply(server: &AgentServer, agent: &Agent, report: &Report) {
    let Some(status) = &report.remote_config_status else {
        return;
    };
    if status.status() != wire::RemoteConfigStatuses::Applied {
        return;
    }
    let now_ms = server.clock.boot_ms();
    let offered = agent.with(|state| {
        state
            .offered
            .take_if(|(hash, _)| status.last_remote_config_hash[..] == hash[..])
    });
    if let Some((_, written_ms)) = offered {
        let seconds = Duration::from_millis(now_ms.saturating_sub(written_ms)).as_secs_f64();
        let view = server.consensus.view();
        let agent_type = view
            .fleet
            .agent(agent.uid)
            .map(|record| server.agent_types.label(&record.description.agent_type));
        let agent_type = agent_type.unwrap_or_default();
        metrics::histogram!(names::APPLY_DURATION, "agent_type" => agent_type).record(seconds);
    }
}

/// Attaches the body of an offer and frames the message. An oversized or unreadable offer is
/// omitted, but the agent is still acknowledged (C-034, C-059).
pub async fn build(
    server: &Arc<AgentServer>,
    agent: &Arc<Agent>,
    transport: Transport,
    outgoing: Outgoing,
) -> EncodedMessage {
    let mut outgoing = outgoing;
    let mut body = None;
    if let Some(hash) = outgoing.offer {
        match server.offers.get(ConfigHash(hash), &server.consensus).await {
            Ok(encoded) if fits(server, &outgoing.message, &encoded) => body = Some(encoded),
            Ok(encoded) => {
                outgoing.offer = None;
                agent.with(|state| state.session.offer_discarded(hash));
                metrics::counter!(names::OFFERS_DISCARDED, "reason" => "oversize").increment(1);
                tracing::warn!(
                    agent.id = %agent.uid,
                    offer_bytes = encoded.len(),
                    limit_bytes = server.settings.message_bytes_max,
                    "an offer exceeds the message size limit and was not sent"
                );
            }
            Err(error) => {
                outgoing.offer = None;
                metrics::counter!(names::OFFERS_DISCARDED, "reason" => "unreadable").increment(1);
                tracing::error!(agent.id = %agent.uid, error = ?error, "cannot load an offer");
            }
        }
    }
    framed(agent, transport, outgoing, body.as_ref())
}

/// Frames a message for its transport.
fn framed(
    agent: &Arc<Agent>,
    transport: Transport,
    outgoing: Outgoing,
    body: Option<&Bytes>,
) -> EncodedMessage {
    let bytes = match transport {
        Transport::WebSocket => frame::encode_websocket(&outgoing.message, body),
        Transport::Http => frame::encode_http(&outgoing.message, body),
    };
    let needs_receipt = outgoing.offer.is_some() || !outgoing.marks.is_empty();
    let written = needs_receipt.then(|| WriteReceipt {
        agent: agent.clone(),
        offer: outgoing.offer,
        marks: outgoing.marks,
    });
    EncodedMessage {
        bytes,
        written,
        not_processed: false,
    }
}

fn fits(server: &AgentServer, message: &wire::ServerToAgent, offer: &Bytes) -> bool {
    frame::encoded_len(message, Some(offer)) <= server.settings.message_bytes_max
}

/// Records that a message was completely handed to its transport.
pub fn written(server: &AgentServer, written: WriteReceipt) {
    let now_ms = server.clock.boot_ms();
    let agent = &written.agent;
    agent.with(|state| {
        state.session.written(written.offer, &written.marks, now_ms);
        if let Some(hash) = written.offer {
            state.offered = Some((hash, now_ms));
        }
        server.schedule(agent.uid, state.session.poll_timeout());
    });
    let Some(hash) = written.offer else { return };
    let update = AgentUpdate {
        sent_hash: Some(ConfigHash(hash)),
        ..AgentUpdate::default()
    };
    server
        .batches
        .report(agent.uid, update, &server.consensus, now_ms);
}

/// Builds a minimal acknowledgement.
fn acknowledgement(uid: InstanceUid) -> wire::ServerToAgent {
    wire::ServerToAgent {
        instance_uid: Bytes::copy_from_slice(uid.as_bytes()),
        capabilities: ANNOUNCED,
        ..wire::ServerToAgent::default()
    }
}

/// Encodes a message that has no offer.
fn encode(transport: Transport, reply: &wire::ServerToAgent) -> EncodedMessage {
    let bytes = match transport {
        Transport::WebSocket => frame::encode_websocket(reply, None),
        Transport::Http => frame::encode_http(reply, None),
    };
    EncodedMessage {
        bytes,
        written: None,
        not_processed: false,
    }
}

/// Builds the refusal for an agent above a limit. The delay has jitter, so that refused agents do
/// not all retry at once.
pub fn unavailable(server: &AgentServer, uid: InstanceUid, text: &str) -> wire::ServerToAgent {
    let spread = Duration::from_millis(server.entropy.number() % 30_000);
    let retry_after = u64::try_from((REFUSED_RETRY + spread).as_nanos()).unwrap_or(u64::MAX);
    frame::refusal(
        Bytes::copy_from_slice(uid.as_bytes()),
        wire::ServerErrorResponseType::Unavailable,
        text.to_owned(),
        Some(retry_after),
    )
}

/// Classifies a message by its most significant field, for metrics.
fn kind(message: &wire::AgentToServer) -> MessageKind {
    if message.agent_disconnect.is_some() {
        MessageKind::Disconnect
    } else if message.agent_description.is_some() {
        MessageKind::Description
    } else if message.remote_config_status.is_some() {
        MessageKind::ConfigStatus
    } else if message.effective_config.is_some() {
        MessageKind::EffectiveConfig
    } else if message.health.is_some() {
        MessageKind::Health
    } else if message.package_statuses.is_some() {
        MessageKind::PackageStatuses
    } else if message.available_components.is_some() {
        MessageKind::Components
    } else if message.custom_message.is_some() || message.custom_capabilities.is_some() {
        MessageKind::Custom
    } else if message.connection_settings_request.is_some()
        || message.connection_settings_status.is_some()
    {
        MessageKind::ConnectionSettings
    } else {
        MessageKind::Heartbeat
    }
}

/// Records the time from the arrival of a message to its reply.
pub fn record_latency(started: u64) {
    frames::answered(SystemClock.elapsed(started));
}

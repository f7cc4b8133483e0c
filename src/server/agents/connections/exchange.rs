//! Handles one agent message: finds the agent, runs its session, and builds the reply.
//!
//! Every message enters through [`handle`] and reaches its session through `process`. In between, it waits only if the
//! agent must first be enrolled, claimed by this node or given pending deliveries, or if an earlier message is still
//! being processed. A heartbeat on a socket locks the agent's state once and never waits for the replicated log.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::observability::frames::{self, MessageKind, RejectReason};
use ampora_base::observability::names;
use ampora_fleet::outcome::EnrollmentRefusal;
use ampora_fleet::records::{ReleaseReason, Transport};
use ampora_ids::InstanceUid;
use ampora_proto::frame::{Incoming, Malformed};
use ampora_proto::session::{self, MessageContext, MessageOutcome, Report};
use ampora_proto::wire;
use ampora_time::BootTime;
use parking_lot::MutexGuard;
use prost::Message as _;

use super::outgoing::{self, EncodedMessage, acknowledgement, encode};
use crate::identity::enrollment::{self, EnrollError};
use crate::identity::uids::{self, IdentifiedMessage, MessageRoute};
use crate::identity::{issuance, shared_uid};
use crate::offers::{Offers, bridges, connection_settings, delivery, desired};
use crate::ownership::claims::{self, ClaimStatus};
use crate::ownership::transitions;
use crate::reports::convert::LargeParts;
use crate::reports::scrub::{self, Cleaned};
use crate::reports::{Reports, components, updates};
use crate::server::AgentServer;
use crate::sessions::agent::{Agent, ConnectionState};
use crate::sessions::last_seen;
use crate::sessions::source::MessageSource;

/// The error for an agent whose credential another live agent is using.
const CLONE_ERROR: &str = "another live agent has the same credential: enroll each host by itself";

/// The error for a message from which secrets could not be removed.
const SEARCH_ERROR: &str = "the node could not search the message for secrets";

/// The reply to a message, and its effect on the connection.
pub type ExchangeResult = (EncodedMessage, Attachment);

/// How a message changes the set of agents that use its connection.
#[derive(Debug)]
pub enum Attachment {
    /// This agent uses the connection. When the connection closes, the caller must report the agent as disconnected.
    Attached(Arc<Agent>),
    /// This agent has left the connection.
    Left(InstanceUid),
    /// The message did not reach a session.
    Unchanged,
}

/// A reply that is either ready or pending.
///
/// The rare pending case is boxed, so that its large future does not add to the memory of every idle socket's task.
pub enum Reply {
    /// The reply is available immediately, as for most messages.
    Ready(ExchangeResult),
    /// The reply waits for the removal of secrets, a claim, a delivery, or the body of an offer.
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
    /// Answers a message that does not reach a session.
    pub(super) fn without_session(source: &MessageSource, reply: &wire::ServerToAgent) -> Self {
        Self::Ready((encode(source.transport(), reply), Attachment::Unchanged))
    }

    /// Waits for the reply.
    pub async fn resolve(self) -> ExchangeResult {
        match self {
            Self::Ready(result) => result,
            Self::Pending(future) => future.await,
        }
    }
}

/// Handles one message. `attached_agent` is the agent with the message's uid, if it is already attached to the
/// connection.
pub fn handle(
    server: &Arc<AgentServer>,
    source: &MessageSource,
    attached_agent: Option<Arc<Agent>>,
    incoming: Result<Incoming, Box<Malformed>>,
) -> Reply {
    let mut incoming = match incoming {
        Ok(incoming) => incoming,
        Err(malformed) => {
            frames::count_rejected(RejectReason::Malformed);
            source.log_refusal("its message is not valid OpAMP", &malformed.to_string());
            return Reply::without_session(source, &malformed.reply);
        }
    };
    let cleaning = match scrub::clean(&server.sessions, incoming.uid, source.principal.as_ref(), &mut incoming.message)
    {
        Cleaned::Now { is_withheld } => return handle_clean(server, source, attached_agent, incoming, is_withheld),
        Cleaned::Later(cleaning) => cleaning,
    };
    let server = server.clone();
    let source = source.clone();
    Reply::Pending(Box::pin(async move {
        let Some(scrub::CleanMessage { message, is_withheld }) = cleaning.await else {
            let reply = enrollment::overload_reply(&server.node, &source, incoming.uid, SEARCH_ERROR);
            return Reply::without_session(&source, &reply).resolve().await;
        };
        *incoming.message = message;
        handle_clean(&server, &source, attached_agent, incoming, is_withheld).resolve().await
    }))
}

/// Handles a message from which the values of secrets have been removed. `is_withheld` says whether its free text was
/// replaced as a whole; see `reports::scrub`.
fn handle_clean(
    server: &Arc<AgentServer>,
    source: &MessageSource,
    attached_agent: Option<Arc<Agent>>,
    incoming: Incoming,
    is_withheld: bool,
) -> Reply {
    let sent_uid = incoming.uid;
    frames::count_received(message_kind(&incoming.message));
    match uids::identify(&server.identities, source, incoming) {
        Ok(arrival) => serve(server, source, attached_agent, IdentifiedMessage { is_withheld, ..arrival }, false),
        Err(why) => {
            let reply = enrollment::error_reply(&server.node, source, sent_uid, EnrollError::Refused(why));
            Reply::without_session(source, &reply)
        }
    }
}

/// Finds the agent of a message, and processes the message as soon as the agent is ready.
///
/// `is_retry` is `true` if the call repeats a poll because an overlapping poll has disconnected the agent.
fn serve(
    server: &Arc<AgentServer>,
    source: &MessageSource,
    mut attached_agent: Option<Arc<Agent>>,
    mut arrival: IdentifiedMessage,
    is_retry: bool,
) -> Reply {
    let sent_uid = arrival.incoming.uid;
    let kind = message_kind(&arrival.incoming.message);
    let is_poll = source.transport() == Transport::Http;
    loop {
        let uid = arrival.uid();
        let needs_commit = !enrollment::is_enrolled(&server.node, source, uid)
            || issuance::is_requested(&arrival.incoming.message)
            || bridges::may_lack_status(&arrival.incoming.message)
            || is_poll && delivery::has_pending_deliveries(&server.offers, uid);
        let agent = attached_agent.take().filter(|agent| agent.uid == uid);
        let agent = agent.unwrap_or_else(|| server.sessions.agent(uid, source.transport()));
        let mut state = agent.lock();
        if state.is_removed {
            continue;
        }
        let now = server.node.clock.boot_time();
        match uids::route(&server.identities, source, &mut state, &arrival, now) {
            MessageRoute::Serve => {}
            MessageRoute::Bystander => {
                return Reply::without_session(source, &acknowledgement(sent_uid));
            }
            MessageRoute::Clone => {
                enrollment::note_refusal(&server.node, source, sent_uid, CLONE_ERROR);
                return Reply::without_session(source, &enrollment::denial_reply(source, sent_uid, CLONE_ERROR));
            }
            MessageRoute::Redirect(new_uid) => {
                arrival.new_uid = Some(new_uid);
                continue;
            }
        }
        let guard = agent.message_lock.try_lock().ok();
        // A poll that overlaps another one must not be used to measure the agent's message interval.
        let sequence = guard.is_some().then_some(arrival.incoming.message.sequence_num);
        last_seen::record(&server.node, uid, &mut state, source, sequence, now);
        last_seen::update_expectation(&mut state, source, kind, arrival.incoming.message.capabilities);
        if !needs_commit && state.ownership.is_owned() && guard.is_some() {
            return process(server, source, &agent, state, arrival, now);
        }
        let server = server.clone();
        let source = source.clone();
        let agent = agent.clone();
        return Reply::Pending(Box::pin(async move {
            let guard = agent.message_lock.lock().await;
            if is_poll && !is_retry && !agent.lock().ownership.is_connected() {
                // An overlapping poll has disconnected the agent in the meantime.
                drop(guard);
                return serve(&server, &source, None, arrival, true).resolve().await;
            }
            if let Err(refusal) = prepare(&server, &source, &agent, &mut arrival).await {
                let is_goodbye = arrival.incoming.message.agent_disconnect.is_some();
                if is_goodbye || !(refusal.is_claim_lost && is_taking_over(&source, &agent)) {
                    transitions::leave(&server.owner, &agent, source.connection(), ReleaseReason::Lost);
                }
                return (refusal, Attachment::Unchanged);
            }
            if issuance::is_requested(&arrival.incoming.message) {
                // After a refusal, the agent stays attached. The rest of this message is not processed, so the reply to
                // its next message asks for that state again.
                match Box::pin(issuance::answer_agent(&server.identities, &source, &agent, &arrival.incoming)).await {
                    Ok(settings) => arrival.certificate = Some(Box::new(settings)),
                    Err(refusal) => return (encode(source.transport(), &refusal), Attachment::Attached(agent.clone())),
                }
            }
            let has_certificate = arrival.certificate.is_some();
            let reply = process(&server, &source, &agent, agent.lock(), arrival, server.node.clock.boot_time());
            if has_certificate {
                agent.wake();
            }
            reply.resolve().await
        }));
    }
}

/// Whether this node is taking the session from another node, or has just done so.
///
/// If a poll stops waiting for such a claim, its agent must stay connected, or the grant would be released at once. The
/// poll itself is not processed: its reports could overwrite newer ones that the owner receives before the grant.
fn is_taking_over(source: &MessageSource, agent: &Agent) -> bool {
    source.may_take_over() && agent.with(|state| state.ownership.is_claiming() || state.ownership.is_owned())
}

/// Enrolls and claims the agent. For a poll, also queues pending deliveries in the session. If this node may not
/// serve the agent, `Err` holds the reply to send.
async fn prepare(
    server: &Arc<AgentServer>,
    source: &MessageSource,
    agent: &Arc<Agent>,
    arrival: &mut IdentifiedMessage,
) -> Result<(), EncodedMessage> {
    let uid = arrival.incoming.uid;
    let transport = source.transport();
    if let Err(error) = enrollment::enroll(&server.owner, source, agent.uid).await {
        let reply = enrollment::error_reply(&server.node, source, uid, error);
        return Err(encode(transport, &reply));
    }
    let is_poll = transport == Transport::Http;
    let message = &arrival.incoming.message;
    let first_report = updates::first_report(&server.reports, source, agent, message, &mut arrival.parts);
    match claims::ensure_owned(&server.owner, agent, source, first_report).await {
        ClaimStatus::Refused => {
            enrollment::note_refusal(&server.node, source, uid, EnrollmentRefusal::AgentLimit.text());
            let reply = enrollment::overload_reply(&server.node, source, uid, EnrollmentRefusal::AgentLimit.text());
            return Err(encode(transport, &reply));
        }
        // Another node claimed the session for an earlier poll, and this node has only just applied that claim.
        // Alternatively, this node's takeover of the session is not committed yet.
        ClaimStatus::Pending if is_poll && server.node.owned_elsewhere(agent.uid).is_some() => {
            return Err(EncodedMessage { is_claim_lost: true, ..encode(transport, &acknowledgement(uid)) });
        }
        ClaimStatus::Owned(_) | ClaimStatus::Pending => {}
    }
    if bridges::may_lack_status(message)
        && let parts = arrival.parts.get_or_insert_with(|| LargeParts::of_message(agent.uid, message))
        && let Some(description) = parts.description.clone().filter(|description| description.is_bridge())
        && let Some(status) = Box::pin(bridges::implied_status(&server.offers, agent.uid, message, description)).await
    {
        arrival.incoming.message.remote_config_status = Some(status);
    }
    if is_poll {
        // Boxed, so that the many sockets that wait for a claim do not each reserve memory for this large future.
        Box::pin(delivery::hand_over(&server.offers, agent.uid)).await;
    }
    Ok(())
}

/// Passes a message to the session and acts on the result.
///
/// Work that grows with the size of the message runs with `state` unlocked. The caller holds the agent's message lock,
/// which keeps reports in order.
fn process(
    server: &Arc<AgentServer>,
    source: &MessageSource,
    agent: &Arc<Agent>,
    mut state: MutexGuard<'_, ConnectionState>,
    mut arrival: IdentifiedMessage,
    mut now: BootTime,
) -> Reply {
    let uid = agent.uid;
    let message = &arrival.incoming.message;
    let mut parts = arrival.parts.take();
    if message.agent_description.is_some() {
        MutexGuard::unlocked(&mut state, || {
            let parts = parts.get_or_insert_with(|| LargeParts::of_message(uid, message));
            desired::apply_description(&server.sessions, agent, parts);
        });
        now = server.node.clock.boot_time();
    }
    state.was_withheld |= arrival.is_withheld;
    connection_settings::note_message(&mut state, message);
    let certificate = arrival.certificate.take();
    let is_heartbeat = message_kind(&arrival.incoming.message) == MessageKind::Heartbeat;
    // Agents ignore connection settings in a message that has a command, so a reply with a certificate carries no
    // offers or deliveries.
    let mut outcome = run_session(&server.reports, source, &mut state, arrival, certificate.is_none(), now);
    if !outcome.goodbye {
        connection_settings::offer(&server.offers, &mut state, &mut outcome.reply.message, certificate, is_heartbeat);
    }
    scrub::request_withheld(&server.sessions, uid, &mut state);
    if let Some(report) = &mut outcome.report {
        record_apply_duration(&server.offers, uid, &mut state, report);
        shared_uid::append_conflict_hint(&server.node, &state, report);
    }
    if !state.ownership.is_connected() {
        // The agent left this connection while the message waited. Detach the session, or it would never be dropped.
        state.session.connection_lost(source.connection());
    }
    // If another node has taken the session, the agent stays attached to its socket here, so that a later pong can
    // reveal a duplicate uid. The agent's state is freed when the socket closes.
    let attachment = if outcome.goodbye || state.ownership.can_drop() {
        Attachment::Left(uid)
    } else {
        Attachment::Attached(agent.clone())
    };
    drop(state);
    if let Some(report) = outcome.report {
        updates::record_report(&server.reports, source, agent, &report, parts);
    }
    server.offers.pending_marks.finish_deliveries(uid, outcome.events);
    if outcome.goodbye {
        transitions::leave(&server.owner, agent, source.connection(), ReleaseReason::Goodbye);
    }
    let reply = outcome.reply;
    if !reply.has_offers() {
        return Reply::Ready((outgoing::frame_message(agent, source.transport(), reply, None, None), attachment));
    }
    let server = server.clone();
    let source = source.clone();
    let agent = agent.clone();
    Reply::Pending(Box::pin(async move {
        let message = outgoing::build(&server, &agent, &source, reply).await;
        (message, attachment)
    }))
}

/// Lets the session handle the message, and schedules the session's next timeout.
fn run_session(
    reports: &Reports,
    source: &MessageSource,
    state: &mut ConnectionState,
    arrival: IdentifiedMessage,
    may_deliver: bool,
    now: BootTime,
) -> MessageOutcome {
    let uid = arrival.uid();
    let incoming = arrival.incoming;
    if state.full_state_reserved.is_outstanding() && incoming.message.agent_description.is_some() {
        let reserved = std::mem::take(&mut state.full_state_reserved);
        let bytes = incoming.message.encoded_len();
        reports.sessions.full_states.settle(&source.quota_key(&reports.node, Some(uid)), reserved, bytes, now);
    }
    let mut reservation = None;
    let mut full_state_allowed = || {
        reservation =
            reports.sessions.full_states.reserve_or_defer(source.quota_key(&reports.node, Some(uid)), uid, now);
        reservation.is_some()
    };
    let components_known = |hash: &[u8]| components::is_known(reports, source, uid, hash);
    let mut context = MessageContext {
        now,
        connection: source.connection(),
        transport: match state.transport {
            Transport::WebSocket => session::Transport::WebSocket,
            Transport::Http => session::Transport::Http,
        },
        new_uid: arrival.new_uid,
        full_state_allowed: &mut full_state_allowed,
        components_known: &components_known,
    };
    let may_act = may_deliver && state.ownership.is_owned() && reports.node.liveness.may_act(now);
    state.session.set_owned(may_act);
    let outcome = state.session.handle_message(incoming, &mut context);
    if let Some(reservation) = reservation {
        state.full_state_reserved = reservation;
    }
    reports.sessions.schedule(uid, state);
    outcome
}

/// Records the time from writing an offer until the agent reports it as applied.
fn record_apply_duration(offers: &Offers, uid: InstanceUid, state: &mut ConnectionState, report: &Report) {
    let Some(status) = &report.remote_config_status else {
        return;
    };
    if status.status() != wire::RemoteConfigStatuses::Applied {
        return;
    }
    let now = offers.node.clock.boot_time();
    let hash = &status.last_remote_config_hash[..];
    if let Some(offered) = state.offered.take_if(|offered| offered.0 == hash) {
        let (_, written_at) = *offered;
        let seconds = Duration::from_millis(now.ms_since(written_at)).as_secs_f64();
        let view = offers.node.consensus.view();
        let agent_type = view.fleet.agent(uid).map(|record| offers.agent_types.label(record.description.agent_type()));
        let agent_type = agent_type.unwrap_or_default();
        metrics::histogram!(names::APPLY_DURATION, "agent_type" => agent_type).record(seconds);
    }
}

/// Classifies a message by its most significant field, for metrics.
fn message_kind(message: &wire::AgentToServer) -> MessageKind {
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
    } else if message.connection_settings_request.is_some() || message.connection_settings_status.is_some() {
        MessageKind::ConnectionSettings
    } else {
        MessageKind::Heartbeat
    }
}

/// Records the time from the arrival of a message to its reply.
pub fn record_latency(started_micros: u64) {
    frames::record_answer_time(SystemClock.elapsed(started_micros));
}

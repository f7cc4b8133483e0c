//! Resolves the uid under which a message is served, and the connection that holds that uid.
//!
//! `ampora_proto::identity` makes the decisions; this module supplies connections, time and
//! randomness.

use std::sync::Arc;

use ampora_proto::attributes;
use ampora_proto::frame::Incoming;
use ampora_proto::identity::{Scope, Sender, Verdict, uuid_v7};
use ampora_proto::session::ConnectionKey;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::Transport;

use super::agent::{Agent, AgentLink, ConnectionState, POLLS};
use super::claims::is_other_node;
use super::exchange::MessageSource;
use super::server::AgentServer;
use super::{enrollment, shared_uid};

/// `AgentToServer.flags`: the agent asks for a uid (C-065).
const REQUEST_INSTANCE_UID: u64 = 0x1;

/// How a message is to be treated.
#[derive(Debug)]
pub enum MessageRoute {
    /// Serve the message as this agent. The reply assigns the new uid, if any.
    Serve(Arc<Agent>, Option<InstanceUid>),
    /// Only acknowledge the message, because another connection holds the uid.
    Bystander,
    /// Refuse the message, because the uid is bound to another enrollment token.
    Foreign,
}

/// Finds the agent for a message and links it to the source's connection.
pub fn route(server: &AgentServer, source: &MessageSource, incoming: &Incoming) -> MessageRoute {
    let requests_uid = incoming.message.flags & REQUEST_INSTANCE_UID != 0;
    if enrollment::is_foreign(server, source, incoming.uid) {
        return MessageRoute::Foreign;
    }
    if let Some(new) = alias(server, source, incoming.uid, requests_uid) {
        // The replacement uid is bound to a token too.
        if enrollment::is_foreign(server, source, new) {
            return MessageRoute::Foreign;
        }
        if requests_uid
            && server
                .consensus
                .view()
                .fleet
                .agent_record(incoming.uid)
                .is_some()
        {
            server.rename(incoming.uid, new);
        }
        return serve_as(server, source, incoming, new);
    }
    let (agent, verdict) = resolve_holder(server, source, incoming, incoming.uid);
    match verdict {
        Verdict::Serve | Verdict::TakeOver { .. } | Verdict::Keep { .. } => {
            MessageRoute::Serve(agent, None)
        }
        Verdict::Bystander => MessageRoute::Bystander,
        Verdict::NewUid { fingerprint } => {
            let new = issue(server, incoming.uid, source.connection, fingerprint);
            serve_as(server, source, incoming, new)
        }
    }
}

/// Serves a message under the uid that was issued for its sender.
fn serve_as(
    server: &AgentServer,
    source: &MessageSource,
    incoming: &Incoming,
    new: InstanceUid,
) -> MessageRoute {
    let is_new = server.registry.get(new).is_none();
    let (agent, _) = resolve_holder(server, source, incoming, new);
    if is_new && incoming.message.flags & REQUEST_INSTANCE_UID == 0 {
        agent.with(|state| state.former_uid = Some(Box::new(incoming.uid)));
        if let Some(description) = &incoming.message.agent_description {
            shared_uid::log_separated(&agent, source, description);
        }
    }
    MessageRoute::Serve(agent, Some(new))
}

/// Handles a pong on a single-agent socket, which may prove that a previous holder of the uid is alive.
///
/// Returns `true` if the agent must use another uid, which it gets with the reply to its next message.
pub fn pong(server: &Arc<AgentServer>, source: &MessageSource, agent: &Arc<Agent>) -> bool {
    let now_ms = server.clock.boot_ms();
    let verdict = agent.with(|state| {
        let verdict = state.holder.pong(source.connection, now_ms);
        if matches!(verdict, Some(Verdict::Keep { .. })) {
            link(state, source);
            reset_after_conflict(state);
        }
        verdict
    });
    if let Some(Verdict::Keep {
        newcomer,
        fingerprint,
    }) = verdict
    {
        // There is no message to reply to, so the full state request is pushed.
        server.deferred_full_states.lock().insert(agent.uid);
        if is_other_node(newcomer) {
            server.claim_soon(agent);
        } else {
            issue(server, agent.uid, newcomer, fingerprint);
        }
    }
    matches!(verdict, Some(Verdict::NewUid { .. }))
        || alias(server, source, agent.uid, false).is_some()
}

/// Returns the replacement for `old`, issuing one if the agent asks for it.
fn alias(
    server: &AgentServer,
    source: &MessageSource,
    old: InstanceUid,
    requests_uid: bool,
) -> Option<InstanceUid> {
    let now_ms = server.clock.boot_ms();
    let mut aliases = server.aliases.lock();
    if requests_uid {
        let fresh = generate_uid(server);
        return Some(aliases.issue(&[Scope::Anywhere], old, fresh, now_ms));
    }
    if aliases.is_empty() {
        return None;
    }
    aliases.resolve(source.connection, old, now_ms)
}

/// Issues a new uid to an agent that may not use `old`.
pub(super) fn issue(
    server: &AgentServer,
    old: InstanceUid,
    connection: ConnectionKey,
    fingerprint: Option<u64>,
) -> InstanceUid {
    let mut scopes = Vec::new();
    // Polls share one key, so only their descriptions distinguish them.
    if connection != POLLS {
        scopes.push(Scope::Connection(connection));
    }
    scopes.extend(fingerprint.map(Scope::Description));
    let fresh = generate_uid(server);
    let now_ms = server.clock.boot_ms();
    let new = server.aliases.lock().issue(&scopes, old, fresh, now_ms);
    if let Some(agent) = server.registry.get(old) {
        agent.with(|state| state.shared_ms = Some(now_ms));
    }
    if new == fresh {
        tracing::warn!(agent.id = %old, new.id = %new, "two live agents use one uid: the newcomer gets another");
    }
    new
}

fn generate_uid(server: &AgentServer) -> InstanceUid {
    uuid_v7(server.clock.wall_ms(), server.entropy.bytes())
}

/// Decides which connection may use the uid, and links the agent to it.
fn resolve_holder(
    server: &AgentServer,
    source: &MessageSource,
    incoming: &Incoming,
    uid: InstanceUid,
) -> (Arc<Agent>, Verdict) {
    let now_ms = server.clock.boot_ms();
    let description = incoming.message.agent_description.as_ref();
    let fingerprint =
        description.map(|reported| attributes::fingerprint(&attributes::merged(reported)));
    let sequence = incoming.message.sequence_num;
    let mut is_suspect = false;
    let decide = |state: &mut ConnectionState| {
        let sender = Sender {
            connection: source.connection,
            fingerprint,
            sequence,
            previous: state.session.last_sequence(),
        };
        let verdict = state.holder.message(sender, now_ms);
        match verdict {
            Verdict::Serve | Verdict::TakeOver { .. } => {
                link(state, source);
                if state.holder.is_ambiguous() {
                    state.session.identify_sender();
                }
                is_suspect = state.holder.take_suspicion();
            }
            Verdict::Keep { .. } => {
                link(state, source);
                reset_after_conflict(state);
            }
            Verdict::Bystander | Verdict::NewUid { .. } => {}
        }
        verdict
    };
    let (agent, verdict) = server.with_agent(uid, source.transport, decide);
    if is_suspect {
        shared_uid::log_equal_agents(server, uid);
    }
    if let Some(description) = description {
        shared_uid::log_separated(&agent, source, description);
    }
    if let Verdict::Keep {
        newcomer,
        fingerprint,
    } = verdict
        && !is_other_node(newcomer)
    {
        issue(server, uid, newcomer, fingerprint);
    }
    (agent, verdict)
}

/// Resets an agent that regains its uid, because the stored state describes the newcomer.
fn reset_after_conflict(state: &mut ConnectionState) {
    state.session.sender_changed();
    state.latest = None;
    state.record_is_foreign = true;
}

fn link(state: &mut ConnectionState, source: &MessageSource) {
    let same = state
        .link
        .as_ref()
        .is_some_and(|link| link.connection == source.connection);
    if !same {
        state.empty_messages = 0;
        state.link = Some(AgentLink {
            connection: source.connection,
            wake: source.wake.clone(),
        });
    }
    state
        .displaced
        .take_if(|displaced| *displaced == source.connection);
    state.token.clone_from(&source.token);
    state.client = source.client;
    state.transport = source.transport;
    state.connected = true;
    if source.transport == Transport::Http {
        state.heartbeats = true;
    }
}

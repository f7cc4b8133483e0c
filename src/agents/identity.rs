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

use super::agent::{Agent, Link, POLLS, State};
use super::claims::is_elsewhere;
use super::enrollment;
use super::exchange::Caller;
use super::server::AgentServer;

/// `AgentToServer.flags`: the agent asks for a uid (C-065).
const REQUEST_INSTANCE_UID: u64 = 0x1;

/// How a message is to be treated.
#[derive(Debug)]
pub enum Route {
    /// Serve it as this agent, and assign the new uid in the reply if there is one.
    Serve(Arc<Agent>, Option<InstanceUid>),
    /// Only acknowledge it, because another connection holds the uid.
    Bystander,
    /// Refuse it, because the uid is bound to another enrollment token.
    Foreign,
}

/// Finds the agent for a message and links it to the caller's connection.
pub fn route(server: &AgentServer, caller: &Caller, incoming: &Incoming) -> Route {
    let asks = incoming.message.flags & REQUEST_INSTANCE_UID != 0;
    if enrollment::is_foreign(server, caller, incoming.uid) {
        return Route::Foreign;
    }
    if let Some(new) = alias(server, caller, incoming.uid, asks) {
        // The replacement uid is bound to a token too.
        if enrollment::is_foreign(server, caller, new) {
            return Route::Foreign;
        }
        if asks
            && server
                .consensus
                .view()
                .fleet
                .agent_record(incoming.uid)
                .is_some()
        {
            server.rename(incoming.uid, new);
        }
        let (agent, _) = judge(server, caller, incoming, new);
        return Route::Serve(agent, Some(new));
    }
    let (agent, verdict) = judge(server, caller, incoming, incoming.uid);
    match verdict {
        Verdict::Serve | Verdict::TakeOver { .. } | Verdict::Keep { .. } => {
            Route::Serve(agent, None)
        }
        Verdict::Bystander => Route::Bystander,
        Verdict::NewUid { fingerprint } => {
            let new = issue(server, incoming.uid, caller.connection, Some(fingerprint));
            let (agent, _) = judge(server, caller, incoming, new);
            Route::Serve(agent, Some(new))
        }
    }
}

/// Handles a pong on a single-agent socket, which may prove that the uid's previous holder is
/// alive.
pub fn pong(server: &Arc<AgentServer>, caller: &Caller, agent: &Arc<Agent>) {
    let now_ms = server.clock.boot_ms();
    let verdict = agent.with(|state| {
        let verdict = state.holder.pong(caller.connection, now_ms);
        if matches!(verdict, Some(Verdict::Keep { .. })) {
            link(state, caller);
            keep(state);
        }
        verdict
    });
    if let Some(Verdict::Keep {
        newcomer,
        fingerprint,
    }) = verdict
    {
        // There is no message to reply to, so the full state request is pushed.
        server.unasked.lock().insert(agent.uid);
        if is_elsewhere(newcomer) {
            server.claim_soon(agent);
        } else {
            issue(server, agent.uid, newcomer, fingerprint);
        }
    }
}

/// Returns the replacement for `old`, issuing one if the agent asks for it.
fn alias(
    server: &AgentServer,
    caller: &Caller,
    old: InstanceUid,
    asks: bool,
) -> Option<InstanceUid> {
    let now_ms = server.clock.boot_ms();
    let mut aliases = server.aliases.lock();
    if asks {
        let fresh = fresh(server);
        return Some(aliases.issue(&[Scope::Anywhere], old, fresh, now_ms));
    }
    if aliases.is_empty() {
        return None;
    }
    aliases.resolve(caller.connection, old, now_ms)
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
    let fresh = fresh(server);
    let now_ms = server.clock.boot_ms();
    let new = server.aliases.lock().issue(&scopes, old, fresh, now_ms);
    if let Some(agent) = server.registry.get(old) {
        agent.with(|state| state.shared_ms = Some(now_ms));
    }
    tracing::warn!(agent.id = %old, new.id = %new, "two live agents use one uid: the newcomer gets another");
    new
}

fn fresh(server: &AgentServer) -> InstanceUid {
    uuid_v7(server.clock.wall_ms(), server.entropy.bytes())
}

/// Decides which connection may use the uid, and links the agent to it.
fn judge(
    server: &AgentServer,
    caller: &Caller,
    incoming: &Incoming,
    uid: InstanceUid,
) -> (Arc<Agent>, Verdict) {
    let now_ms = server.clock.boot_ms();
    let description = incoming.message.agent_description.as_ref();
    let fingerprint =
        description.map(|reported| attributes::fingerprint(&attributes::merged(reported)));
    let sequence = incoming.message.sequence_num;
    let judged = |state: &mut State| {
        let last = state.session.last_sequence();
        let sender = Sender {
            connection: caller.connection,
            fingerprint,
            sequence_broken: last.is_some_and(|last| last.checked_add(1) != Some(sequence)),
        };
        let verdict = state.holder.message(sender, now_ms);
        match verdict {
            Verdict::Serve | Verdict::TakeOver { .. } => link(state, caller),
            Verdict::Keep { .. } => {
                link(state, caller);
                keep(state);
            }
            Verdict::Bystander | Verdict::NewUid { .. } => {}
        }
        verdict
    };
    let (agent, verdict) = server.with_agent(uid, caller.transport, judged);
    if let Verdict::Keep {
        newcomer,
        fingerprint,
    } = verdict
        && !is_elsewhere(newcomer)
    {
        issue(server, uid, newcomer, fingerprint);
    }
    (agent, verdict)
}

/// Resets an agent that regains its uid, because the stored state describes the newcomer.
fn keep(state: &mut State) {
    state.session.speaker_changed();
    state.latest = None;
    state.is_mistaken = true;
}

fn link(state: &mut State, caller: &Caller) {
    let same = state
        .link
        .as_ref()
        .is_some_and(|link| link.connection == caller.connection);
    if !same {
        state.empty_messages = 0;
        state.link = Some(Link {
            connection: caller.connection,
            wake: caller.wake.clone(),
        });
    }
    state
        .displaced
        .take_if(|displaced| *displaced == caller.connection);
    state.token.clone_from(&caller.token);
    state.client = caller.client;
    state.transport = caller.transport;
    state.connected = true;
    if caller.transport == Transport::Http {
        state.heartbeats = true;
    }
}

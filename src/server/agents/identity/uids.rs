//! Resolves the uid under which a message is served, and the connection that holds that uid.
//!
//! `ampora_proto::identity` makes the decisions; this module supplies connections, time and
//! randomness.
//!
//! A uid is the instance UID that identifies an agent. If two agents use the same one, for example because they were
//! cloned from one image, the connection that used it first keeps it, and the newcomer is given another. The connection
//! that may use a uid is called its *holder*.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ampora_fleet::outcome::EnrollmentRefusal;
use ampora_fleet::records::{Principal, Transport};
use ampora_ids::InstanceUid;
use ampora_proto::attributes;
use ampora_proto::frame::Incoming;
use ampora_proto::identity::{Scope, Sender, UidAction, uuid_v7};
use ampora_proto::session::ConnectionKey;
use ampora_proto::wire;
use ampora_time::BootTime;

use super::{Identities, enrollment, probe, shared_uid};
use crate::node::LocalNode;
use crate::ownership::{Owner, claims, transitions};
use crate::reports::convert::LargeParts;
use crate::sessions::agent::{Agent, ConnectionState, OTHER_NODE, POLLS};
use crate::sessions::ownership::OwnershipEvent;
use crate::sessions::source::MessageSource;

/// `AgentToServer.flags`: the agent asks for a uid (C-065).
const REQUEST_INSTANCE_UID: u64 = 0x1;

/// A decoded message with the facts that identify its sender.
#[derive(Debug)]
pub(crate) struct IdentifiedMessage {
    pub(crate) incoming: Incoming,
    /// The uid that replaces the one in the message. It is sent to the agent in the reply.
    pub(crate) new_uid: Option<InstanceUid>,
    /// The fingerprint of the description in the message.
    pub(crate) fingerprint: Option<u64>,
    /// The converted parts of the message, if they were needed before the message reached the session.
    pub(crate) parts: Option<Box<LargeParts>>,
    /// The answer to the certificate request in the message.
    pub(crate) certificate: Option<Box<wire::OpAmpConnectionSettings>>,
    /// Whether the free text of the message was replaced, because it may contain a secret that this node cannot read.
    pub(crate) is_withheld: bool,
}

impl IdentifiedMessage {
    /// Returns the uid under which the message is served.
    pub(crate) fn uid(&self) -> InstanceUid {
        self.new_uid.unwrap_or(self.incoming.uid)
    }
}

/// How a message is to be treated.
#[derive(Debug)]
pub(crate) enum MessageRoute {
    /// Serve the message under its current uid.
    Serve,
    /// Only acknowledge the message, because another connection holds the uid.
    Bystander,
    /// Refuse the message, because another live agent has the same credential, which is valid for no other uid.
    Clone,
    /// Serve the message under this uid instead. A message is redirected at most once.
    Redirect(InstanceUid),
}

/// Returns the uid under which a message with the uid `sent` is served, unless duplicates give it another.
///
/// An agent with a certificate from another CA cannot know the uid that its enrollment rule has chosen, so each reply
/// tells it.
pub(crate) fn served_uid(principal: Option<&Principal>, sent: InstanceUid) -> InstanceUid {
    principal
        .and_then(Principal::identity)
        .filter(|identity| identity.grant.is_some())
        .map_or(sent, |identity| identity.agent)
}

/// Resolves the uid of a message.
///
/// # Errors
/// Fails if the sender may not use the uid.
pub(crate) fn identify(
    identities: &Identities,
    source: &MessageSource,
    incoming: Incoming,
) -> Result<IdentifiedMessage, EnrollmentRefusal> {
    let uid = incoming.uid;
    let requests_uid = incoming.message.flags & REQUEST_INSTANCE_UID != 0;
    let check = |uid| enrollment::barred(&identities.node, source, uid).map_or(Ok(()), Err);
    let new_uid = if let Some(identity) = source.identity() {
        let served = if requests_uid { identity.agent } else { served_uid(source.principal.as_ref(), uid) };
        check(served)?;
        (requests_uid || served != uid).then_some(served)
    } else {
        check(uid)?;
        let new_uid = replacement_uid(identities, source, uid, requests_uid);
        if let Some(new) = new_uid {
            // The replacement uid may also be bound to another token.
            check(new)?;
            if requests_uid && identities.node.consensus.view().fleet.agent_record(uid).is_some() {
                // A concurrent rename has the same result (C-068), and the task that proposes batches logs a refusal.
                drop(identities.reports.batches.rename(uid, new, source.quota_key(&identities.node, None)));
            }
        }
        new_uid
    };
    let description = incoming.message.agent_description.as_ref();
    let fingerprint = description.map(|reported| attributes::fingerprint(&attributes::merged(reported)));
    Ok(IdentifiedMessage { incoming, new_uid, fingerprint, parts: None, certificate: None, is_withheld: false })
}

/// Decides whether the source's connection may use the uid, and if so links the agent to that connection.
pub(crate) fn route(
    identities: &Identities,
    source: &MessageSource,
    state: &mut ConnectionState,
    arrival: &IdentifiedMessage,
    now: BootTime,
) -> MessageRoute {
    let uid = arrival.uid();
    let message = &arrival.incoming.message;
    let has_new_uid = arrival.new_uid.is_some() && source.identity().is_none();
    // If this is the first message under a replacement uid that the agent did not ask for, remember the shared uid.
    if has_new_uid && state.last_seen == BootTime::ZERO && message.flags & REQUEST_INSTANCE_UID == 0 {
        state.conflict.get_or_insert_default().former_uid = Some(arrival.incoming.uid);
    }
    if let Some(description) = &message.agent_description {
        shared_uid::log_uid_replaced(uid, state, source, description);
    }
    let sender = Sender {
        connection: source.connection(),
        fingerprint: arrival.fingerprint,
        sequence: message.sequence_num,
        previous: state.session.last_sequence(),
        proven_at: source.proven_at(now),
    };
    match state.holder.message(sender, now) {
        UidAction::Serve | UidAction::TakeOver { .. } => {
            link_connection(&identities.owner, uid, state, source);
            if state.holder.is_ambiguous() {
                state.session.request_full_state_without_delay();
            }
            if state.holder.take_duplicate_warning() {
                shared_uid::log_indistinguishable_agents(&identities.node, uid);
            }
        }
        UidAction::Keep { newcomer, fingerprint } => {
            restore_holder(identities, uid, state, source, newcomer, fingerprint)
        }
        UidAction::Bystander | UidAction::NewUid { .. } if has_new_uid => {}
        UidAction::Bystander => {
            source.ping();
            return MessageRoute::Bystander;
        }
        UidAction::Probe { since } => {
            probe::start(&identities.sessions, source, uid, since);
            return MessageRoute::Bystander;
        }
        UidAction::NewUid { .. } if source.identity().is_some() => return MessageRoute::Clone,
        UidAction::NewUid { fingerprint } => {
            let new = issue_uid(identities, uid, state, sender.connection, fingerprint);
            return MessageRoute::Redirect(new);
        }
    }
    state.proven_at = sender.proven_at;
    MessageRoute::Serve
}

/// Handles a pong on a single-agent socket, which may prove that a previous holder of the uid is alive.
///
/// Returns `true` if the agent must use another uid, which it gets with the reply to its next message.
pub fn handle_pong(identities: &Identities, source: &MessageSource, agent: &Arc<Agent>) -> bool {
    let now = identities.node.clock.boot_time();
    let action = agent.with(|state| {
        let proven_at = source.proven_at(now);
        let action = state.holder.pong(source.connection(), proven_at, now);
        if let Some(UidAction::Keep { newcomer, fingerprint }) = action {
            restore_holder(identities, agent.uid, state, source, newcomer, fingerprint);
        }
        if state.ownership.uses(source.connection()) {
            state.proven_at = proven_at;
        }
        action
    });
    if let Some(UidAction::Probe { since }) = action {
        probe::start(&identities.sessions, source, agent.uid, since);
    }
    if let Some(UidAction::Keep { newcomer, .. }) = action {
        // There is no message to reply to, so the full state is requested in a message of its own.
        identities.sessions.full_states.defer(source.quota_key(&identities.node, Some(agent.uid)), agent.uid);
        if newcomer == OTHER_NODE {
            claims::claim_in_background(&identities.owner, agent);
        }
    }
    matches!(action, Some(UidAction::NewUid { .. }))
        || source.identity().is_none() && replacement_uid(identities, source, agent.uid, false).is_some()
}

/// Returns the replacement for `old`, issuing one if the agent asks for it.
fn replacement_uid(
    identities: &Identities,
    source: &MessageSource,
    old: InstanceUid,
    requests_uid: bool,
) -> Option<InstanceUid> {
    if !requests_uid && !identities.has_aliases.load(Ordering::Acquire) {
        return None;
    }
    let now = identities.node.clock.boot_time();
    let mut aliases = identities.aliases.lock();
    identities.has_aliases.store(requests_uid || !aliases.is_empty(), Ordering::Release);
    if requests_uid {
        let generated = generate_uid(&identities.node);
        return Some(aliases.issue(&[Scope::Anywhere], old, generated, now));
    }
    aliases.resolve(source.connection(), old, now)
}

/// Issues a new uid to an agent that may not use `old`.
fn issue_uid(
    identities: &Identities,
    old: InstanceUid,
    state: &mut ConnectionState,
    connection: ConnectionKey,
    fingerprint: Option<u64>,
) -> InstanceUid {
    let mut scopes = Vec::new();
    // All polls share one connection key, so polling agents can only be distinguished by their descriptions.
    if connection != POLLS {
        scopes.push(Scope::Connection(connection));
    }
    scopes.extend(fingerprint.map(Scope::Description));
    let generated = generate_uid(&identities.node);
    let now = identities.node.clock.boot_time();
    let mut aliases = identities.aliases.lock();
    identities.has_aliases.store(true, Ordering::Release);
    let new = aliases.issue(&scopes, old, generated, now);
    drop(aliases);
    state.conflict.get_or_insert_default().shared_at = Some(now);
    // `issue` returns an earlier replacement if there is one, so each replacement is logged only once.
    if new == generated {
        tracing::warn!(agent.id = %old, new.id = %new, "two live agents use one uid: the newcomer gets another");
    }
    new
}

fn generate_uid(node: &LocalNode) -> InstanceUid {
    uuid_v7(node.clock.wall_time(), node.entropy.bytes())
}

/// Gives the uid back to the source's connection. The session is reset, because its state came from the newcomer's
/// messages.
fn restore_holder(
    identities: &Identities,
    uid: InstanceUid,
    state: &mut ConnectionState,
    source: &MessageSource,
    newcomer: ConnectionKey,
    fingerprint: Option<u64>,
) {
    link_connection(&identities.owner, uid, state, source);
    state.session.sender_changed();
    state.pending_description = None;
    state.record_is_foreign = true;
    if newcomer != OTHER_NODE && source.identity().is_none() {
        issue_uid(identities, uid, state, newcomer, fingerprint);
    }
}

/// Makes the source's connection the one on which the agent is served.
fn link_connection(owner: &Owner, uid: InstanceUid, state: &mut ConnectionState, source: &MessageSource) {
    let connection = source.connection();
    if !state.ownership.uses(connection) {
        state.heartbeat_count = 0;
        state.socket = source.socket().cloned();
        transitions::apply(owner, uid, state, OwnershipEvent::Connected(connection));
    }
    state.principal.clone_from(&source.principal);
    state.client = source.client;
    state.transport = source.transport();
    if source.transport() == Transport::Http {
        state.expects_heartbeats = true;
    }
}

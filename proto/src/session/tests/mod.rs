//! Tests of the session. They send messages to a session and compare complete replies.
//!
//! Numbers such as C-064 refer to the checklist in `docs/internals/conformance.md`.

mod any_order;
mod failures;
mod offers;
mod queue;
mod replies;
mod sequence;
mod telemetry;
mod vectors;

use ampora_time::BootTime;
use bytes::Bytes;
use prost::Message;

use super::*;
use crate::frame::{decode_http, encode_http};

pub(super) const UID: InstanceUid = InstanceUid::from_u128(0x0190_0000_0000_7000_8000_0000_0000_0001);
/// Reports status, remote configuration and health; accepts remote configuration and restarts.
pub(super) const CAPABILITIES: u64 = 0x1 | 0x2 | 0x1000 | 0x400 | 0x800;
/// The hash of one configuration.
pub(super) const A: [u8; 32] = [0xA; 32];
/// The hash of another configuration.
pub(super) const B: [u8; 32] = [0xB; 32];
pub(super) const APPLIED: wire::RemoteConfigStatuses = wire::RemoteConfigStatuses::Applied;
pub(super) const APPLYING: wire::RemoteConfigStatuses = wire::RemoteConfigStatuses::Applying;
pub(super) const FAILED: wire::RemoteConfigStatuses = wire::RemoteConfigStatuses::Failed;
pub(super) const UNSET: wire::RemoteConfigStatuses = wire::RemoteConfigStatuses::Unset;

/// The parts that differ between replies. All other fields are always checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reply {
    /// Whether the reply requests the full state.
    pub(super) full_state: bool,
    /// Whether the reply requests the list of components.
    pub(super) components: bool,
    /// The hash of the offered configuration.
    pub(super) offer: Option<[u8; 32]>,
    pub(super) restart: bool,
    pub(super) telemetry: Option<TelemetryChange>,
}

pub(super) const ACK: Reply =
    Reply { full_state: false, components: false, offer: None, restart: false, telemetry: None };
pub(super) const FULL_STATE: Reply = Reply { full_state: true, ..ACK };
pub(super) const COMPONENTS: Reply = Reply { components: true, ..ACK };
pub(super) const RESTART: Reply = Reply { restart: true, ..ACK };

pub(super) fn offer(hash: [u8; 32]) -> Reply {
    Reply { offer: Some(hash), ..ACK }
}

/// Builds a message from the agent.
#[derive(Clone, PartialEq)]
pub(super) struct AgentMessage(pub(super) wire::AgentToServer);

/// A heartbeat with this sequence number.
pub(super) fn heartbeat(sequence_num: u64) -> AgentMessage {
    AgentMessage(wire::AgentToServer {
        instance_uid: Bytes::copy_from_slice(UID.as_bytes()),
        sequence_num,
        capabilities: CAPABILITIES,
        ..Default::default()
    })
}

/// A message with only a description.
pub(super) fn with_description(sequence_num: u64) -> AgentMessage {
    let mut sent = heartbeat(sequence_num);
    sent.0.agent_description = Some(wire::AgentDescription::default());
    sent
}

/// A message with everything that [`CAPABILITIES`] announces. The agent has no configuration yet.
pub(super) fn full_report(sequence_num: u64) -> AgentMessage {
    with_description(sequence_num).health(true).status(&[], wire::RemoteConfigStatuses::Unset)
}

impl AgentMessage {
    pub(super) fn health(mut self, healthy: bool) -> Self {
        self.0.health = Some(wire::ComponentHealth { healthy, ..Default::default() });
        self
    }

    pub(super) fn status(mut self, hash: &[u8], status: wire::RemoteConfigStatuses) -> Self {
        self.0.remote_config_status = Some(wire::RemoteConfigStatus {
            last_remote_config_hash: Bytes::copy_from_slice(hash),
            status: status.into(),
            error_message: if status == FAILED { "broken".to_owned() } else { String::new() },
        });
        self
    }

    pub(super) fn components(mut self, hash: &[u8]) -> Self {
        self.0.available_components =
            Some(wire::AvailableComponents { hash: Bytes::copy_from_slice(hash), ..Default::default() });
        self
    }

    pub(super) fn capabilities(mut self, capabilities: u64) -> Self {
        self.0.capabilities = capabilities;
        self
    }

    pub(super) fn goodbye(mut self) -> Self {
        self.0.agent_disconnect = Some(wire::AgentDisconnect {});
        self
    }
}

/// An agent connected to a session, with a clock that the test controls.
pub(super) struct TestSession {
    pub(super) session: Session,
    pub(super) now: BootTime,
    pub(super) connection: ConnectionKey,
    pub(super) transport: Transport,
    pub(super) full_state_allowed: bool,
    pub(super) components_known: bool,
    /// Whether messages to the agent are confirmed as written.
    pub(super) confirms_writes: bool,
    /// The events that the agent's last message caused.
    pub(super) events: Vec<SessionEvent>,
    /// The report in the agent's last message.
    pub(super) report: Option<Box<Report>>,
}

impl TestSession {
    /// Creates a session, owned by this node, for an agent that the server has not seen before.
    pub(super) fn with_unknown_agent() -> Self {
        Self::from_stored(&StoredState::default())
    }

    pub(super) fn from_stored(stored: &StoredState) -> Self {
        let mut session = Session::new(UID, stored);
        session.set_owned(true);
        Self {
            session,
            now: BootTime::from_ms(1_000_000),
            connection: ConnectionKey(1),
            transport: Transport::WebSocket,
            full_state_allowed: true,
            components_known: false,
            confirms_writes: true,
            events: Vec::new(),
            report: None,
        }
    }

    /// Creates a session whose agent has reported its full state with sequence number 0.
    pub(super) fn with_known_agent() -> Self {
        let mut test = Self::with_unknown_agent();
        assert_eq!(test.reply_to(full_report(0)), ACK);
        test
    }

    /// Creates a session whose desired configuration is `hash`. The configuration has not been offered yet.
    pub(super) fn with_desired(hash: [u8; 32]) -> Self {
        let mut test = Self::with_known_agent();
        test.session.set_desired(Some(hash));
        test
    }

    pub(super) fn reply_to(&mut self, sent: AgentMessage) -> Reply {
        self.reply_to_bytes(sent.0.encode_to_vec())
    }

    pub(super) fn reply_to_bytes(&mut self, bytes: Vec<u8>) -> Reply {
        let incoming = decode_http(Bytes::from(bytes)).unwrap();
        let uid = incoming.uid;
        let allowed = self.full_state_allowed;
        let components_known = self.components_known;
        let outcome = self.session.handle_message(
            incoming,
            &mut MessageContext {
                now: self.now,
                connection: self.connection,
                transport: self.transport,
                new_uid: None,
                full_state_allowed: &mut || allowed,
                components_known: &|_| components_known,
            },
        );
        self.events = outcome.events;
        self.report = outcome.report;
        self.check_and_summarize(outcome.reply, uid)
    }

    /// Returns the next message that the server sends on its own.
    pub(super) fn next_unsolicited(&mut self) -> Option<Reply> {
        let outgoing = self.session.next_unsolicited(self.now)?;
        let uid = self.session.uid();
        Some(self.check_and_summarize(outgoing, uid))
    }

    /// Advances the clock by `ms` and returns the events of the timeouts that expired.
    pub(super) fn advance(&mut self, ms: u64) -> Vec<SessionEvent> {
        self.now += ms;
        self.session.handle_timeout(self.now)
    }

    pub(super) fn reconnect(&mut self) {
        self.session.connection_lost(self.connection);
        self.connection.0 += 1;
    }

    /// Checks the fields that all messages have in common, and the encoding (C-064, C-073, C-086, C-240).
    fn check_and_summarize(&mut self, outgoing: Outgoing, uid: InstanceUid) -> Reply {
        if self.confirms_writes {
            self.session.record_written(outgoing.offer, &outgoing.delivery_ids, self.now);
            if let Some(change) = outgoing.telemetry {
                self.session.record_telemetry_written(change);
            }
        }
        let reply = Reply {
            full_state: outgoing.message.flags & 0x1 != 0,
            components: outgoing.message.flags & 0x2 != 0,
            offer: outgoing.offer,
            telemetry: outgoing.telemetry,
            restart: outgoing.message.command.is_some(),
        };
        let restart = wire::ServerToAgentCommand { r#type: wire::CommandType::Restart.into() };
        let expected = wire::ServerToAgent {
            instance_uid: Bytes::copy_from_slice(uid.as_bytes()),
            capabilities: 0x7F,
            flags: u64::from(reply.full_state) | u64::from(reply.components) << 1,
            command: reply.restart.then_some(restart),
            ..Default::default()
        };
        assert_eq!(wire::ServerToAgent::decode(encode_http(&outgoing.message, None)).unwrap(), expected);
        assert!(!reply.restart || reply == RESTART, "a command should be sent alone: {reply:?}");
        reply
    }
}

/// A node keeps up to a hundred thousand idle sessions in memory, so each must be small.
#[test]
fn an_idle_session_is_small() {
    let bytes = size_of::<Session>();
    println!("a session has {bytes} bytes");
    assert!(bytes <= 224, "{bytes}");
}

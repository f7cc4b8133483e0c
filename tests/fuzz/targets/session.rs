//! Fuzz target: runs a session with arbitrary messages, times, deliveries and lost connections in any order.
//!
//! These guarantees are checked:
//! - Each message has exactly one reply.
//! - Only allowed requests are sent.
//! - No command or custom message is sent twice.
//! - Every delivery finishes exactly once.
//! - The session never makes its caller busy-loop.

use std::collections::BTreeSet;

use ampora_proto::InstanceUid;
use ampora_proto::capabilities::{agent, server};
use ampora_proto::frame::{decode_http, encode_websocket};
use ampora_proto::session::{
    ConnectionKey, DeliveryId, MessageContext, MessageOutcome, OUTSTANDING_MAX, Outgoing, Session, SessionEvent,
    StoredState, Transport,
};
use ampora_proto::wire;
use ampora_time::BootTime;
use bytes::Bytes;
use prost::Message;

const UID: InstanceUid = InstanceUid::from_u128(0x0190_0000_0000_7000_8000_0000_0000_0001);
const NEW_UID: InstanceUid = InstanceUid::from_u128(2);
/// The only custom capability that operators use. Messages of the agent may announce others.
const CUSTOM_CAPABILITY: &str = "x";
/// Capability bits that affect the session.
const CAPABILITY_BITS: [u64; 6] = [
    agent::ACCEPTS_REMOTE_CONFIG,
    agent::REPORTS_REMOTE_CONFIG,
    agent::ACCEPTS_RESTART_COMMAND,
    agent::REPORTS_HEALTH,
    agent::REPORTS_AVAILABLE_COMPONENTS,
    agent::REPORTS_EFFECTIVE_CONFIG,
];

/// Panics if a guarantee is violated.
pub(crate) fn check(bytes: &[u8]) {
    let mut input = Input(bytes);
    let mut harness = Harness::new(&mut input);
    while !input.0.is_empty() {
        harness.step(&mut input);
        harness.send_due_messages();
    }
    harness.finish();
}

/// Input bytes that are consumed from the front. Reading a byte past the end returns zero.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or_default()
    }

    fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// Returns up to 255 bytes.
    fn short_slice(&mut self) -> &'a [u8] {
        let count = usize::from(self.byte());
        self.take(count)
    }

    fn hash(&mut self) -> [u8; 32] {
        [self.byte() % 4; 32]
    }

    fn capabilities(&mut self) -> u64 {
        let chosen = self.byte();
        let set = |(position, bit): (usize, &u64)| if chosen >> position & 1 == 0 { *bit } else { 0 };
        agent::REPORTS_STATUS | CAPABILITY_BITS.iter().enumerate().map(set).sum::<u64>()
    }
}

struct Harness {
    session: Session,
    now: BootTime,
    connection: ConnectionKey,
    transport: Transport,
    /// The transport and the connection of the newest message.
    last_transport: Transport,
    last_connection: ConnectionKey,
    owned: bool,
    desired: Option<[u8; 32]>,
    writes_succeed: bool,
    full_state_budget: bool,
    sequence: u64,
    last_message: Vec<u8>,
    delivery_count: u64,
    /// Accepted deliveries that have not finished.
    unfinished: BTreeSet<DeliveryId>,
    /// Restarts and custom messages that were sent.
    sent: BTreeSet<DeliveryId>,
    /// The custom message that was sent last.
    last_custom_id: DeliveryId,
    /// The custom capabilities that the agent has announced.
    announced: Vec<String>,
}

impl Harness {
    fn new(input: &mut Input<'_>) -> Self {
        let flags = input.byte();
        let stored = StoredState {
            known: flags & 1 != 0,
            last_sequence: (flags & 2 != 0).then_some(u64::from(flags)),
            capabilities: input.capabilities(),
            has_description: flags & 4 != 0,
            reported_hash: (flags & 8 != 0).then(|| Bytes::copy_from_slice(input.short_slice())),
            status: wire::RemoteConfigStatuses::try_from(i32::from(flags >> 6)).unwrap_or_default(),
            failed_hash: (flags & 16 != 0).then(|| input.hash()),
            sent_hash: (flags & 32 != 0).then(|| input.hash()),
            sent_telemetry: None,
            custom_capabilities: (flags & 4 != 0).then(|| CUSTOM_CAPABILITY.to_owned()).into_iter().collect(),
            has_more_custom_capabilities: false,
            unhealthy: (flags & 64 != 0).then(|| "still unhealthy".to_owned()),
        };
        let announced = stored.custom_capabilities.clone();
        Self {
            session: Session::new(UID, &stored),
            now: BootTime::from_ms(1_000_000),
            connection: ConnectionKey(1),
            transport: Transport::WebSocket,
            last_transport: Transport::WebSocket,
            last_connection: ConnectionKey(0),
            owned: false,
            desired: None,
            writes_succeed: true,
            full_state_budget: true,
            sequence: 0,
            last_message: Vec::new(),
            delivery_count: 0,
            unfinished: BTreeSet::new(),
            sent: BTreeSet::new(),
            last_custom_id: DeliveryId(0),
            announced,
        }
    }

    fn step(&mut self, input: &mut Input<'_>) {
        match input.byte() % 21 {
            0 => self.receive_bytes(input.short_slice().to_vec(), None),
            1..=4 => {
                let message = self.message(input);
                self.receive_bytes(message, None);
            }
            5 => self.receive_bytes(self.last_message.clone(), None),
            6 => {
                let message = self.message(input);
                self.receive_bytes(message, Some(NEW_UID));
            }
            7 => {
                self.session.connection_lost(self.connection);
                self.connection.0 += 1;
            }
            8 => self.connection.0 += u64::from(input.byte() % 2),
            9 => {
                self.connection.0 += 1;
                self.transport = match self.transport {
                    Transport::WebSocket => Transport::Http,
                    Transport::Http => Transport::WebSocket,
                };
            }
            10 => {
                self.desired = Some(input.hash()).filter(|hash| hash[0] != 0);
                self.session.set_desired(self.desired);
            }
            11 | 12 => {
                self.owned = !input.byte().is_multiple_of(4);
                self.session.set_owned(self.owned);
            }
            13 => {
                let id = self.next_id();
                if self.session.restart(id).is_ok() {
                    self.unfinished.insert(id);
                }
            }
            14 => {
                let id = self.next_id();
                if self.session.push_config(id).is_ok() {
                    self.unfinished.insert(id);
                }
            }
            15 => {
                let id = DeliveryId(u64::from(input.byte()));
                if self.session.cancel(id) {
                    assert!(!self.sent.contains(&id), "a sent command was cancelled");
                    assert!(self.unfinished.remove(&id), "{id:?} was not open");
                }
            }
            16 => self.session.offer_discarded(input.hash()),
            17 => self.session.request_full_state(),
            18 => {
                let flags = input.byte();
                (self.writes_succeed, self.full_state_budget) = (flags & 1 == 0, flags & 2 == 0);
            }
            19 => self.custom_message(input.short_slice()),
            _ => self.advance_time(u64::from(input.byte()) * 1_000),
        }
    }

    fn custom_message(&mut self, data: &[u8]) {
        let id = self.next_id();
        let message = wire::CustomMessage {
            capability: CUSTOM_CAPABILITY.to_owned(),
            data: Bytes::copy_from_slice(data),
            ..Default::default()
        };
        let can_queue = self.session.can_queue_message();
        let result = self.session.custom_message(id, message);
        let announced = self.announced.iter().any(|name| name == CUSTOM_CAPABILITY);
        assert_eq!(result.is_ok(), can_queue && announced, "{result:?}");
        self.unfinished.extend(result.map(|()| id));
    }

    fn next_id(&mut self) -> DeliveryId {
        self.delivery_count += 1;
        DeliveryId(self.delivery_count)
    }

    fn message(&mut self, input: &mut Input<'_>) -> Vec<u8> {
        let flags = input.byte();
        let mut message = wire::AgentToServer {
            instance_uid: Bytes::copy_from_slice(UID.as_bytes()),
            sequence_num: self.sequence,
            capabilities: input.capabilities(),
            ..Default::default()
        };
        message.agent_description = (flags & 1 != 0).then(Default::default);
        message.health =
            (flags & 2 != 0).then(|| wire::ComponentHealth { healthy: flags & 4 != 0, ..Default::default() });
        message.remote_config_status = (flags & 8 != 0).then(|| wire::RemoteConfigStatus {
            last_remote_config_hash: Bytes::copy_from_slice(&input.hash()),
            status: i32::from(input.byte() % 5),
            error_message: String::from_utf8_lossy(input.short_slice()).into_owned(),
        });
        message.available_components = (flags & 16 != 0)
            .then(|| wire::AvailableComponents { hash: Bytes::copy_from_slice(&input.hash()), ..Default::default() });
        message.custom_capabilities = (flags & 0x60 == 0x20).then(|| wire::CustomCapabilities {
            capabilities: (flags & 1 != 0).then(|| CUSTOM_CAPABILITY.to_owned()).into_iter().collect(),
        });
        message.agent_disconnect = (flags & 0x60 == 0x60).then_some(wire::AgentDisconnect {});
        if flags & 0x80 != 0 {
            message.sequence_num = u64::from(input.byte());
        }
        message.encode_to_vec()
    }

    fn receive_bytes(&mut self, bytes: Vec<u8>, new_uid: Option<InstanceUid>) {
        let Ok(incoming) = decode_http(Bytes::from(bytes.clone())) else {
            return;
        };
        let uid = incoming.message.instance_uid.clone();
        self.sequence = incoming.message.sequence_num.wrapping_add(1);
        let goodbye = incoming.message.agent_disconnect.is_some();
        let full_state_budget = self.full_state_budget;
        (self.last_transport, self.last_connection) = (self.transport, self.connection);
        let outcome = self.session.handle_message(
            incoming,
            &mut MessageContext {
                now: self.now,
                connection: self.connection,
                transport: self.transport,
                new_uid,
                full_state_allowed: &mut || full_state_budget,
                components_known: &|_| false,
            },
        );
        assert_eq!(self.session.connection().is_none(), goodbye);
        if self.last_message == bytes && outcome.report.is_some() {
            let last = self.session.last_sequence();
            panic!("a repeated message resulted in a report: {:?} at {last:?}", outcome.report);
        }
        self.last_message = bytes;
        let report = outcome.report.as_ref();
        if let Some(custom) = report.and_then(|report| report.custom_capabilities.as_ref()) {
            self.announced.clone_from(&custom.capabilities);
        }
        self.check_reply(&outcome, &uid, new_uid);
        self.check_and_send(&outcome.reply);
        self.check_events(outcome.events);
    }

    fn check_reply(&self, outcome: &MessageOutcome, uid: &Bytes, new_uid: Option<InstanceUid>) {
        let message = &outcome.reply.message;
        assert_eq!((&message.instance_uid, message.capabilities), (uid, server::ANNOUNCED));
        let identified = message.agent_identification.as_ref();
        let assigned = identified.map(|assigned| assigned.new_instance_uid.clone());
        assert_eq!(assigned.as_deref(), new_uid.as_ref().map(|uid| &uid.as_bytes()[..]));
        let encoded = encode_websocket(message, None);
        assert_eq!(wire::ServerToAgent::decode(encoded.slice(1..)).as_ref(), Ok(message));
        if outcome.events.contains(&SessionEvent::FullStateRequested) {
            assert!(self.full_state_budget && message.flags & 0x1 != 0);
        }
    }

    /// Checks that requests are sent only by the owner, and only to a connected agent that supports them. A command
    /// must be sent alone and only once.
    fn check_and_send(&mut self, outgoing: &Outgoing) {
        let supports = |bit: u64| self.session.capabilities() & bit != 0;
        if let Some(hash) = outgoing.offer {
            assert!(self.owned && self.session.connection().is_some());
            assert_eq!(self.desired, Some(hash));
            assert!(supports(agent::ACCEPTS_REMOTE_CONFIG));
        }
        if outgoing.message.command.is_some() {
            assert!(self.owned && self.session.connection().is_some());
            assert!(supports(agent::ACCEPTS_RESTART_COMMAND));
            assert_eq!((outgoing.offer, outgoing.message.flags), (None, 0));
            let [id] = outgoing.delivery_ids[..] else {
                panic!("a command should have exactly one delivery ID: {outgoing:?}");
            };
            assert!(self.sent.insert(id), "a command was sent twice");
        }
        if let Some(custom) = &outgoing.message.custom_message {
            assert!(self.owned && self.session.connection().is_some());
            assert!(outgoing.message.command.is_none());
            assert!(self.announced.contains(&custom.capability));
            let id = *outgoing.delivery_ids.first().expect("the message should have an ID");
            assert!(self.sent.insert(id) && id > self.last_custom_id, "a message was sent twice or out of order");
            self.last_custom_id = id;
        }
        assert!(outgoing.delivery_ids.iter().all(|id| self.unfinished.contains(id)), "{outgoing:?}");
        if self.writes_succeed {
            self.session.record_written(outgoing.offer, &outgoing.delivery_ids, self.now);
        }
    }

    /// Sends everything that is due, and checks that nothing is due afterwards.
    fn send_due_messages(&mut self) {
        for _ in 0..2 * OUTSTANDING_MAX + 2 {
            self.advance_time(0);
            let Some(outgoing) = self.session.next_unsolicited(self.now) else {
                let due = self.session.poll_timeout();
                assert!(due.is_none_or(|due| due > self.now), "the caller would busy-loop: {due:?}");
                return;
            };
            assert_eq!(self.last_transport, Transport::WebSocket);
            self.check_and_send(&outgoing);
        }
        panic!("the session never stops sending");
    }

    fn advance_time(&mut self, ms: u64) {
        self.now += ms;
        let events = self.session.handle_timeout(self.now);
        self.check_events(events);
    }

    fn check_events(&mut self, events: Vec<SessionEvent>) {
        for event in events {
            let id = match event {
                SessionEvent::GapSeen | SessionEvent::FullStateRequested | SessionEvent::ComponentsRequested => {
                    continue;
                }
                SessionEvent::RestartConfirmed(id)
                | SessionEvent::MessageWritten(id)
                | SessionEvent::MessageLost(id) => {
                    assert!(self.sent.contains(&id), "the message was never sent");
                    id
                }
                SessionEvent::RestartTimedOut(id)
                | SessionEvent::RestartUnconfirmed(id)
                | SessionEvent::PushSucceeded(id)
                | SessionEvent::PushFailed(id, _)
                | SessionEvent::PushUnconfirmed(id)
                | SessionEvent::PushUnassigned(id)
                | SessionEvent::Unsupported(id) => id,
            };
            assert!(self.unfinished.remove(&id), "{id:?} finished twice");
        }
    }

    /// Finishes all deliveries: sent ones by their timeout, the others by cancelling them.
    fn finish(&mut self) {
        self.session.set_owned(false);
        self.session.connection_lost(self.last_connection);
        self.advance_time(1_000_000);
        for id in std::mem::take(&mut self.unfinished) {
            assert!(!self.sent.contains(&id), "{id:?} never finished");
            assert!(self.session.cancel(id), "{id:?} is neither open nor finished");
        }
        self.advance_time(0);
        assert!(self.session.is_idle());
    }
}

//! Properties of sessions in which messages are lost, repeated, reordered or delayed.

use ampora_time::BootTime;
use proptest::prelude::*;

use super::*;

/// One step of a session.
#[derive(Clone, Debug)]
enum Step {
    /// The agent skips `gap` sequence numbers and sends the message that [`message`] builds from the other fields.
    Sends {
        gap: u64,
        part_bits: u8,
        hash: u8,
        status: i32,
    },
    /// The agent repeats its last message, byte for byte.
    Repeats,
    /// The agent restarts and sends its full state with sequence number 0.
    AgentRestarts,
    Reconnects,
    SwitchesTransport,
    SetsDesired(Option<u8>),
    SetsOwned(bool),
    QueuesRestart,
    QueuesPush,
    /// An operator sends a custom message with the only capability that the agent may announce.
    QueuesMessage,
    /// The server discards the offer of the hash that repeats this byte, because the offer is too large.
    Discards(u8),
    ConfirmsWrites(bool),
    AllowsFullState(bool),
    TimePasses(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let sends = (0_u64..4, any::<u8>(), 0_u8..4, -1_i32..5).prop_map(|(gap, part_bits, hash, status)| Step::Sends {
        gap,
        part_bits,
        hash,
        status,
    });
    prop_oneof![
        12 => sends,
        4 => Just(Step::Repeats),
        1 => Just(Step::AgentRestarts),
        2 => Just(Step::Reconnects),
        1 => Just(Step::SwitchesTransport),
        3 => prop::option::of(1_u8..4).prop_map(Step::SetsDesired),
        1 => any::<bool>().prop_map(Step::SetsOwned),
        2 => Just(Step::QueuesRestart),
        2 => Just(Step::QueuesPush),
        2 => Just(Step::QueuesMessage),
        1 => (1_u8..4).prop_map(Step::Discards),
        1 => any::<bool>().prop_map(Step::ConfirmsWrites),
        1 => any::<bool>().prop_map(Step::AllowsFullState),
        6 => (0_u64..200_000).prop_map(Step::TimePasses),
    ]
}

/// The observations made during the session.
#[derive(Default)]
struct Observations {
    /// IDs of restarts and custom messages that were sent.
    sent_ids: Vec<DeliveryId>,
    /// IDs of deliveries whose result was reported.
    ended_ids: Vec<DeliveryId>,
    /// Time of the last unanswered request for the full state, and the delay before the next one.
    full_state_request: Option<(BootTime, u64)>,
    offer_count: usize,
    /// The number of messages that were identical to the previous one.
    repeats: usize,
    /// The number of messages that may come from a new process.
    process_starts: usize,
}

/// A session that executes [`Step`]s and checks the invariants after each of them.
struct Scenario {
    test: TestSession,
    next_sequence: u64,
    last_message: Option<AgentMessage>,
    last_id: u64,
    push_count: u64,
    /// Whether the agent announced the custom capability.
    accepts_custom: bool,
    /// IDs of accepted custom messages, in order.
    custom_ids: Vec<DeliveryId>,
    observed: Observations,
}

impl Scenario {
    fn new() -> Self {
        let test = TestSession::with_unknown_agent();
        Self {
            test,
            next_sequence: 0,
            last_message: None,
            last_id: 0,
            push_count: 0,
            accepts_custom: false,
            custom_ids: Vec::new(),
            observed: Observations::default(),
        }
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Sends { gap, part_bits, hash, status } => {
                self.send(message(self.next_sequence + gap, part_bits, hash, status))
            }
            Step::Repeats => {
                if let Some(sent) = self.last_message.clone() {
                    let before = self.test.session.last_sequence();
                    self.send(sent);
                    assert!(self.test.report.is_none());
                    assert_eq!(self.test.session.last_sequence(), before);
                }
            }
            Step::AgentRestarts => self.send(full_report(0)),
            Step::Reconnects => self.test.reconnect(),
            Step::SwitchesTransport => {
                self.test.reconnect();
                self.test.transport = match self.test.transport {
                    Transport::WebSocket => Transport::Http,
                    Transport::Http => Transport::WebSocket,
                };
            }
            Step::SetsDesired(hash) => self.test.session.set_desired(hash.map(|byte| [byte; 32])),
            Step::SetsOwned(owned) => self.test.session.set_owned(owned),
            Step::QueuesRestart => {
                self.last_id += 1;
                let _ = self.test.session.restart(DeliveryId(self.last_id));
            }
            Step::QueuesPush => {
                self.last_id += 1;
                self.push_count += u64::from(self.test.session.push_config(DeliveryId(self.last_id)).is_ok());
            }
            Step::QueuesMessage => {
                self.last_id += 1;
                let custom = wire::CustomMessage { capability: "a".to_owned(), ..Default::default() };
                let accepts_custom = self.accepts_custom;
                let session = &mut self.test.session;
                let queued = session.custom_message(DeliveryId(self.last_id), custom);
                assert!(accepts_custom || queued == Err(DeliveryRefusal::Unsupported), "{queued:?}");
                if queued.is_ok() {
                    self.custom_ids.push(DeliveryId(self.last_id));
                }
            }
            Step::Discards(hash) => self.test.session.offer_discarded([hash; 32]),
            Step::ConfirmsWrites(confirms_writes) => self.test.confirms_writes = confirms_writes,
            Step::AllowsFullState(allowed) => self.test.full_state_allowed = allowed,
            Step::TimePasses(ms) => {
                let events = self.test.advance(ms);
                self.record_results(&events);
            }
        }
        self.drain_unsolicited();
    }

    /// Sends a message, which must have exactly one reply. `TestSession` checks the common fields.
    fn send(&mut self, sent: AgentMessage) {
        let has_description = sent.0.agent_description.is_some();
        let repeated = self.last_message.as_ref() == Some(&sent);
        if let Some(custom) = &sent.0.custom_capabilities
            && !repeated
        {
            self.accepts_custom = !custom.capabilities.is_empty();
        }
        self.next_sequence = sent.0.sequence_num + 1;
        let last = self.test.session.last_sequence();
        self.observed.process_starts += usize::from(last.is_none_or(|last| sent.0.sequence_num <= last));
        self.observed.repeats += usize::from(repeated);
        self.last_message = Some(sent.clone());
        let before = self.test.session.last_sequence();
        let outgoing = self.handle(&sent);
        let in_order = before.and_then(|last| last.checked_add(1)) == Some(sent.0.sequence_num);
        if has_description && (in_order || sent.0.sequence_num == 0) {
            self.observed.full_state_request = None;
        }
        // The flag 0x1 requests the full state.
        if outgoing.message.flags & 0x1 != 0 {
            let now = self.test.now;
            let wait_ms = match self.observed.full_state_request {
                None => FULL_STATE_FIRST_MS,
                Some((at, wait_ms)) => {
                    assert!(now >= at + wait_ms, "requested again within {wait_ms} ms");
                    (wait_ms * 2).min(FULL_STATE_MAX_MS)
                }
            };
            self.observed.full_state_request = Some((now, wait_ms));
        }
    }

    fn handle(&mut self, sent: &AgentMessage) -> Outgoing {
        let allowed = self.test.full_state_allowed;
        let outcome = self.test.session.handle_message(
            decode_http(Bytes::from(sent.0.encode_to_vec())).unwrap(),
            &mut MessageContext {
                now: self.test.now,
                connection: self.test.connection,
                transport: self.test.transport,
                new_uid: None,
                full_state_allowed: &mut || allowed,
                components_known: &|_| false,
            },
        );
        self.test.report = outcome.report;
        let is_full_state = report::is_complete(&sent.0, self.test.session.capabilities());
        if is_full_state {
            self.observed.full_state_request = None;
        }
        self.record_results(&outcome.events);
        self.check_outgoing(&outcome.reply);
        outcome.reply
    }

    fn drain_unsolicited(&mut self) {
        // At most sixteen restarts, sixteen custom messages and one offer.
        for _ in 0..=2 * OUTSTANDING_MAX + 1 {
            let Some(outgoing) = self.test.session.next_unsolicited(self.test.now) else {
                return;
            };
            assert_eq!(self.test.transport, Transport::WebSocket);
            self.check_outgoing(&outgoing);
        }
        panic!("the session never stops sending");
    }

    fn check_outgoing(&mut self, outgoing: &Outgoing) {
        let session = &mut self.test.session;
        if outgoing.message.command.is_some() {
            let [id] = outgoing.delivery_ids.as_slice() else {
                panic!("a command must have exactly one delivery id");
            };
            assert!(!self.observed.sent_ids.contains(id), "a command was sent twice");
            assert_eq!((outgoing.offer, outgoing.message.flags), (None, 0));
            assert_ne!(session.capabilities() & agent::ACCEPTS_RESTART_COMMAND, 0);
            self.observed.sent_ids.push(*id);
        }
        if outgoing.message.custom_message.is_some() {
            let id = outgoing.delivery_ids[0];
            assert!(!self.observed.sent_ids.contains(&id), "a custom message was sent twice");
            assert!(self.accepts_custom, "an unsupported custom message was sent");
            let earlier_ids = self.custom_ids.iter().take_while(|other| **other != id);
            let is_sent_or_ended =
                |id: &DeliveryId| self.observed.sent_ids.contains(id) || self.observed.ended_ids.contains(id);
            assert!(
                earlier_ids.copied().all(|other| is_sent_or_ended(&other)),
                "custom messages were sent out of order"
            );
            self.observed.sent_ids.push(id);
        }
        if let Some(hash) = outgoing.offer {
            assert_eq!(session.offers.desired(), Some(hash));
            assert_ne!(session.capabilities() & agent::ACCEPTS_REMOTE_CONFIG, 0);
            self.observed.offer_count += 1;
        }
        if self.test.confirms_writes {
            session.record_written(outgoing.offer, &outgoing.delivery_ids, self.test.now);
        }
    }

    fn record_results(&mut self, events: &[SessionEvent]) {
        for event in events {
            let id = match event {
                SessionEvent::GapSeen | SessionEvent::FullStateRequested | SessionEvent::ComponentsRequested => {
                    continue;
                }
                SessionEvent::RestartConfirmed(id)
                | SessionEvent::RestartTimedOut(id)
                | SessionEvent::RestartUnconfirmed(id)
                | SessionEvent::PushSucceeded(id)
                | SessionEvent::PushFailed(id, _)
                | SessionEvent::PushUnconfirmed(id)
                | SessionEvent::MessageWritten(id)
                | SessionEvent::MessageLost(id)
                | SessionEvent::PushUnassigned(id)
                | SessionEvent::Unsupported(id) => *id,
            };
            assert!(!self.observed.ended_ids.contains(&id), "{id:?} has two results");
            self.observed.ended_ids.push(id);
        }
    }
}

/// Builds a message whose parts are selected by `part_bits`.
///
/// Bit 0x01 adds a description, 0x02 health (healthy with 0x04), and 0x08 a configuration status. Bits 0x30 select
/// components or custom capabilities, 0x40 omits a capability, and 0x80 disconnects.
fn message(sequence_num: u64, part_bits: u8, hash: u8, status: i32) -> AgentMessage {
    let mut sent = if part_bits & 1 == 0 { heartbeat(sequence_num) } else { with_description(sequence_num) };
    if part_bits & 2 != 0 {
        sent = sent.health(part_bits & 4 != 0);
    }
    if part_bits & 8 != 0 {
        sent = sent.status(&vec![hash; usize::from(hash) * 16], wire::RemoteConfigStatuses::Unset);
        sent.0.remote_config_status.iter_mut().for_each(|report| report.status = status);
    }
    if part_bits & 0x30 == 0x30 {
        sent = sent.components(&[hash]).capabilities(CAPABILITIES | agent::REPORTS_AVAILABLE_COMPONENTS);
    }
    if part_bits & 0x30 == 0x10 || part_bits & 0x30 == 0x20 {
        let is_announced = part_bits & 0x10 != 0;
        sent.0.custom_capabilities =
            Some(wire::CustomCapabilities { capabilities: is_announced.then(|| "a".to_owned()).into_iter().collect() });
    }
    if part_bits & 0xC0 == 0x40 {
        sent = sent.capabilities(CAPABILITIES & !(0x2 << (hash % 4 * 3)));
    }
    if part_bits & 0xF0 == 0x80 {
        sent = sent.goodbye();
    }
    sent
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    /// C-083, C-100, C-242: one reply per message, delays between requests, no repeated command, and one result for
    /// each delivery.
    #[test]
    fn any_session_preserves_the_invariants(steps in prop::collection::vec(step(), 1..120)) {
        let mut scenario = Scenario::new();
        for step in steps {
            scenario.apply(step);
        }
    }

    /// After enough time, every delivery that was sent has a result.
    #[test]
    fn every_sent_delivery_has_a_result(steps in prop::collection::vec(step(), 1..80)) {
        let mut scenario = Scenario::new();
        for step in steps {
            scenario.apply(step);
        }
        scenario.test.session.set_owned(false);
        // Messages that were not written by now are lost with the connection.
        scenario.test.session.connection_lost(scenario.test.connection);
        let events = scenario.test.advance(RESTART_CONFIRM_MS);
        scenario.record_results(&events);
        for id in &scenario.observed.sent_ids {
            prop_assert!(scenario.observed.ended_ids.contains(id), "{:?}", id);
        }
    }

    /// C-089, C-139: an agent that never reports a status is offered a configuration a limited number of times, even
    /// if it restarts and reconnects.
    #[test]
    fn the_number_of_offers_of_one_hash_is_limited(steps in prop::collection::vec(step(), 1..120)) {
        let mut scenario = Scenario::new();
        scenario.test.session.set_desired(Some([9; 32]));
        let started_at = scenario.test.now;
        for step in steps {
            let excluded = matches!(step, Step::SetsDesired(_) | Step::QueuesPush | Step::Discards(_) | Step::ConfirmsWrites(_));
            if !excluded {
                scenario.apply(step);
            }
        }
        // The limit allows for the first offer, one more on another connection, one per minute, one for each new
        // process without a configuration, and repeated replies.
        let minutes = usize::try_from(scenario.test.now.ms_since(started_at) / OFFER_RETRY_FIRST_MS).unwrap();
        prop_assert!(scenario.observed.offer_count <= 2 + minutes + scenario.observed.process_starts + scenario.observed.repeats);
    }
}

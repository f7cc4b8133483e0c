//! The protocol state machine for one agent.
//!
//! The session takes each message with the current time, and returns exactly one reply. Side effects are returned as
//! data. The caller provides the time, the ownership of the agent and its desired configuration.
//!
//! ```text
//! handle_message     takes a message; returns the reply, the report and events
//! next_unsolicited   returns a message that is not a reply, such as an offer or a restart command
//! record_written     notes that a message was written completely
//! handle_timeout     returns events; call it at the time that `poll_timeout` returns
//! ```
//!
//! Methods such as `set_owned`, `set_desired`, `restart` and `push_config` send nothing. After each of them, call
//! [`Session::next_unsolicited`] until it returns `None`.

mod deliveries;
mod offers;
mod outgoing;
mod packages;
mod queue;
mod report;
mod sequence;
mod startup;
mod stored;
mod telemetry;

use std::num::NonZeroU64;

use ampora_time::BootTime;
use bytes::Bytes;
pub use offers::{OFFER_RETRY_FIRST_MS, OFFER_RETRY_MAX_MS, OFFER_RETRY_POLL_MS, RECOVERED_AFTER_MS, SharedHash};
use offers::{OfferState, Recipient};
pub use outgoing::{MessageOutcome, Outgoing, SessionEvent, full_state_request};
use queue::DeliveryQueue;
pub use queue::{
    DeliveryId, DeliveryRefusal, OUTSTANDING_MAX, PUSH_CONFIRM_MS, RESTART_CONFIRM_MS, TURN_WAIT_MS, still_unhealthy,
};
pub use report::Report;
pub use sequence::{FULL_STATE_FIRST_MS, FULL_STATE_MAX_MS};
use sequence::{SequenceStep, SequenceTracker};
pub use startup::STARTUP_WAIT_MS;
use startup::Startup;
pub use stored::StoredState;
use telemetry::TelemetryState;
pub use telemetry::{OwnTelemetry, TelemetryChange};

use crate::InstanceUid;
use crate::capabilities::agent;
use crate::frame::Incoming;
use crate::wire;

/// Identifies one connection of an agent. All HTTP polls of an agent share one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
// When packed, an `Option<ConnectionKey>` takes 9 bytes of each session instead of 16.
#[repr(Rust, packed)]
pub struct ConnectionKey(pub u64);

/// How an agent is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// An open socket: the server can send at any time.
    WebSocket,
    /// HTTP polling: the server can only send replies.
    Http,
}

/// The time and connection of a message, and the services of the node that are needed to process it.
pub struct MessageContext<'a> {
    /// The current time.
    pub now: BootTime,
    /// The connection that the message arrived on.
    pub connection: ConnectionKey,
    /// The transport of that connection.
    pub transport: Transport,
    /// A new uid to assign with the reply (C-065, C-274).
    pub new_uid: Option<InstanceUid>,
    /// Takes one full-state request from the node's budget (C-310). Called only if a request is needed.
    pub full_state_allowed: &'a mut dyn FnMut() -> bool,
    /// Returns whether the component list with this agent-computed hash is already stored (C-257).
    pub components_known: &'a dyn Fn(&[u8]) -> bool,
}

/// The protocol state of one agent on the node that serves it.
#[derive(Debug)]
pub struct Session {
    /// The uid in the agent's messages. After a new uid was assigned, this is the old one until the agent adopts it
    /// (C-064).
    uid: InstanceUid,
    capabilities: u64,
    /// The connection of the newest message. It is kept for comparison after the connection is closed.
    connection: Option<ConnectionKey>,
    transport: Transport,
    /// The connection is open, and the agent has not sent a disconnect message on it.
    is_attached: bool,
    is_owned: bool,
    /// The reply to the newest message carried an offer. If the agent repeats that message, the offer is repeated too.
    reply_had_offer: bool,
    /// A request for the full state is waiting to be returned by `next_unsolicited`.
    full_state_due: bool,
    /// Identifies the component list that was requested on this connection, by a digest of its hash (C-257).
    requested_components: Option<NonZeroU64>,
    /// Capabilities for custom messages that the agent announced. Most agents announce none.
    #[expect(clippy::box_collection, reason = "the box takes 8 bytes per session instead of 24")]
    custom_capabilities: Option<Box<Vec<String>>>,
    has_more_custom_capabilities: bool,
    /// The agent's error text while it is unhealthy; otherwise `None`.
    #[expect(clippy::box_collection, reason = "the box takes 8 bytes per session instead of 24")]
    health_error: Option<Box<String>>,
    sequence: SequenceTracker,
    startup: Startup,
    offers: OfferState,
    telemetry: TelemetryState,
    /// Boxed because most agents accept no packages.
    packages: Option<Box<packages::PackageOffers>>,
    /// Deliveries that are queued or await their result. Most agents never have any.
    deliveries: Option<Box<DeliveryQueue>>,
}

impl Session {
    /// Creates a session from the stored state. Initially the agent is not owned and has no desired configuration.
    pub fn new(uid: InstanceUid, stored: &StoredState) -> Self {
        Self {
            uid,
            capabilities: stored.capabilities,
            connection: None,
            transport: Transport::WebSocket,
            is_attached: false,
            is_owned: false,
            full_state_due: false,
            reply_had_offer: false,
            requested_components: None,
            custom_capabilities: box_if_not_empty(&stored.custom_capabilities),
            has_more_custom_capabilities: stored.has_more_custom_capabilities,
            health_error: stored.unhealthy.clone().map(Box::new),
            sequence: SequenceTracker::new(stored),
            startup: Startup::default(),
            offers: OfferState::new(stored),
            telemetry: TelemetryState::new(stored.sent_telemetry),
            packages: None,
            deliveries: None,
        }
    }

    /// Processes one message and returns the reply (C-083). A byte-identical repetition gets a reply, but has no
    /// other effect (C-295, C-296).
    pub fn handle_message(&mut self, incoming: Incoming, context: &mut MessageContext<'_>) -> MessageOutcome {
        let Incoming { uid, mut message, digest } = incoming;
        let mut events = Vec::new();
        self.uid = uid;
        let is_new_connection = self.connection != Some(context.connection);
        let reconnected = self.attach(context);

        let has_description = message.agent_description.is_some();
        if message.capabilities != 0 && message.capabilities != self.capabilities {
            self.change_capabilities(message.capabilities);
        } else if !has_description {
            // Unchanged capabilities are reported only with a description, which may come from an unknown agent.
            message.capabilities = 0;
        }
        let is_complete = report::is_complete(&message, self.capabilities);
        let last_number = self.sequence.last();
        let step = self.sequence.advance(message.sequence_num, digest, has_description, is_complete);
        if step == SequenceStep::Gap {
            events.push(SessionEvent::GapSeen);
        }
        let went_back = last_number.is_some_and(|last| message.sequence_num <= last);
        if step == SequenceStep::Restart || step == SequenceStep::Gap && went_back {
            self.offers.process_restarted(self.recipient());
            self.telemetry.agent_forgot();
            let reports_status = self.capabilities & agent::REPORTS_REMOTE_CONFIG != 0;
            if has_description && reports_status && self.offers.has_reported_hash() {
                // A restarted agent that omits its configuration status has no configuration.
                message.remote_config_status.get_or_insert_default();
            }
        }
        if reconnected || step == SequenceStep::Restart {
            self.offers.agent_reconnected();
            self.mark_packages_offer_lost();
            if let Some(deliveries) = &mut self.deliveries {
                deliveries.confirm_written_restarts();
            }
        }

        if let Some(status) = &mut message.remote_config_status {
            let may_repeat = has_description || is_new_connection || step != SequenceStep::Next;
            self.offers.attribute_failure(status, may_repeat);
        }

        let instance_uid = std::mem::take(&mut message.instance_uid);
        let goodbye = message.agent_disconnect.is_some();
        let is_repetition = step == SequenceStep::Repeat;
        let components = self.components_digest_to_request(&message, context);
        let report = if is_repetition {
            self.telemetry.messages_lost();
            self.mark_packages_offer_lost();
            None
        } else {
            self.startup.observe(&message, self.capabilities, context.now);
            self.offers.message_received();
            self.telemetry.message_received();
            self.apply_report(&mut message, context.now)
        };
        // The disconnect takes effect last. The rest of its message is processed as usual (C-264).
        self.is_attached = !goodbye;
        let reply = self.reply(instance_uid, is_repetition, components, context, &mut events);
        self.drain_events(&mut events);
        MessageOutcome { reply, report, goodbye: goodbye && !is_repetition, events }
    }

    /// Returns the next server-initiated message, over WebSocket only. Restart commands precede offers, and each
    /// command is sent in a message of its own (C-240).
    pub fn next_unsolicited(&mut self, now: BootTime) -> Option<Outgoing> {
        if !self.can_initiate() || !self.startup.is_over(now) {
            return None;
        }
        let uid = Bytes::copy_from_slice(self.uid.as_bytes());
        if let Some(command) = self.next_restart(&uid, now) {
            return Some(command);
        }
        if let Some((id, custom)) = self.next_custom_message() {
            let mut message = outgoing::ack(uid);
            message.custom_message = Some(custom);
            return Some(Outgoing { message, offer: None, telemetry: None, delivery_ids: vec![id] });
        }
        if std::mem::take(&mut self.full_state_due) && self.sequence.needs_full_state() {
            return Some(outgoing::full_state_request(uid));
        }
        if self.awaits_restart(now) {
            return None;
        }
        let offer = self.take_offer(now);
        let telemetry = self.take_telemetry(offer.is_some());
        let delivery_ids = offer.map(|hash| self.attach_pushes(hash, now)).unwrap_or_default();
        let message = wire::ServerToAgent { packages_available: self.take_packages(), ..outgoing::ack(uid) };
        Some(Outgoing { message, offer, telemetry, delivery_ids }).filter(Outgoing::has_offers)
    }

    /// Queues a request for the full state, to be sent by [`Self::next_unsolicited`]. Returns `false` if the request
    /// is not needed, was made recently, or is refused by `allowed`, which reserves it from the node's budget.
    pub fn queue_full_state_request(&mut self, now: BootTime, allowed: &mut dyn FnMut() -> bool) -> bool {
        let is_requested = self.can_initiate() && self.sequence.take_full_state_request(now, allowed);
        self.full_state_due |= is_requested;
        is_requested
    }

    /// Sets whether this node owns the agent. Offers and commands are sent only to owned agents.
    pub fn set_owned(&mut self, owned: bool) {
        self.is_owned = owned;
    }

    /// Requests the full state with the next reply, because data that the agent sent was lost.
    pub fn request_full_state(&mut self) {
        self.sequence.note_missing_data();
    }

    /// Notes that an offer was omitted because it exceeds the outbound limit. This hash is not offered again.
    pub fn offer_discarded(&mut self, hash: [u8; 32]) {
        self.offers.discard(hash);
        if let Some(deliveries) = &mut self.deliveries {
            deliveries.offer_discarded(hash);
        }
    }

    /// Makes the last offer due again, because the caller left it out of its message. Returns `false` if there is no
    /// unwritten offer.
    pub fn repeat_omitted_offer(&mut self) -> bool {
        self.offers.forget_unwritten()
    }

    /// Notes that a message was written completely. `offer` and `ids` are those of its [`Outgoing`].
    pub fn record_written(&mut self, offer: Option<[u8; 32]>, ids: &[DeliveryId], now: BootTime) {
        if let Some(hash) = offer {
            self.offers.record_written(hash, now);
        }
        if let Some(deliveries) = &mut self.deliveries {
            deliveries.record_written(ids, now);
        }
    }

    /// Notes that a connection is closed. Does nothing if the agent already uses a newer connection (C-266).
    pub fn connection_lost(&mut self, connection: ConnectionKey) {
        if self.connection != Some(connection) {
            return;
        }
        self.is_attached = false;
        self.offers.connection_lost();
        self.telemetry.messages_lost();
        if let Some(deliveries) = &mut self.deliveries {
            deliveries.connection_lost();
        }
        self.drop_unassigned_pushes();
    }

    /// When to call [`Self::handle_timeout`] and then [`Self::next_unsolicited`]. A time in the past means immediately.
    pub fn poll_timeout(&self) -> Option<BootTime> {
        let deliveries = self.deliveries.as_ref();
        let has_push = deliveries.is_some_and(|queue| queue.has_pushes());
        let delivery_due_at = deliveries.and_then(|queue| queue.next_deadline());
        let send_due_at = if !self.can_initiate() {
            None
        } else if deliveries.is_some_and(|queue| queue.has_restarts()) {
            Some(self.offers.applying_until(self.recipient()).unwrap_or(BootTime::ZERO))
        } else {
            let earliest = deliveries.and_then(|queue| queue.restarting_until()).unwrap_or(BootTime::ZERO);
            self.offers.due_at(self.recipient(), has_push).map(|at| at.max(earliest))
        };
        delivery_due_at.into_iter().chain(self.startup.due_at().or(send_due_at)).min()
    }

    /// Ends deliveries whose deadline has passed.
    pub fn handle_timeout(&mut self, now: BootTime) -> Vec<SessionEvent> {
        self.startup.handle_timeout(now);
        let mut events = Vec::new();
        if let Some(deliveries) = &mut self.deliveries {
            let reports_status = self.capabilities & agent::REPORTS_REMOTE_CONFIG != 0;
            let is_in_use = |hash| !reports_status || self.offers.is_in_use(hash);
            deliveries.expire(now, is_in_use, self.health_error.as_deref());
        }
        self.drain_events(&mut events);
        events
    }

    /// The last sequence number received. If this session ends cleanly, the next one continues from this number.
    pub fn last_sequence(&self) -> Option<u64> {
        self.sequence.last()
    }

    /// The uid that the agent uses in its messages.
    pub fn uid(&self) -> InstanceUid {
        self.uid
    }

    /// The current capability bits.
    pub fn capabilities(&self) -> u64 {
        self.capabilities
    }

    /// The connection of the newest message, if it is open and the agent has not sent a disconnect message on it.
    pub fn connection(&self) -> Option<ConnectionKey> {
        if self.is_attached { self.connection } else { None }
    }

    /// Returns `true` if no delivery is queued or awaits its result.
    pub fn is_idle(&self) -> bool {
        self.deliveries.is_none()
    }

    /// Returns `true` if the session can be dropped: it has no connection and no open delivery.
    pub fn can_drop(&self) -> bool {
        !self.is_attached && self.is_idle()
    }

    /// Notes the connection of a message. Returns `true` if the agent reconnected.
    fn attach(&mut self, context: &MessageContext<'_>) -> bool {
        let previous = self.connection.replace(context.connection);
        self.transport = context.transport;
        let changed = previous != self.connection;
        if changed {
            self.requested_components = None;
            self.full_state_due = false;
            self.offers.connection_lost();
            self.telemetry.messages_lost();
            if let Some(deliveries) = &mut self.deliveries {
                deliveries.connection_replaced();
            }
            self.drop_unassigned_pushes();
        }
        changed && previous.is_some()
    }

    fn change_capabilities(&mut self, capabilities: u64) {
        self.capabilities = capabilities;
        if let Some(deliveries) = &mut self.deliveries {
            deliveries.drop_unsupported(capabilities);
        }
    }

    fn reply(
        &mut self,
        uid: Bytes,
        is_repetition: bool,
        components_digest: Option<NonZeroU64>,
        context: &mut MessageContext<'_>,
        events: &mut Vec<SessionEvent>,
    ) -> Outgoing {
        let now = context.now;
        let may_deliver = self.is_owned && self.is_attached && self.startup.is_over(now);
        let reply_may_deliver = may_deliver && self.transport == Transport::Http && context.new_uid.is_none();
        if reply_may_deliver && let Some(command) = self.next_restart(&uid, now) {
            self.reply_had_offer = false;
            return command;
        }
        let mut message = outgoing::ack(uid);
        if self.is_attached && self.sequence.take_full_state_request(now, context.full_state_allowed) {
            message.flags |= outgoing::REPORT_FULL_STATE;
            events.push(SessionEvent::FullStateRequested);
        } else if self.is_attached
            && let Some(digest) = components_digest
        {
            // The list is not requested together with the full state, which includes it (C-260).
            message.flags |= outgoing::REPORT_AVAILABLE_COMPONENTS;
            self.requested_components = Some(digest);
            events.push(SessionEvent::ComponentsRequested);
        }
        message.agent_identification = context
            .new_uid
            .map(|new_uid| wire::AgentIdentification { new_instance_uid: Bytes::copy_from_slice(new_uid.as_bytes()) });
        let mut delivery_ids = Vec::new();
        if reply_may_deliver && let Some((id, custom)) = self.next_custom_message() {
            message.custom_message = Some(custom);
            delivery_ids.push(id);
        }
        let may_offer = may_deliver && !self.awaits_restart(now);
        let offer = if !may_offer {
            None
        } else if is_repetition && self.reply_had_offer {
            self.offers.hash_to_repeat()
        } else {
            self.take_offer(now)
        };
        self.reply_had_offer = offer.is_some();
        if let Some(hash) = offer {
            delivery_ids.extend(self.attach_pushes(hash, now));
        }
        let telemetry = if may_offer { self.take_telemetry(offer.is_some()) } else { None };
        message.packages_available = if may_offer { self.take_packages() } else { None };
        Outgoing { message, offer, telemetry, delivery_ids }
    }

    /// Returns `true` if messages other than replies can be sent.
    fn can_initiate(&self) -> bool {
        self.is_owned && self.is_attached && self.transport == Transport::WebSocket
    }

    /// Returns `true` while offers wait for a restart that is queued or under way.
    fn awaits_restart(&self, now: BootTime) -> bool {
        let queue = self.deliveries.as_ref();
        queue.is_some_and(|queue| queue.has_restarts() || queue.restarting_until().is_some_and(|until| now < until))
    }

    fn next_restart(&mut self, uid: &Bytes, now: BootTime) -> Option<Outgoing> {
        if self.offers.applying_until(self.recipient()).is_some_and(|until| now < until) {
            return None;
        }
        let id = self.deliveries.as_mut()?.next_restart(now)?;
        let mut message = outgoing::ack(uid.clone());
        message.command = Some(wire::ServerToAgentCommand { r#type: wire::CommandType::Restart.into() });
        Some(Outgoing { message, offer: None, telemetry: None, delivery_ids: vec![id] })
    }

    fn next_custom_message(&mut self) -> Option<(DeliveryId, wire::CustomMessage)> {
        self.deliveries.as_mut()?.next_message()
    }

    fn take_offer(&mut self, now: BootTime) -> Option<[u8; 32]> {
        let has_push = self.deliveries.as_ref().is_some_and(|queue| queue.has_pushes());
        self.offers.take_due(now, self.recipient(), has_push)
    }

    fn recipient(&self) -> Recipient {
        Recipient { capabilities: self.capabilities, transport: self.transport }
    }

    fn attach_pushes(&mut self, hash: [u8; 32], now: BootTime) -> Vec<DeliveryId> {
        match &mut self.deliveries {
            Some(deliveries) => deliveries.attach_pushes(hash, now),
            None => Vec::new(),
        }
    }

    /// Moves the delivery queue's events to `events`, and frees the queue if it is empty.
    fn drain_events(&mut self, events: &mut Vec<SessionEvent>) {
        if let Some(deliveries) = &mut self.deliveries {
            events.append(deliveries.events_mut());
            if deliveries.is_empty() {
                self.deliveries = None;
            }
        }
    }
}

#[expect(clippy::box_collection, reason = "see `Session::custom_capabilities`")]
fn box_if_not_empty(names: &[String]) -> Option<Box<Vec<String>>> {
    (!names.is_empty()).then(|| Box::new(names.to_vec()))
}

#[cfg(test)]
mod tests;

//! The outputs of a session: messages to the agent, and events.

use bytes::Bytes;

use super::{DeliveryId, Report, TelemetryChange};
use crate::capabilities::server;
use crate::wire;

/// `ServerToAgent.flags`: requests the full state.
pub(super) const REPORT_FULL_STATE: u64 = 0x1;
/// `ServerToAgent.flags`: requests the component list.
pub(super) const REPORT_AVAILABLE_COMPONENTS: u64 = 0x2;

/// A message to the agent.
#[derive(Clone, Debug, PartialEq)]
pub struct Outgoing {
    /// The message, without `remote_config`, `connection_settings` and the items of `packages_available`.
    pub message: wire::ServerToAgent,
    /// The hash of the offer to append to the message.
    pub offer: Option<[u8; 32]>,
    /// The settings for own telemetry to add to the message. Pass them to
    /// [`super::Session::record_telemetry_written`] once the message is written.
    pub telemetry: Option<TelemetryChange>,
    /// The deliveries that this message carries or that its offer fulfils. Pass them to
    /// [`super::Session::record_written`] once the message is written.
    pub delivery_ids: Vec<DeliveryId>,
}

impl Outgoing {
    /// Returns `true` if the caller has to complete the message with files, settings or packages.
    pub fn has_offers(&self) -> bool {
        self.offer.is_some() || self.telemetry.is_some() || self.message.packages_available.is_some()
    }
}

/// The result of processing one message.
#[derive(Clone, Debug, PartialEq)]
pub struct MessageOutcome {
    pub reply: Outgoing,
    /// The reported state; `None` for a heartbeat or a repetition.
    pub report: Option<Box<Report>>,
    /// Whether the message announced that the agent is disconnecting (C-263).
    pub goodbye: bool,
    /// Events in the order in which they occurred.
    pub events: Vec<SessionEvent>,
}

/// An event that the session detected while processing a message or a timeout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionEvent {
    /// The sequence number is not the successor of the previous one (C-094).
    GapSeen,
    /// The reply requests the full state.
    FullStateRequested,
    /// The reply requests the component list.
    ComponentsRequested,
    /// After the restart command was written, the agent reconnected, began a new sequence, or became unhealthy and then
    /// healthy again (C-243).
    RestartConfirmed(DeliveryId),
    /// No sign of a restart was seen in time.
    RestartTimedOut(DeliveryId),
    /// The connection closed before the restart command was written completely, or another node acts for the agent.
    RestartUnconfirmed(DeliveryId),
    /// The agent uses the pushed configuration.
    PushSucceeded(DeliveryId),
    /// The agent rejected the configuration, or it is too large to send. The text is an excerpt of the error.
    PushFailed(DeliveryId, String),
    /// The agent did not report a result in time.
    PushUnconfirmed(DeliveryId),
    /// The push was never sent, because no configuration is assigned any more.
    PushUnassigned(DeliveryId),
    /// A custom message was written completely.
    MessageWritten(DeliveryId),
    /// The connection closed before a custom message was confirmed as written.
    MessageLost(DeliveryId),
    /// The delivery was never sent, because the agent no longer has the capability.
    Unsupported(DeliveryId),
}

/// The smallest complete reply (C-083): the uid as the agent sent it, and the server's capabilities (C-074).
pub(super) fn ack(uid: Bytes) -> wire::ServerToAgent {
    wire::ServerToAgent { instance_uid: uid, capabilities: server::ANNOUNCED, ..Default::default() }
}

/// A message that only requests the full state.
pub fn full_state_request(uid: Bytes) -> Outgoing {
    let mut message = ack(uid);
    message.flags |= REPORT_FULL_STATE;
    Outgoing { message, offer: None, telemetry: None, delivery_ids: Vec::new() }
}

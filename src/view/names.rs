//! The stable names of enum values in REST responses and history.

use ampora_raft::records::{ConfigStatus, DeliveryError, DeliveryState, Transport};

use super::redact;

/// Returns the name of a transport.
pub fn transport_name(transport: Transport) -> &'static str {
    match transport {
        Transport::WebSocket => "websocket",
        Transport::Http => "http",
    }
}

/// Returns the name of a configuration status.
pub fn status_name(status: ConfigStatus) -> &'static str {
    match status {
        ConfigStatus::Unset => "unset",
        ConfigStatus::Applied => "applied",
        ConfigStatus::Applying => "applying",
        ConfigStatus::Failed => "failed",
    }
}

/// Returns the name of a delivery state.
pub fn delivery_state(state: &DeliveryState) -> &'static str {
    match state {
        DeliveryState::Held | DeliveryState::Queued => "queued",
        DeliveryState::Sent => "sent",
        DeliveryState::Succeeded => "succeeded",
        DeliveryState::Failed(_) => "failed",
        DeliveryState::Expired => "expired",
        DeliveryState::Cancelled => "cancelled",
    }
}

/// Returns the error code of a failed delivery, followed by a colon and the agent's message if there is one.
pub fn delivery_error(state: &DeliveryState) -> Option<String> {
    let DeliveryState::Failed(error) = state else {
        return None;
    };
    Some(match error {
        DeliveryError::LacksCapability => "lacks_capability".to_owned(),
        DeliveryError::OutcomeUnknown => "outcome_unknown".to_owned(),
        DeliveryError::Unconfirmed => "unconfirmed".to_owned(),
        DeliveryError::AgentFailed(text) => format!("agent_failed: {}", redact::text(text)),
        DeliveryError::NothingAssigned => "nothing_assigned".to_owned(),
        DeliveryError::Offline => "offline".to_owned(),
        DeliveryError::MailboxFull => "mailbox_full".to_owned(),
        DeliveryError::AgentForgotten => "agent_forgotten".to_owned(),
    })
}

//! The stable names of enum values in REST responses and history.

use ampora_api_types::{agents, dispatches};
use ampora_fleet::records::{ConfigStatus, DeliveryError, DeliveryState, Transport};

/// Returns the name of a transport.
pub fn transport_name(transport: Transport) -> agents::Transport {
    match transport {
        Transport::WebSocket => agents::Transport::WebSocket,
        Transport::Http => agents::Transport::Http,
    }
}

/// Returns the name of a configuration status.
pub fn status_name(status: ConfigStatus) -> agents::ConfigStatus {
    match status {
        ConfigStatus::Unset => agents::ConfigStatus::Unset,
        ConfigStatus::Applied => agents::ConfigStatus::Applied,
        ConfigStatus::Applying => agents::ConfigStatus::Applying,
        ConfigStatus::Failed => agents::ConfigStatus::Failed,
    }
}

/// Returns the name of a delivery state.
pub fn delivery_state(state: &DeliveryState) -> dispatches::DeliveryState {
    match state {
        DeliveryState::Held | DeliveryState::Queued => dispatches::DeliveryState::Queued,
        DeliveryState::Sent => dispatches::DeliveryState::Sent,
        DeliveryState::Succeeded => dispatches::DeliveryState::Succeeded,
        DeliveryState::Failed(_) => dispatches::DeliveryState::Failed,
        DeliveryState::Expired => dispatches::DeliveryState::Expired,
        DeliveryState::Cancelled => dispatches::DeliveryState::Cancelled,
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
        DeliveryError::AgentFailed(text) => format!("agent_failed: {}", ampora_redact::text(text)),
        DeliveryError::NothingAssigned => "nothing_assigned".to_owned(),
        DeliveryError::Offline => "offline".to_owned(),
        DeliveryError::MailboxFull => "mailbox_full".to_owned(),
        DeliveryError::AgentForgotten => "agent_forgotten".to_owned(),
    })
}

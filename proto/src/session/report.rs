//! Extracts what an agent reports in one message.

use std::num::NonZeroU64;

use ampora_time::BootTime;

use super::queue::still_unhealthy;
use super::{MessageContext, Session, box_if_not_empty};
use crate::capabilities::agent;
use crate::wire;

/// The parts present in one message.
///
/// An absent part is unchanged (C-091). A present part replaces the previous one completely (C-092).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// The agent's description.
    pub description: Option<wire::AgentDescription>,
    /// The agent's capabilities, if they changed or come with a description. Never 0 (C-046, C-080).
    pub capabilities: Option<u64>,
    /// The agent's health.
    pub health: Option<wire::ComponentHealth>,
    /// The configuration that the agent runs.
    pub effective_config: Option<wire::EffectiveConfig>,
    /// The status of an offered configuration.
    pub remote_config_status: Option<wire::RemoteConfigStatus>,
    /// The agent's packages.
    pub package_statuses: Option<wire::PackageStatuses>,
    /// The custom messages that the agent supports. An empty list means none (C-247).
    pub custom_capabilities: Option<wire::CustomCapabilities>,
    /// A custom message from the agent (C-250).
    pub custom_message: Option<wire::CustomMessage>,
    /// The agent's components, or only their hash.
    pub available_components: Option<wire::AvailableComponents>,
    /// The status of offered connection settings.
    pub connection_settings_status: Option<wire::ConnectionSettingsStatus>,
}

/// Moves the parts out of a message, or returns `None` if there are none.
///
/// The caller sets `capabilities` to 0 if they are not to be reported.
pub(super) fn extract(message: &mut wire::AgentToServer) -> Option<Box<Report>> {
    let report = Report {
        description: message.agent_description.take(),
        capabilities: Some(message.capabilities).filter(|bits| *bits != 0),
        health: message.health.take(),
        effective_config: message.effective_config.take(),
        remote_config_status: message.remote_config_status.take(),
        package_statuses: message.package_statuses.take(),
        custom_capabilities: message.custom_capabilities.take(),
        custom_message: message.custom_message.take(),
        available_components: message.available_components.take(),
        connection_settings_status: message.connection_settings_status.take(),
    };
    (report != Report::default()).then(|| Box::new(report))
}

/// Returns `true` if the message has a description and every part that the agent is able to report (C-096).
pub(super) fn is_complete(message: &wire::AgentToServer, capabilities: u64) -> bool {
    let parts = [
        (agent::REPORTS_HEALTH, message.health.is_some()),
        (agent::REPORTS_EFFECTIVE_CONFIG, message.effective_config.is_some()),
        (agent::REPORTS_REMOTE_CONFIG, message.remote_config_status.is_some()),
        (agent::REPORTS_PACKAGE_STATUSES, message.package_statuses.is_some()),
        (agent::REPORTS_AVAILABLE_COMPONENTS, message.available_components.is_some()),
        (agent::REPORTS_CONNECTION_SETTINGS_STATUS, message.connection_settings_status.is_some()),
    ];
    message.agent_description.is_some() && parts.iter().all(|(bit, present)| *present || capabilities & bit == 0)
}

impl Session {
    /// Updates the session from the parts of a message, and returns those parts as a report.
    pub(super) fn apply_report(&mut self, message: &mut wire::AgentToServer, now: BootTime) -> Option<Box<Report>> {
        if let Some(custom) = &message.custom_capabilities {
            self.custom_capabilities = box_if_not_empty(&custom.capabilities);
            self.has_more_custom_capabilities = false;
            if let Some(deliveries) = &mut self.deliveries {
                deliveries.drop_unsupported_messages(&custom.capabilities);
            }
        }
        if let Some(statuses) = &message.package_statuses {
            self.record_package_statuses(statuses);
        }
        let was_unhealthy = self.health_error.is_some();
        if let Some(health) = &message.health {
            self.health_error =
                (!health.healthy).then(|| Box::new(still_unhealthy(&health.last_error, &health.status)));
        }
        if let Some(status) = &message.remote_config_status {
            let is_unhealthy = self.health_error.is_some();
            let failed_hash = self.offers.record_status(status, is_unhealthy);
            if let (Some(hash), Some(deliveries)) = (failed_hash, &mut self.deliveries) {
                deliveries.config_failed(hash, &status.error_message);
            }
        }
        if let Some(health) = &message.health {
            if !health.healthy {
                self.offers.record_unhealthy();
            } else if was_unhealthy || message.remote_config_status.is_none() {
                self.offers.record_healthy(now);
            }
            if let Some(deliveries) = &mut self.deliveries {
                deliveries.record_health(health.healthy);
            }
        }
        extract(message)
    }

    /// Decides whether to request the agent's component list. If so, returns a digest of the list's hash.
    ///
    /// The list is requested if the agent can report components but sent only their hash, unless the list is stored or
    /// was already requested on this connection.
    pub(super) fn components_digest_to_request(
        &self,
        message: &wire::AgentToServer,
        context: &MessageContext<'_>,
    ) -> Option<NonZeroU64> {
        let components = message.available_components.as_ref()?;
        let has_only_hash = self.capabilities & agent::REPORTS_AVAILABLE_COMPONENTS != 0
            && components.components.is_empty()
            && !components.hash.is_empty();
        let digest = NonZeroU64::MIN | crate::frame::digest(&components.hash);
        let is_unrequested = has_only_hash && self.requested_components != Some(digest);
        (is_unrequested && !(context.components_known)(&components.hash)).then_some(digest)
    }
}

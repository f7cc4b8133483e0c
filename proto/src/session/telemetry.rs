//! Decides when to offer an agent a destination for its own telemetry, or to withdraw it. The module knows neither the
//! URL nor the credential.
//!
//! Supervisors do not confirm such an offer, and restart their collector for each one that differs from the last. An
//! offer is therefore made when the desired telemetry changes (C-198), in the same message as a configuration that is
//! due. It is repeated only if the agent may lack it (C-199):
//!
//! - the connection closed, or the agent repeated its message, before the agent sent another one;
//! - the agent's process restarted, or it reports the hash of other settings;
//! - the agent is offered a configuration, and has reported none.

use super::Session;
use crate::capabilities::agent;

/// The own telemetry that an agent is asked for. It always includes metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnTelemetry {
    /// Distinguishes the current credential from the agent's earlier ones.
    pub credential_tag: [u8; 4],
    /// Whether the agent is also asked for its log.
    pub has_logs: bool,
}

/// The settings for own telemetry that belong in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TelemetryChange {
    /// The telemetry to offer; `None` to withdraw it (C-203).
    pub to: Option<OwnTelemetry>,
    /// The hash of the desired configuration, if the message switches metrics on or off without offering files because
    /// the agent already has them.
    pub kept_hash: Option<[u8; 32]>,
}

/// The delivery state of the last offer or withdrawal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// It was added to a message that has not been written yet.
    Taken,
    Written,
    /// The agent has sent a message since, or the offer was made in an earlier session.
    Arrived,
    /// The agent may have missed or forgotten it, so it must be sent again.
    InDoubt,
}

/// The desired and the offered telemetry of an agent.
#[derive(Debug)]
pub(super) struct TelemetryState {
    desired: Option<OwnTelemetry>,
    offered: Option<OwnTelemetry>,
    progress: Progress,
    /// Whether the last message that was written asked for metrics.
    has_written_offer: bool,
}

impl TelemetryState {
    pub(super) fn new(stored: Option<OwnTelemetry>) -> Self {
        Self { desired: stored, offered: stored, progress: Progress::Arrived, has_written_offer: stored.is_some() }
    }

    /// Notes that the agent sent a new message.
    pub(super) fn message_received(&mut self) {
        if self.progress == Progress::Written {
            self.progress = Progress::Arrived;
        }
    }

    /// Notes that the messages since the agent's last one may not have reached it.
    pub(super) fn messages_lost(&mut self) {
        if self.progress != Progress::Arrived {
            self.progress = Progress::InDoubt;
        }
    }

    /// Notes that the agent may have forgotten the offer.
    pub(super) fn agent_forgot(&mut self) {
        if self.offered.is_some() {
            self.progress = Progress::InDoubt;
        }
    }
}

impl Session {
    /// Sets the telemetry that the agent should send. Signals for which it lacks the capability are not offered
    /// (C-143).
    pub fn set_telemetry(&mut self, desired: Option<OwnTelemetry>) {
        self.telemetry.desired = desired;
    }

    /// Notes that the agent has reported other connection settings than those that it was offered (C-148).
    pub fn repeat_telemetry_offer(&mut self) {
        self.telemetry.agent_forgot();
    }

    /// Returns the telemetry that the agent was offered last, unless that has been withdrawn.
    pub fn offered_telemetry(&self) -> Option<OwnTelemetry> {
        self.telemetry.offered
    }

    /// Returns the hash of the desired configuration if the agent has reported it or was offered it last, unless it
    /// failed there.
    pub fn delivered_config(&self) -> Option<[u8; 32]> {
        self.offers.delivered().filter(|hash| self.offers.failed_hash() != Some(*hash))
    }

    /// Notes that a message with this change was written completely.
    pub fn record_telemetry_written(&mut self, change: TelemetryChange) {
        let state = &mut self.telemetry;
        state.has_written_offer = change.to.is_some();
        if state.progress == Progress::Taken && state.offered == change.to {
            state.progress = Progress::Written;
        }
    }

    /// Returns the change that is due, if any, and records it. `has_offer` means that the message has a configuration.
    pub(super) fn take_telemetry(&mut self, has_offer: bool) -> Option<TelemetryChange> {
        if self.capabilities & agent::REPORTS_OWN_METRICS == 0 {
            return None;
        }
        let state = &mut self.telemetry;
        if has_offer && !self.offers.has_reported_hash() {
            state.agent_forgot();
        }
        let reports_logs = self.capabilities & agent::REPORTS_OWN_LOGS != 0;
        let to = state.desired.map(|desired| OwnTelemetry { has_logs: desired.has_logs && reports_logs, ..desired });
        if to == state.offered && state.progress != Progress::InDoubt {
            return None;
        }
        let is_switch = to.is_some() != state.has_written_offer || to.is_some() != state.offered.is_some();
        state.offered = to;
        state.progress = Progress::Taken;
        let kept_hash = if is_switch && !has_offer { self.offers.delivered() } else { None };
        Some(TelemetryChange { to, kept_hash })
    }
}

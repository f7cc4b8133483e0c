//! Metrics that are updated for every frame. Their handles are cached, because a lookup costs more
//! than decoding a heartbeat.

use std::sync::LazyLock;
use std::time::Duration;

use metrics::{Counter, Histogram};

use super::names;

/// The kind of a message, by its most significant content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// A message without any report.
    Heartbeat,
    /// The agent is disconnecting.
    Disconnect,
    /// The agent's description.
    Description,
    /// The status of an offered configuration.
    ConfigStatus,
    /// The effective configuration.
    EffectiveConfig,
    /// The agent's health.
    Health,
    /// The status of offered packages.
    PackageStatuses,
    /// The available components.
    Components,
    /// A custom message or its capabilities.
    Custom,
    /// A request for connection settings, or their status.
    ConnectionSettings,
}

impl MessageKind {
    /// All kinds, ordered by discriminant.
    const ALL: [Self; 10] = [
        Self::Heartbeat,
        Self::Disconnect,
        Self::Description,
        Self::ConfigStatus,
        Self::EffectiveConfig,
        Self::Health,
        Self::PackageStatuses,
        Self::Components,
        Self::Custom,
        Self::ConnectionSettings,
    ];

    fn label(self) -> &'static str {
        match self {
            Self::Heartbeat => "heartbeat",
            Self::Disconnect => "disconnect",
            Self::Description => "description",
            Self::ConfigStatus => "config_status",
            Self::EffectiveConfig => "effective_config",
            Self::Health => "health",
            Self::PackageStatuses => "package_statuses",
            Self::Components => "components",
            Self::Custom => "custom",
            Self::ConnectionSettings => "connection_settings",
        }
    }
}

/// The reason why a frame, body or connection was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectReason {
    /// Larger than `opamp.max_message_bytes`, in either direction.
    Oversize,
    /// Invalid framing, frame type, content coding, protobuf or instance UID.
    Malformed,
    /// The request needs a capability that is not available.
    Capability,
    /// The sender is not authorized.
    Auth,
    /// Refused to protect the node.
    Overload,
}

impl RejectReason {
    const ALL: [Self; 5] = [Self::Oversize, Self::Malformed, Self::Capability, Self::Auth, Self::Overload];

    fn label(self) -> &'static str {
        match self {
            Self::Oversize => "oversize",
            Self::Malformed => "malformed",
            Self::Capability => "capability",
            Self::Auth => "auth",
            Self::Overload => "overload",
        }
    }
}

struct Handles {
    received: [Counter; MessageKind::ALL.len()],
    rejected: [Counter; RejectReason::ALL.len()],
    duration: Histogram,
}

static HANDLES: LazyLock<Handles> = LazyLock::new(|| Handles {
    received: MessageKind::ALL.map(|kind| metrics::counter!(names::FRAMES_RECEIVED, "kind" => kind.label())),
    rejected: RejectReason::ALL.map(|reason| metrics::counter!(names::FRAMES_REJECTED, "reason" => reason.label())),
    duration: metrics::histogram!(names::FRAME_DURATION),
});

/// Initializes all counters to 0, so that they are exported before their first increment. The recorder must be
/// installed first.
pub(super) fn register() {
    LazyLock::force(&HANDLES);
}

/// Counts a received message.
pub fn count_received(kind: MessageKind) {
    HANDLES.received[kind as usize].increment(1);
}

/// Counts a rejection.
pub fn count_rejected(reason: RejectReason) {
    HANDLES.rejected[reason as usize].increment(1);
}

/// Records the time taken to answer a message.
pub fn record_answer_time(took: Duration) {
    HANDLES.duration.record(took.as_secs_f64());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discriminants_index_the_tables() {
        for (index, kind) in MessageKind::ALL.into_iter().enumerate() {
            assert_eq!(kind as usize, index, "{}", kind.label());
        }
        for (index, reason) in RejectReason::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, index, "{}", reason.label());
        }
    }
}

//! Metrics that are updated for every frame. Their handles are cached, because a lookup costs more
//! than decoding a heartbeat.

use std::sync::LazyLock;
use std::time::Duration;

use metrics::{Counter, Histogram};
use strum::VariantNames;

use super::names;

/// The kind of a message, by its most significant content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantNames)]
#[strum(serialize_all = "snake_case")]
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

/// The reason why a frame, body or connection was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantNames)]
#[strum(serialize_all = "snake_case")]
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

/// The counters are in the order of the variants, so a discriminant is an index.
struct Handles {
    received: Vec<Counter>,
    rejected: Vec<Counter>,
    duration: Histogram,
}

/// Returns one counter for each variant of `T`. Its `label` holds the name of the variant.
pub(super) fn counters<T: VariantNames>(name: &'static str, label: &'static str) -> Vec<Counter> {
    T::VARIANTS.iter().map(|variant| metrics::counter!(name, label => *variant)).collect()
}

static HANDLES: LazyLock<Handles> = LazyLock::new(|| Handles {
    received: counters::<MessageKind>(names::FRAMES_RECEIVED, "kind"),
    rejected: counters::<RejectReason>(names::FRAMES_REJECTED, "reason"),
    duration: metrics::histogram!(names::FRAME_DURATION),
});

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

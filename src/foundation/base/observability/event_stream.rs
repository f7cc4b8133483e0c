//! Metrics of the event stream.

use metrics::{Gauge, counter, gauge};

use super::names;

/// The reason why a subscriber must fetch the current state again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum ResyncReason {
    /// This node cannot continue from the event id of the client.
    Expired,
    /// Events were discarded before the client had read them.
    Slow,
    /// The client's event id belongs to a different Raft log, for example the one from before a restore.
    Restored,
}

impl ResyncReason {
    /// Returns the name used in events and metrics.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Counts events that this node has published.
pub fn count_published(kind: &'static str, count: usize) {
    counter!(names::LIVE_EVENTS, "event_type" => kind, "direction" => "published").increment(count as u64);
}

/// Counts events that were handed to a subscriber.
pub fn count_delivered(kind: &'static str, count: usize) {
    counter!(names::LIVE_EVENTS, "event_type" => kind, "direction" => "delivered").increment(count as u64);
}

/// Counts changes that were merged with another change of the same object.
pub fn count_coalesced(count: usize) {
    counter!(names::LIVE_COALESCED).increment(count as u64);
}

/// Counts a `resync` event.
pub fn count_resync(reason: ResyncReason) {
    counter!(names::LIVE_RESYNCS, "reason" => reason.as_str()).increment(1);
}

/// Returns the gauge of open event streams.
pub fn subscriber_gauge() -> Gauge {
    gauge!(names::LIVE_SUBSCRIBERS)
}

//! Metrics of the agent event history: events written, and events dropped by reason. The spool is the on-disk store for
//! these events.

use metrics::counter;

use super::names;

/// The reason why an event was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum DropReason {
    /// The queue in memory was full.
    QueueFull,
    /// A later report replaced the event while the node was still claiming ownership of the agent.
    Superseded,
    /// The spool was full, and a later event of the same agent and kind replaced it.
    Collapsed,
    /// The spool was full, and the event was among the oldest.
    SpoolFull,
    /// The disk had no room for the event.
    DiskFull,
    /// Writing to the spool failed for another reason.
    SpoolFailed,
    /// The process ended before the event was written.
    Stopped,
    /// The stored event is corrupt, or its conversion has panicked.
    Damaged,
    /// Postgres lost the event because it was restored to an earlier state.
    #[strum(serialize = "set_back")]
    DatabaseRestored,
    /// Retention removed a record, such as an audit record, from the fleet before it was exported to Postgres.
    Overdue,
}

impl DropReason {
    /// Counts `events` as dropped for this reason.
    pub fn count(self, events: u64) {
        counter!(names::HISTORY_DROPPED, "reason" => <&str>::from(self)).increment(events);
    }
}

/// Counts events that were written to the history.
pub fn count_written(events: u64) {
    counter!(names::HISTORY_WRITTEN).increment(events);
}

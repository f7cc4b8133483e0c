//! Metrics of the agent event history: events written, and events dropped by reason. The spool is the on-disk store for
//! these events.

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram};
use strum::VariantArray;

use super::names;

/// The reason why an event was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, VariantArray)]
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
    /// Writing to the spool failed.
    SpoolFailed,
    /// The process ended before the event was written.
    Stopped,
    /// The stored event is corrupt.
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

/// Describes the metrics and initializes all counters to 0.
pub(super) fn register() {
    describe_gauge!(names::HISTORY_SPOOL_BYTES, Unit::Bytes, "Disk space used by the events in this node's spool");
    describe_gauge!(names::HISTORY_LAG, Unit::Seconds, "Age of the oldest event that has not reached history");
    describe_counter!(
        names::HISTORY_WRITTEN,
        "Events that this node has written to Postgres, or to its local history without Postgres"
    );
    describe_histogram!(names::DB_QUERY_DURATION, Unit::Seconds, "Duration of history queries, by query and target");
    describe_gauge!(names::DB_POOL, "Connections to Postgres, by state; `waiting` counts callers that wait for one");
    describe_counter!(names::HISTORY_DROPPED, "History events dropped, by reason");
    counter!(names::HISTORY_WRITTEN).absolute(0);
    for reason in DropReason::VARIANTS {
        counter!(names::HISTORY_DROPPED, "reason" => <&str>::from(reason)).absolute(0);
    }
}

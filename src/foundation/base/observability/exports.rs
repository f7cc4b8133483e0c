//! Metrics of the telemetry that collectors send about themselves.

use std::sync::LazyLock;

use metrics::Counter;

use super::frames::counters;
use super::names;

/// The outcome of one export from a collector: of its own metrics or logs, of volume counts, or of a tap's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum ExportOutcome {
    /// This node owns the agent and has used the export.
    Used,
    /// Answered with 200, and dropped for lack of room.
    Overload,
    /// Answered with 200, and dropped because no reachable node owns the agent.
    NoOwner,
    /// Answered with 200, and dropped because the agent is not asked for it.
    Unwanted,
    /// Answered with 200 before its body was read, because its tap is closed.
    Closed,
    /// Refused for its credential.
    Auth,
    /// Refused for its size.
    Oversize,
    /// Refused for its method, type or content.
    Malformed,
}

static EXPORTS: LazyLock<Vec<Counter>> = LazyLock::new(|| counters::<ExportOutcome>(names::FLOW_EXPORTS, "outcome"));

/// Counts a number of exports with the same outcome.
pub fn count_exports(outcome: ExportOutcome, exports: usize) {
    EXPORTS[outcome as usize].increment(exports as u64);
}

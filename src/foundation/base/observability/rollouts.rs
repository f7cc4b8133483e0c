//! Registers the metrics of rollouts.

use metrics::{describe_counter, describe_gauge};

use super::names;

/// Describes the metrics.
pub(super) fn register() {
    describe_gauge!(names::ROLLOUTS, "Stored rollouts, by state");
    describe_counter!(names::ROLLOUT_TRANSITIONS, "State changes of rollouts while this node drove them");
    describe_counter!(
        names::ROLLOUT_GATE_FIRED,
        "Rollouts that a gate paused or rolled back while this node drove them"
    );
}

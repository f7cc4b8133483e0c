//! Registers the metrics of rollouts.

use ampora_raft::records::Gate;
use metrics::{counter, describe_counter, describe_gauge};

use super::names;

/// Describes the metrics, and initializes the gate counters to 0, so that alerts detect their first increase.
pub(super) fn register() {
    describe_gauge!(names::ROLLOUTS, "Stored rollouts, by state");
    describe_counter!(names::ROLLOUT_TRANSITIONS, "State changes of rollouts while this node drove them");
    describe_counter!(
        names::ROLLOUT_GATE_FIRED,
        "Rollouts that a gate paused or rolled back while this node drove them"
    );
    for gate in Gate::ALL {
        counter!(names::ROLLOUT_GATE_FIRED, "gate" => gate.as_str()).absolute(0);
    }
}

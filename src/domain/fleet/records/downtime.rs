//! The difference between deadline time and fleet time.
//!
//! Fleet time is the replicated monotonic clock. It stops while the cluster has no leader. Deadline time is fleet time
//! plus these periods, so that tokens and dispatches also expire during an outage.

use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

/// The total time without a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downtime {
    /// The total in milliseconds, measured by wall clocks.
    pub total_ms: u64,
    /// Wall time of the last measurement; [`WallTime::ZERO`] before the first.
    pub wall_time: WallTime,
    /// Fleet time of the last measurement.
    pub at: FleetTime,
}

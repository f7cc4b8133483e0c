//! `NoteClock`: records how the wall time of a majority of voters relates to fleet time.
//!
//! Fleet time is the cluster's monotonic clock, which stops while there is no leader. Wall time continues, so the next
//! leader can compare the two clocks to measure this downtime. Fleet time plus all downtime is called deadline time.

use ampora_time::{DeadlineTime, FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::Downtime;
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::{DOWNTIME_MAX_MS, DOWNTIME_NOTED_MS};

/// Records how wall time relates to fleet time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteClock {
    /// Whether the leader was just elected. If so, the time without a leader is added to deadline time.
    pub begins: bool,
    /// The latest wall time that the clocks of a majority of voters have reached.
    pub wall_time: WallTime,
}

impl Command for NoteClock {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    /// A clock that moved backwards adds nothing, and one that jumped forwards adds at most [`DOWNTIME_MAX_MS`].
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let previous = *fleet.downtime;
        let mut added_ms = 0;
        // Downtime is measured when a new leader begins its term, provided that a wall time was recorded before.
        if self.begins && previous.wall_time != WallTime::ZERO {
            let wall_elapsed_ms = self.wall_time.ms_since(previous.wall_time);
            let fleet_elapsed_ms = cx.fleet_time.ms_since(previous.at);
            added_ms = wall_elapsed_ms.saturating_sub(fleet_elapsed_ms).min(DOWNTIME_MAX_MS);
        }
        if added_ms >= DOWNTIME_NOTED_MS && fleet.groups(None).next().is_some() {
            fleet.note_monitoring_gap(cx, self.wall_time - added_ms, self.wall_time);
        }
        let downtime = Downtime {
            total_ms: previous.total_ms.saturating_add(added_ms),
            wall_time: self.wall_time,
            at: cx.fleet_time,
        };
        fleet.downtime.set(cx, downtime);
        Ok(())
    }
}

impl Fleet {
    /// Converts fleet time to deadline time, which determines when dispatches and tokens expire.
    pub fn deadline_time(&self, fleet_time: FleetTime) -> DeadlineTime {
        DeadlineTime::from_ms(fleet_time.as_ms()) + self.downtime.total_ms
    }

    /// Converts fleet time to the wall time on which the majority of voters agree; `None` until that is recorded.
    pub fn agreed_wall_time(&self, fleet_time: FleetTime) -> Option<WallTime> {
        let Downtime { wall_time, at, .. } = *self.downtime;
        (wall_time != WallTime::ZERO).then(|| wall_time + fleet_time.ms_since(at))
    }

    /// The total time without a leader, and the most recently recorded pair of wall time and fleet time.
    pub fn downtime(&self) -> Downtime {
        *self.downtime
    }
}

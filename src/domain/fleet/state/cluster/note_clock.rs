//! `NoteClock`: records cluster time, and derives from it the times by which things expire.
//!
//! What has expired by cluster time is refused. It is deleted only once it has also expired by *trusted time*, which leaves
//! out a recent jump. A corrected clock therefore restores it. See `docs/adr/2027-01-01-cluster-time.md`.

use ampora_time::{DeadlineTime, FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::ClockRecord;
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::limits::DOWNTIME_NOTED_MS;

/// Records how cluster time relates to fleet time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteClock {
    /// Whether the leader was just elected. If so, the time that fleet time has missed was an outage.
    pub begins: bool,
    /// The time on which a majority of the voters agrees.
    pub wall_time: WallTime,
}

impl Command for NoteClock {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        if self.begins
            && let Some(start) = fleet.agreed_wall_time(cx.fleet_time)
            && self.wall_time.ms_since(start) >= DOWNTIME_NOTED_MS
            && fleet.groups(None).next().is_some()
        {
            fleet.note_monitoring_gap(cx, start, self.wall_time);
        }
        let record = fleet.clock.with_reading(self.wall_time, cx.fleet_time);
        fleet.clock.set(cx, record);
        Ok(())
    }
}

impl Fleet {
    /// Returns the deadline time of a moment, given by its fleet time and its cluster time. Deadlines are set by it, and
    /// what has passed its deadline is refused. It equals fleet time until cluster time has been recorded.
    pub fn deadline_time(&self, fleet_time: FleetTime, wall_time: WallTime) -> DeadlineTime {
        self.clock.to_deadline_time(wall_time).unwrap_or(DeadlineTime::from_ms(fleet_time.as_ms()))
    }

    /// Returns the time by which old things may be deleted. It advances only under a leader, and takes over a jump of
    /// cluster time only after an hour. It is [`WallTime::ZERO`] until cluster time has been recorded.
    pub fn trusted_time(&self, fleet_time: FleetTime) -> WallTime {
        self.clock.trusted_time(fleet_time).unwrap_or(WallTime::ZERO)
    }

    /// Returns [`Self::trusted_time`] as deadline time. What has passed its deadline by it may be deleted.
    pub fn trusted_deadline_time(&self, fleet_time: FleetTime) -> DeadlineTime {
        self.deadline_time(fleet_time, self.trusted_time(fleet_time))
    }

    /// Converts fleet time to cluster time; `None` until that is recorded.
    pub fn agreed_wall_time(&self, fleet_time: FleetTime) -> Option<WallTime> {
        self.clock.wall_time_at(fleet_time)
    }

    /// Returns the last recorded reading of cluster time.
    pub fn clock_record(&self) -> ClockRecord {
        *self.clock
    }
}

//! The last recorded relation between cluster time and fleet time.
//!
//! Cluster time is the time of day on which most voters agree. It can jump, whereas fleet time only counts the time that has
//! passed under a leader. Comparing the two shows a jump or an outage, which the log cannot tell apart.

use ampora_time::{DeadlineTime, FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::limits::{CLOCK_DOUBT_MS, CLOCK_JUMP_MS};

/// The last reading of cluster time that the leader has recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockRecord {
    /// By how much deadline time was ahead of fleet time at the reading. It counts only until `deadline_origin` is set.
    pub deadline_lead_ms: u64,
    /// The reading; [`WallTime::ZERO`] before the first.
    pub wall_time: WallTime,
    /// Fleet time of the reading.
    pub at: FleetTime,
    /// The cluster time at which deadline time was zero. It never changes. Only the backups of version 0.4.0 have a reading
    /// without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_origin: Option<WallTime>,
    /// The latest jump of cluster time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jump: Option<ClockJump>,
}

/// A jump of cluster time, or a long outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockJump {
    /// How far the time has jumped ahead; negative if it went back. Jumps that follow each other during the doubt add up.
    pub ahead_ms: i64,
    /// Fleet time at which the new time is believed.
    pub doubted_until: FleetTime,
}

impl ClockRecord {
    /// Returns the record after a reading of `wall_time` at the fleet time `now`.
    #[must_use]
    pub fn with_reading(self, wall_time: WallTime, now: FleetTime) -> Self {
        let mut jump = self.doubted_jump(now);
        if let Some(expected) = self.wall_time_at(now).filter(|expected| expected.abs_diff(wall_time) > CLOCK_JUMP_MS) {
            let ahead_ms = wall_time.offset_from(expected).saturating_add(jump.map_or(0, |jump| jump.ahead_ms));
            jump = Some(ClockJump { ahead_ms, doubted_until: now + CLOCK_DOUBT_MS });
        }
        // A new cluster counts from 1970, so that deadline time follows every correction of its first reading.
        let deadline_origin = Some(self.deadline_origin().unwrap_or(WallTime::ZERO));
        Self { deadline_lead_ms: 0, wall_time, at: now, deadline_origin, jump }
    }

    /// Returns the cluster time that corresponds to a fleet time; `None` before the first reading.
    pub fn wall_time_at(self, fleet_time: FleetTime) -> Option<WallTime> {
        (!self.wall_time.is_zero()).then(|| self.wall_time + fleet_time.ms_since(self.at))
    }

    /// Returns the latest jump, unless it is believed at the fleet time `now`.
    pub fn doubted_jump(self, now: FleetTime) -> Option<ClockJump> {
        self.jump.filter(|jump| now < jump.doubted_until)
    }

    /// Returns the time that has been reached even if a doubted jump was wrong; `None` before the first reading.
    pub fn trusted_time(self, now: FleetTime) -> Option<WallTime> {
        let doubted_ms = self.doubted_jump(now).map_or(0, |jump| jump.ahead_ms.max(0));
        Some(self.wall_time_at(now)?.offset_by(-doubted_ms))
    }

    /// Converts cluster time to deadline time; `None` before the first reading.
    pub fn to_deadline_time(self, wall_time: WallTime) -> Option<DeadlineTime> {
        Some(DeadlineTime::from_ms(wall_time.ms_since(self.deadline_origin()?)))
    }

    fn deadline_origin(self) -> Option<WallTime> {
        let derived = || Some(self.wall_time_at(self.at)? - self.at.as_ms() - self.deadline_lead_ms);
        self.deadline_origin.or_else(derived)
    }
}

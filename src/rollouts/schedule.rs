//! Decides when a rollout may offer configurations: after the start time of its plan, and only during the weekly hours
//! of its change window.
//!
//! The time zone database is compiled into the binary, so the result does not depend on the host.

use ampora_raft::records::{ChangeWindow, StagedPlan};
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

/// The number of days to search, starting yesterday. It spans two weeks, because daylight saving time can skip one
/// occurrence of a weekly window.
const SEARCHED_DAYS: usize = 17;

/// Whether a plan allows offers. Times are wall times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// Offers are allowed until the change window closes; `None` without a window.
    Open {
        /// The end of the window, if there is one.
        until_ms: Option<u64>,
    },
    /// Offers are held back until this time, which is `u64::MAX` if the window cannot be evaluated.
    Closed {
        /// The time at which the schedule opens.
        until_ms: u64,
    },
}

impl Schedule {
    /// Evaluates a plan at a wall time.
    pub fn of(plan: &StagedPlan, wall_ms: u64) -> Self {
        let earliest_ms = wall_ms.max(plan.start_ms.unwrap_or(0));
        let (from_ms, until_ms) = match plan.window.as_ref().map(|window| next_occurrence(window, earliest_ms)) {
            None => (earliest_ms, None),
            Some(Some((from_ms, to_ms))) => (from_ms.max(earliest_ms), Some(to_ms)),
            Some(None) => (u64::MAX, None),
        };
        if from_ms > wall_ms { Self::Closed { until_ms: from_ms } } else { Self::Open { until_ms } }
    }

    /// Returns the time until which offers are held back.
    pub fn held_until_ms(self) -> Option<u64> {
        match self {
            Self::Open { .. } => None,
            Self::Closed { until_ms } => Some(until_ms),
        }
    }

    /// Returns the time at which the schedule next opens or closes.
    pub fn next_change_ms(self) -> Option<u64> {
        match self {
            Self::Open { until_ms } => until_ms,
            Self::Closed { until_ms } => Some(until_ms),
        }
    }
}

/// Returns whether this is the IANA name of a time zone.
pub fn is_time_zone(name: &str) -> bool {
    TimeZone::get(name).is_ok_and(|zone| !zone.is_unknown())
}

/// Returns the start and end of the window's current or next occurrence, that is, the first that ends after `wall_ms`.
fn next_occurrence(window: &ChangeWindow, wall_ms: u64) -> Option<(u64, u64)> {
    let zone = TimeZone::get(&window.time_zone).ok()?;
    let now = Timestamp::from_millisecond(wall_ms.try_into().ok()?).ok()?;
    let yesterday = zone.to_datetime(now).date().yesterday().ok()?;
    // A local time that daylight saving time skips is shifted forward. For a time that occurs twice, the first
    // occurrence is used.
    let wall_ms_at = |day: Date, minute: u16| {
        let local = day.at(0, 0, 0, 0).checked_add(i64::from(minute).minutes()).ok()?;
        u64::try_from(zone.to_timestamp(local).ok()?.as_millisecond()).ok()
    };
    yesterday.series(1.day()).take(SEARCHED_DAYS).find_map(|day| {
        let weekday = usize::try_from(day.weekday().to_monday_zero_offset()).ok()?;
        let end_day = if window.to_minute < window.from_minute { day.tomorrow().ok()? } else { day };
        let (from_ms, to_ms) = (wall_ms_at(day, window.from_minute)?, wall_ms_at(end_day, window.to_minute)?);
        (*window.days.get(weekday)? && to_ms > from_ms.max(wall_ms)).then_some((from_ms, to_ms))
    })
}

#[cfg(test)]
mod tests {
    use ampora_base::timestamp::{parse_rfc3339, rfc3339};

    use super::*;

    fn parse_ms(time: &str) -> u64 {
        parse_rfc3339(&format!("2027-{time}:00Z")).expect(time)
    }

    /// Returns a plan with a change window in Berlin time. Day 0 is Monday.
    fn berlin_plan(days: &[usize], from_hour: u16, to_hour: u16) -> StagedPlan {
        StagedPlan {
            window: Some(ChangeWindow {
                days: std::array::from_fn(|day| days.contains(&day)),
                from_minute: from_hour * 60,
                to_minute: to_hour * 60,
                time_zone: "Europe/Berlin".into(),
            }),
            ..StagedPlan::default()
        }
    }

    /// Returns the times, in UTC, at which a schedule opens and closes. It must be closed at `from`.
    fn transitions<const N: usize>(plan: &StagedPlan, from: &str) -> [String; N] {
        let mut now_ms = parse_ms(from);
        std::array::from_fn(|index| {
            let schedule = Schedule::of(plan, now_ms);
            assert_eq!(schedule.held_until_ms().is_some(), index % 2 == 0);
            now_ms = schedule.next_change_ms().unwrap();
            assert_eq!(Schedule::of(plan, now_ms - 1), schedule);
            rfc3339(now_ms)[5..16].to_owned()
        })
    }

    #[test]
    fn a_window_follows_local_time_through_the_weeks_in_which_the_clocks_change() {
        let monday_and_saturday = berlin_plan(&[0, 5], 22, 4);
        let spring = ["03-22T21:00", "03-23T03:00", "03-27T21:00", "03-28T02:00", "03-29T20:00", "03-30T02:00"];
        assert_eq!(transitions::<6>(&monday_and_saturday, "03-22T00:00"), spring);
        let autumn = ["10-25T20:00", "10-26T02:00", "10-30T20:00", "10-31T03:00", "11-01T21:00", "11-02T03:00"];
        assert_eq!(transitions::<6>(&monday_and_saturday, "10-25T00:00"), autumn);
    }

    #[test]
    fn a_window_in_the_skipped_hour_opens_a_week_later() {
        assert_eq!(transitions::<2>(&berlin_plan(&[6], 2, 3), "03-21T02:00"), ["04-04T00:00", "04-04T01:00"]);
    }

    #[test]
    fn a_rollout_starts_in_the_first_window_after_its_start_time() {
        let mut plan = berlin_plan(&[0], 0, 24);
        plan.start_ms = Some(parse_ms("01-11T12:00"));
        assert_eq!(transitions::<3>(&plan, "01-04T12:00"), ["01-11T12:00", "01-11T23:00", "01-17T23:00"]);
        plan.window = None;
        assert_eq!(transitions::<1>(&plan, "01-04T12:00"), ["01-11T12:00"]);
        assert_eq!(Schedule::of(&plan, parse_ms("01-11T12:00")), Schedule::Open { until_ms: None });
    }

    #[test]
    fn a_window_in_an_unknown_time_zone_stays_closed() {
        let mut plan = berlin_plan(&[0], 0, 24);
        plan.window.as_mut().unwrap().time_zone = "Mars/Olympus".into();
        assert_eq!(Schedule::of(&plan, parse_ms("01-04T12:00")).held_until_ms(), Some(u64::MAX));
    }
}

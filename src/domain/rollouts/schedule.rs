//! Decides when a rollout may offer configurations: after the start time of its plan, and only during the weekly hours
//! of its change window.
//!
//! The time zone database is compiled into the binary, so the result does not depend on the host.

use ampora_fleet::records::{ChangeWindow, StagedPlan};
use ampora_time::WallTime;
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
        until: Option<WallTime>,
    },
    /// Offers are held back until this time, which is [`WallTime::MAX`] if the window cannot be evaluated.
    Closed {
        /// The time at which the schedule opens.
        until: WallTime,
    },
}

impl Schedule {
    /// Evaluates a plan at a wall time.
    pub fn of(plan: &StagedPlan, wall_time: WallTime) -> Self {
        let earliest = wall_time.max(plan.start_at.unwrap_or_default());
        let Some(window) = &plan.window else {
            return if earliest > wall_time { Self::Closed { until: earliest } } else { Self::Open { until: None } };
        };
        let Some((from, to)) = next_occurrence(window, earliest) else {
            return Self::Closed { until: WallTime::MAX };
        };
        let opens_at = from.max(earliest);
        if opens_at > wall_time { Self::Closed { until: opens_at } } else { Self::Open { until: Some(to) } }
    }

    /// Returns the time until which offers are held back.
    pub fn held_until(self) -> Option<WallTime> {
        match self {
            Self::Open { .. } => None,
            Self::Closed { until } => Some(until),
        }
    }

    /// Returns the time at which the schedule next opens or closes.
    pub fn next_change(self) -> Option<WallTime> {
        match self {
            Self::Open { until } => until,
            Self::Closed { until } => Some(until),
        }
    }
}

/// Returns whether this is the IANA name of a time zone.
pub fn is_time_zone(name: &str) -> bool {
    TimeZone::get(name).is_ok_and(|zone| !zone.is_unknown())
}

/// Returns the start and end of the window's current or next occurrence: the first that ends after `wall_time`.
fn next_occurrence(window: &ChangeWindow, wall_time: WallTime) -> Option<(WallTime, WallTime)> {
    let zone = TimeZone::get(&window.time_zone).ok()?;
    let now = Timestamp::from_millisecond(wall_time.as_ms().try_into().ok()?).ok()?;
    let yesterday = zone.to_datetime(now).date().yesterday().ok()?;
    // A local time that daylight saving time skips is shifted forward. For a time that occurs twice, the first
    // occurrence is used.
    let wall_time_at = |day: Date, minute: u16| {
        let local = day.at(0, 0, 0, 0).checked_add(i64::from(minute).minutes()).ok()?;
        u64::try_from(zone.to_timestamp(local).ok()?.as_millisecond()).ok().map(WallTime::from_ms)
    };
    yesterday.series(1.day()).take(SEARCHED_DAYS).find_map(|day| {
        let weekday = usize::try_from(day.weekday().to_monday_zero_offset()).ok()?;
        let end_day = if window.to_minute < window.from_minute { day.tomorrow().ok()? } else { day };
        let from = wall_time_at(day, window.from_minute)?;
        let to = wall_time_at(end_day, window.to_minute)?;
        (*window.days.get(weekday)? && to > from.max(wall_time)).then_some((from, to))
    })
}

#[cfg(test)]
mod tests {
    use ampora_time::timestamp::{parse_rfc3339, rfc3339};

    use super::*;

    fn parse_time(time: &str) -> WallTime {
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
        let mut now = parse_time(from);
        std::array::from_fn(|index| {
            let schedule = Schedule::of(plan, now);
            assert_eq!(schedule.held_until().is_some(), index % 2 == 0);
            now = schedule.next_change().unwrap();
            assert_eq!(Schedule::of(plan, now - 1), schedule);
            rfc3339(now)[5..16].to_owned()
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
        plan.start_at = Some(parse_time("01-11T12:00"));
        assert_eq!(transitions::<3>(&plan, "01-04T12:00"), ["01-11T12:00", "01-11T23:00", "01-17T23:00"]);
        plan.window = None;
        assert_eq!(transitions::<1>(&plan, "01-04T12:00"), ["01-11T12:00"]);
        assert_eq!(Schedule::of(&plan, parse_time("01-11T12:00")), Schedule::Open { until: None });
    }

    #[test]
    fn a_window_in_an_unknown_time_zone_stays_closed() {
        let mut plan = berlin_plan(&[0], 0, 24);
        plan.window.as_mut().unwrap().time_zone = "Mars/Olympus".into();
        assert_eq!(Schedule::of(&plan, parse_time("01-04T12:00")).held_until(), Some(WallTime::MAX));
    }
}

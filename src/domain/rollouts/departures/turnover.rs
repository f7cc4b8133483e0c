//! Tells the usual ends of short-lived members from departures that a revision has caused.
//!
//! A group can mix permanent hosts with pods that end after a minute. A stage that happens to have the pods then has far
//! more departures than the control, whatever the revision does. So the *successors* are compared among themselves. These
//! are the members that arrived after another had left for good, which in such a group are the pods.

use ampora_comparison::{Answer, Rate, Sign, compare};
use ampora_time::FleetTime;

/// The fewest successors that must have ended on the old revision, so that no single agent excuses the others.
const ENDS_MIN: u32 = 2;

/// The recent arrivals and ends among the members of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct Turnover {
    first_end_at: Option<FleetTime>,
    recent_arrivals: Vec<Life>,
}

/// The life of one member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Life {
    pub(super) arrived_at: FleetTime,
    /// The time at which it was offered the new revision, if it was.
    pub(super) offered_at: Option<FleetTime>,
    /// The time at which it left, if it has not returned.
    pub(super) ended_at: Option<FleetTime>,
    pub(super) said_goodbye: bool,
}

impl Life {
    /// Returns the time of the offer, if that came before the end.
    fn got_revision_at(&self) -> Option<FleetTime> {
        self.offered_at.filter(|offered_at| self.ended_at.is_none_or(|ended_at| *offered_at <= ended_at))
    }

    fn age_ms(&self, now: FleetTime) -> u64 {
        self.ended_at.unwrap_or(now).ms_since(self.arrived_at)
    }
}

/// The rates at which some members have ended on each revision, for each millisecond that they ran it.
#[derive(Clone, Copy, Default)]
struct EndRates {
    new: Rate,
    old: Rate,
}

impl EndRates {
    /// Counts the ends of one manner, with or without a goodbye, from `since` until `now`.
    fn of<'a>(lives: impl Iterator<Item = &'a Life>, with_goodbye: bool, since: FleetTime, now: FleetTime) -> Self {
        let mut rates = Self::default();
        for life in lives {
            let began_at = life.arrived_at.max(since);
            let until = life.ended_at.unwrap_or(now);
            let switched_at = life.got_revision_at().unwrap_or(until).max(began_at);
            rates.old.exposure += switched_at.ms_since(began_at);
            rates.new.exposure += until.ms_since(switched_at);
            let side = if life.got_revision_at().is_some() { &mut rates.new } else { &mut rates.old };
            side.signs += u32::from(life.ended_at >= Some(since) && life.said_goodbye == with_goodbye);
        }
        rates
    }

    fn answer(self) -> Answer {
        compare(Sign::Ordinary, self.new, self.old)
    }
}

impl Turnover {
    /// Adds a member. Arrivals and ends before `past_began_at` are left out.
    pub(super) fn add(&mut self, life: Life, past_began_at: FleetTime) {
        if let Some(at) = life.ended_at.filter(|at| *at >= past_began_at) {
            self.first_end_at = Some(self.first_end_at.map_or(at, |first| first.min(at)));
        }
        if life.arrived_at >= past_began_at {
            self.recent_arrivals.push(life);
        }
    }

    /// Returns the number of successors that have ended on the new revision at `since` or later, as far as successors end
    /// as often on the old revision. Those that say goodbye do not explain those that vanish.
    pub(super) fn usual_ends_on_new_revision(&self, since: FleetTime, now: FleetTime) -> u32 {
        self.usual_ends(true, since, now) + self.usual_ends(false, since, now)
    }

    fn usual_ends(&self, with_goodbye: bool, since: FleetTime, now: FleetTime) -> u32 {
        let overall = EndRates::of(self.successors(), with_goodbye, FleetTime::ZERO, now);
        if overall.old.signs < ENDS_MIN || overall.answer() != Answer::Same {
            return 0;
        }
        // Pods may end in waves, so the past excuses nothing if those in the control now prove a difference. A successor
        // that has outlived all ended ones twice over is probably a host, and proves nothing about pods.
        let ended_on_old = self.successors().filter(|life| life.ended_at.is_some() && life.got_revision_at().is_none());
        let longest_ms = ended_on_old.map(|life| life.age_ms(now)).max().unwrap_or(0);
        let short_lived = self.successors().filter(|life| life.age_ms(now) <= 2 * longest_ms);
        let recent = EndRates::of(short_lived, with_goodbye, since, now);
        if recent.answer() == Answer::Worse { 0 } else { recent.new.signs }
    }

    fn successors(&self) -> impl Iterator<Item = &Life> {
        self.recent_arrivals.iter().filter(|life| self.first_end_at.is_some_and(|at| life.arrived_at >= at))
    }
}

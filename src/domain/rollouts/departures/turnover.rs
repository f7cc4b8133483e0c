//! Tells the usual ends of short-lived members from departures that a revision has caused.
//!
//! A group can mix permanent hosts with pods that end after a minute. A stage that happens to have the pods then has far
//! more departures than the control, whatever the revision does. So the *successors* are compared among themselves. These
//! are the members that arrived after another had left for good, which in such a group are the pods.

use ampora_comparison::{Answer, Rate, Sign, compare};
use ampora_time::FleetTime;

/// Successors are short-lived if they end at least once in this time on average. Only this part of each life is compared.
const SHORT_LIFE_MS: u64 = 300_000;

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
    /// The time at which it left, if it has not returned.
    pub(super) ended_at: Option<FleetTime>,
    pub(super) said_goodbye: bool,
    pub(super) has_new_revision: bool,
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

    /// Returns the number of short-lived successors that have ended on the new revision at `since` or later, as far as they
    /// end as often on the old revision. Those that say goodbye do not explain those that vanish.
    pub(super) fn usual_ends_on_new_revision(&self, since: FleetTime, now: FleetTime) -> u32 {
        self.usual_ends(true, since, now) + self.usual_ends(false, since, now)
    }

    fn usual_ends(&self, with_goodbye: bool, since: FleetTime, now: FleetTime) -> u32 {
        let mut new = Rate::default();
        let mut old = Rate::default();
        let mut ends = 0;
        // The time before the offer counts too. A pod that gets the revision late in its life is about to end in any case.
        for life in self.successors() {
            let age_ms = life.ended_at.unwrap_or(now).ms_since(life.arrived_at);
            let has_ended = life.ended_at.is_some() && life.said_goodbye == with_goodbye && age_ms <= SHORT_LIFE_MS;
            let side = if life.has_new_revision { &mut new } else { &mut old };
            side.exposure += age_ms.min(SHORT_LIFE_MS);
            side.signs += u32::from(has_ended);
            ends += u32::from(has_ended && life.has_new_revision && life.ended_at >= Some(since));
        }
        let are_short_lived = old.signs >= ENDS_MIN && old.exposure <= u64::from(old.signs) * SHORT_LIFE_MS;
        if are_short_lived && compare(Sign::Ordinary, new, old) == Answer::Same { ends } else { 0 }
    }

    fn successors(&self) -> impl Iterator<Item = &Life> {
        self.recent_arrivals.iter().filter(|life| self.first_end_at.is_some_and(|at| life.arrived_at >= at))
    }
}

//! Compares the departures of agents on the new revision with those of the control.
//!
//! A goodbye counts like a lost connection, because an evicted pod says goodbye. Two comparisons can explain departures:
//! with the members on the old revision at the same time (the control), and with all members in the hour before (the
//! *past*). Only the comparison with the control can blame a revision. Before either, `turnover` takes out the usual ends of
//! short-lived members.

mod turnover;

use ampora_comparison::{Answer, OUTVOTING_AGENTS, Rate, Sign, compare};
use ampora_fleet::records::{AgentRecord, Attempt, ReleaseReason, Rollout};
use ampora_fleet::state::Fleet;
use ampora_time::FleetTime;

use self::turnover::{Life, Turnover};

/// The length of the past, unless a token or rule forgets its agents sooner.
const PAST_MS: u64 = 3_600_000;

/// The shortest past with which the first revision of a group is compared.
const PAST_MIN_MS: u64 = 300_000;

/// Once this many other members have left the new revision, the ends of short-lived members count too.
const OTHER_DEPARTURES_MIN: u32 = 2;

/// The fewest offers after which a stage stops replacing agents that keep leaving.
const OFFERS_MIN: u32 = 5;

/// The fewest members that must have ended without confirming, before the group is known to confirm nothing.
const UNCONFIRMED_MIN: u32 = 5;

/// The departures of the members of one rollout.
#[derive(Clone, Debug, Default)]
pub(crate) struct Departures {
    new: Side,
    control: Side,
    past: DepartureCount,
    turnover: Turnover,
    /// The departures of the past that were from the new revision, in an earlier stage.
    past_on_new_revision: u32,
    /// The members that vanished without a goodbye in the past, and never returned.
    lost_in_past: u32,
    /// The length of the past for which records exist. It is limited by the age of the oldest member.
    past_ms: u64,
    /// The agents that were offered the revision since the counting began.
    offers: u32,
    /// The agents that were offered the revision, and were known before the rollout.
    offered_old_members: u32,
    /// The members that were there at the start of the rollout.
    initial_members: u32,
    /// The agents on the new revision that vanished without a goodbye, and are still away.
    pub(crate) lost: u32,
    /// The fleet time of the latest departure from the new revision.
    pub(crate) last_at: FleetTime,
    /// Whether an agent that was offered the revision has lived long enough to confirm it, or an earlier one.
    has_long_lived_agent: bool,
    /// The members of the control that have confirmed a revision.
    confirmed: u32,
    /// The members of the control that ended without answering their offer.
    unconfirmed: u32,
}

/// The agents on the new revision, or those of the control.
#[derive(Clone, Copy, Debug, Default)]
struct Side {
    connected: u32,
    /// The agents that seem to be gone, but may yet return.
    leaving: u32,
    departures: DepartureCount,
}

/// A sum of departures, which can discount a single agent that keeps reconnecting.
#[derive(Clone, Copy, Debug, Default)]
struct DepartureCount {
    total: u32,
    /// The highest number of departures of a single agent.
    highest: u32,
    second_highest: u32,
}

impl DepartureCount {
    /// Adds the departures of one agent.
    fn add(&mut self, departures: u32) {
        self.total += departures;
        self.second_highest = self.second_highest.max(self.highest.min(departures));
        self.highest = self.highest.max(departures);
    }

    /// Returns the sum. If there are at least `min_agents`, the agent with the most departures counts at most one more
    /// than the next.
    fn discounted(self, agents: u32, min_agents: u32) -> u32 {
        let excess = if agents >= min_agents { self.highest.saturating_sub(self.second_highest + 1) } else { 0 };
        self.total - excess
    }
}

/// The result of the comparison.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DepartureVerdict {
    /// The number of departures from the new revision, apart from the usual ends of short-lived members.
    pub(crate) from_new: u32,
    /// The number of departures from the old revision at the same time.
    pub(crate) from_control: u32,
    /// The answer for the departures that are certain.
    pub(crate) answer: Answer,
    /// Whether the control or the past explains the departures, including those that are not certain yet.
    pub(crate) are_ordinary: bool,
    /// Whether there are three or more departures, while the past and a control of at least the same size have none.
    pub(crate) are_unprecedented: bool,
    /// Whether so many canaries have been replaced that the revision must not spread further.
    pub(crate) are_replacements_exhausted: bool,
    /// Whether so many agents have left that the stage should wait to see if more follow.
    pub(crate) are_suspicious: bool,
}

impl Departures {
    /// Counts a member. `attempt` is its attempt if the rollout made it.
    pub(crate) fn add(
        &mut self,
        fleet: &Fleet,
        rollout: &Rollout,
        agent: &AgentRecord,
        attempt: Option<&Attempt>,
        now: FleetTime,
    ) {
        if agent.released().is_some() && fleet.is_locked_out(agent.uid) {
            return;
        }
        let departed_at = fleet.departed_at(agent, now);
        self.add_departures(fleet, rollout, agent, attempt, departed_at);
        self.add_presence(fleet, rollout, agent, attempt, departed_at);
        let life = Life {
            arrived_at: agent.arrived_at(),
            ended_at: departed_at,
            said_goodbye: agent.has_left(),
            has_new_revision: attempt.is_some(),
        };
        self.turnover.add(life, rollout.counted_since - PAST_MS);
        // The first revision of a group has no other control than its own agents.
        if attempt.is_none() || rollout.from.is_none() {
            self.add_confirmation(fleet, rollout, agent);
        }
    }

    /// Assigns each departure of an agent to the past, the new revision or the control. `departed_at` is the time of its
    /// latest departure, if it is still away.
    fn add_departures(
        &mut self,
        fleet: &Fleet,
        rollout: &Rollout,
        agent: &AgentRecord,
        attempt: Option<&Attempt>,
        departed_at: Option<FleetTime>,
    ) {
        let since = departures_counted_since(rollout);
        let was_lost = agent.released().is_some_and(|end| end.reason == ReleaseReason::Lost);
        let earlier_stages_ms = since.ms_since(rollout.counted_since);
        let recorded_ms = fleet.own_retention_ms(agent).map_or(PAST_MS, |ms| PAST_MS.min(ms + earlier_stages_ms));
        let mut in_past = 0;
        let mut from_new = 0;
        let mut from_control = 0;
        for at in agent.rollout_history.departures.iter().copied().chain(departed_at) {
            let had_new_revision = attempt.is_some_and(|attempt| attempt.offered_at <= at);
            if at >= since && had_new_revision {
                from_new += 1;
                self.last_at = self.last_at.max(at);
            } else if at >= since {
                from_control += 1;
            } else if at + recorded_ms >= since {
                in_past += 1;
                self.past_on_new_revision += u32::from(had_new_revision);
                self.lost_in_past += u32::from(was_lost && Some(at) == departed_at);
            }
        }
        self.past.add(in_past);
        self.new.departures.add(from_new);
        self.control.departures.add(from_control);
        let age_ms = rollout.started_at_fleet.ms_since(agent.arrived_at()) + earlier_stages_ms;
        self.past_ms = self.past_ms.max(age_ms.min(recorded_ms));
    }

    /// Counts an agent by whether it is connected, is leaving or has been lost.
    fn add_presence(
        &mut self,
        fleet: &Fleet,
        rollout: &Rollout,
        agent: &AgentRecord,
        attempt: Option<&Attempt>,
        departed_at: Option<FleetTime>,
    ) {
        let since = departures_counted_since(rollout);
        let is_old_member = !rollout.predates(agent);
        let had_left = agent.released().is_some_and(|end| end.at < rollout.counted_since);
        self.initial_members += u32::from(is_old_member && !had_left);

        let is_lost = agent.released().is_some_and(|end| end.reason == ReleaseReason::Lost && end.at >= since);
        let is_stale = fleet.silence(agent).is_some();
        let side = if attempt.is_some() { &mut self.new } else { &mut self.control };
        side.connected += u32::from(fleet.session_valid(agent) && !is_stale);
        side.leaving += u32::from(is_stale || is_lost && departed_at.is_none());
        if let Some(attempt) = attempt {
            self.lost += u32::from(is_lost && departed_at.is_some());
            self.has_long_lived_agent |= attempt.confirmed_at.is_some() || attempt.rollback_target.is_some();
            self.offers += u32::from(attempt.offered_at >= since);
            self.offered_old_members += u32::from(is_old_member);
        }
    }

    /// Counts whether a member of the control has confirmed any revision, or has ended before it could.
    fn add_confirmation(&mut self, fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord) {
        let session_end = agent.released();
        if session_end.is_some_and(|end| end.at + PAST_MS < departures_counted_since(rollout)) {
            return;
        }
        let has_confirmed =
            agent.running_hash().is_some() || agent.attempt().is_some_and(|attempt| attempt.confirmed_at.is_some());
        let owes_answer = !has_confirmed && agent.config.sent_hash.is_some() && agent.config.failed_hash.is_none();
        let has_ended = session_end.is_some() || fleet.silence(agent).is_some();
        self.confirmed += u32::from(has_confirmed);
        self.unconfirmed += u32::from(owes_answer && has_ended);
    }

    /// Returns the number of connected members that are still on the old revision.
    pub(crate) fn control_agents(&self) -> u32 {
        self.control.connected
    }

    /// Returns `true` if nine of ten members end before they confirm any revision, as short jobs do, and no agent that
    /// was offered this revision has lived longer.
    pub(crate) fn confirms_nothing(&self) -> bool {
        !self.has_long_lived_agent && self.unconfirmed >= UNCONFIRMED_MIN.max(self.confirmed.saturating_mul(9))
    }

    /// Compares the departures from the new revision with the control and with the past.
    pub(crate) fn judge(&self, rollout: &Rollout, now: FleetTime) -> DepartureVerdict {
        let comparison = DepartureComparison::new(self, rollout, now);
        let DepartureComparison { places, from_new, from_control, control, past, .. } = comparison;
        let offers_max = OFFERS_MIN.max(places.saturating_mul(2));
        DepartureVerdict {
            from_new,
            from_control,
            answer: comparison.answer(0),
            are_ordinary: comparison.answer(self.new.leaving) == Answer::Same,
            are_unprecedented: from_control + past.signs == 0
                && from_new >= OUTVOTING_AGENTS
                && control.exposure >= u64::from(places),
            are_replacements_exhausted: from_new > offers_max - places
                || from_new >= places && self.offers >= offers_max,
            are_suspicious: from_new >= 2 && from_new.saturating_mul(2) >= places,
        }
    }
}

/// The rates of departures that are compared.
#[derive(Clone, Copy)]
struct DepartureComparison {
    /// The number of agents that are meant to run the new revision. An agent that has left keeps its place, so that the
    /// rate of a stage does not rise as the stage empties.
    places: u32,
    /// The time since the counting began.
    elapsed_ms: u64,
    from_new: u32,
    /// The agents on the new revision that vanished without a goodbye, and are still away.
    lost: u32,
    from_control: u32,
    /// The departures from the control, for each of its agents.
    control: Rate,
    /// The departures in the past, for each member and millisecond.
    past: Rate,
    /// The same for the members that vanished without a goodbye, and never returned.
    lost_in_past: Rate,
    /// Whether no number of departures counts against the revision in this group.
    is_exempt: bool,
}

impl DepartureComparison {
    fn new(departures: &Departures, rollout: &Rollout, now: FleetTime) -> Self {
        let min_agents = rollout.gates().min_agents;
        let planned_places = if rollout.stages.is_empty() {
            departures.offered_old_members
        } else {
            rollout.stages.iter().map(|stage| stage.size).fold(0, u32::saturating_add)
        };
        let places = departures.new.connected.max(planned_places);

        let control_agents = departures.control.connected;
        let from_control =
            departures.control.departures.discounted(control_agents, min_agents) + departures.control.leaving;
        // The members that have replaced canaries belonged to the control for a part of the time.
        let former_control_agents = if from_control > 0 {
            departures.offered_old_members.saturating_sub(places).max(u32::from(control_agents == 0))
        } else {
            0
        };
        let control = if rollout.settled_at.is_none() {
            Rate::among(from_control, control_agents + former_control_agents)
        } else {
            Rate::default()
        };

        let members = (departures.new.connected + control_agents).max(departures.initial_members).max(1);
        // Departures in the earlier stages of the revision explain nothing, if the group had no others.
        let had_other_departures = departures.past.total > departures.past_on_new_revision;
        let rate_in_past = |signs: u32| Rate {
            signs: if had_other_departures { signs } else { 0 },
            exposure: u64::from(members) * departures.past_ms,
        };
        // Nothing is known about how long the members of a new group usually live, and a pause would leave the next
        // ones without any revision.
        let is_new_group = rollout.from.is_none() && control.exposure == 0 && departures.past_ms < PAST_MIN_MS;
        let since = departures_counted_since(rollout);
        let all_from_new = departures.new.departures.discounted(places, min_agents);
        let others = all_from_new.saturating_sub(departures.turnover.usual_ends_on_new_revision(since, now));
        Self {
            places,
            elapsed_ms: now.ms_since(since),
            // If permanent members leave too, their replacements may be among the short-lived ones.
            from_new: if others < OTHER_DEPARTURES_MIN { others } else { all_from_new },
            lost: departures.lost,
            from_control,
            control,
            past: rate_in_past(departures.past.discounted(members, min_agents)),
            lost_in_past: rate_in_past(departures.lost_in_past),
            is_exempt: is_new_group || departures.confirms_nothing(),
        }
    }

    /// Judges the new revision, assuming that `leaving` further agents will not return.
    fn answer(self, leaving: u32) -> Answer {
        let departures = self.from_new + leaving;
        if departures == 0 || self.is_exempt {
            return Answer::Same;
        }
        let rate = Rate::among(departures, self.places);
        let against_control = compare(Sign::Ordinary, rate, self.control);
        let against_past = self.compare_with_past(departures, self.past);

        // Restarts in the past do not explain agents that never return.
        let lost = self.lost + leaving;
        let are_lost_as_usual = lost < 2 || self.compare_with_past(lost, self.lost_in_past) == Answer::Same;
        let is_open = matches!(against_control, Answer::Unproven | Answer::NoControl);
        if is_open && against_past == Answer::Same && are_lost_as_usual {
            return Answer::Same;
        }

        if against_control == Answer::Worse && are_lost_as_usual && self.has_stage_taken_usual_departures(departures) {
            return Answer::Unproven;
        }

        // A few departures from the control cannot explain far more than the group has ever had.
        let is_above_control = compare(Sign::Fault, rate, self.control) != Answer::Same;
        if against_control == Answer::Same && against_past == Answer::Worse && is_above_control {
            return Answer::Unproven;
        }
        against_control
    }

    /// Returns `true` if the group has at most one and a half times its usual departures, while the control has less
    /// than a third of its usual ones. A stage may have the pods that an autoscaler removes first.
    fn has_stage_taken_usual_departures(self, departures: u32) -> bool {
        let usual_per_agent = f64::from(self.past.signs) * self.elapsed_ms as f64 / self.past.exposure.max(1) as f64;
        let usual_in_control = usual_per_agent * self.control.exposure as f64;
        let usual_in_group = usual_in_control + usual_per_agent * f64::from(self.places);
        f64::from(self.from_control) * 3.0 < usual_in_control
            && f64::from(departures + self.from_control) <= usual_in_group * 1.5
    }

    fn compare_with_past(self, signs: u32, past: Rate) -> Answer {
        compare(Sign::Ordinary, Rate { signs, exposure: u64::from(self.places) * self.elapsed_ms }, past)
    }
}

/// Returns the fleet time from which departures count. In an operator's plan, each stage counts its own. Slow start
/// counts those of all its stages together.
fn departures_counted_since(rollout: &Rollout) -> FleetTime {
    if rollout.staged_plan().is_some() {
        rollout.offering_since.max(rollout.counted_since)
    } else {
        rollout.counted_since
    }
}

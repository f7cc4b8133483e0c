//! Compares the departures of agents on the new release with those of the control.
//!
//! A goodbye counts like a lost connection, because an eviction is a goodbye. Two controls can explain departures: the
//! members on the old release at the same time, and all members in the hour before. Only the first can blame a release.

use ampora_comparison::{Answer, OUTVOTING_AGENTS, Rate, Sign, compare};
use ampora_fleet::records::{AgentRecord, Attempt, ReleaseReason, Rollout};
use ampora_fleet::state::Fleet;
use ampora_time::FleetTime;

/// The length of the past, unless a token or rule forgets its agents sooner.
const PAST_MS: u64 = 3_600_000;

/// The shortest past with which a first release is compared.
const PAST_MIN_MS: u64 = 300_000;

/// The fewest offers after which a stage stops replacing agents that keep leaving.
const OFFERS_MIN: u32 = 5;

/// The fewest members that must have ended without confirming, before the control is known to confirm nothing.
const UNCONFIRMED_MIN: u32 = 5;

/// Returns the fleet time from which departures count: the start of the stage, or of all batches of slow start.
fn counted_since(rollout: &Rollout) -> FleetTime {
    if rollout.staged_plan().is_some() {
        rollout.offering_since.max(rollout.counted_since)
    } else {
        rollout.counted_since
    }
}

/// The departures of the members of one rollout.
#[derive(Clone, Debug, Default)]
pub(crate) struct Departures {
    new: Side,
    control: Side,
    past: Side,
    /// The departures among those of the past that were from the new release.
    own_past: u32,
    /// The members that vanished without a goodbye in the past, and never returned.
    lost_before: u32,
    /// The age of the oldest member when the count began, which limits the past.
    past_ms: u64,
    /// The agents that were offered the release in the counted time.
    offers: u32,
    /// The agents that were offered the release, and were known before the rollout.
    old_members: u32,
    /// The members that were there at the start of the rollout.
    initial_members: u32,
    /// Agents on the new release that vanished without a goodbye, and are still away.
    pub(crate) lost: u32,
    /// The fleet time of the latest departure from the new release.
    pub(crate) last_at: FleetTime,
    /// Whether an agent that was offered the release has confirmed it, or has stayed since an earlier one.
    has_stayers: bool,
    /// The members of the control that have confirmed a release, and those that ended without answering their offer.
    confirmed: u32,
    unconfirmed: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct Side {
    /// The agents that are connected.
    agents: u32,
    departures: u32,
    /// The highest and the second highest number of departures of a single agent.
    highest: [u32; 2],
    /// The agents that seem to be gone, but may yet return.
    leaving: u32,
}

impl Side {
    fn add(&mut self, departures: u32) {
        let [first, second] = self.highest;
        self.departures += departures;
        self.highest = [first.max(departures), second.max(first.min(departures))];
    }

    /// Returns the departures. Among `min_agents` agents, no single one can add more than one to those of the next.
    fn count(self, agents: u32, min_agents: u32) -> u32 {
        let [first, second] = self.highest;
        self.departures - if agents >= min_agents { first.saturating_sub(second + 1) } else { 0 }
    }
}

/// The result of the comparison.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verdict {
    /// The number of departures from the new release, and from the old one at the same time.
    pub(crate) counts: [u32; 2],
    pub(crate) answer: Answer,
    /// Whether the control explains the departures, including those that are not certain yet.
    pub(crate) are_ordinary: bool,
    /// Whether three or more departures are a fault, because a control of at least the same size has had none at all.
    pub(crate) is_unprecedented: bool,
    /// Whether so many agents have been replaced that the release must not spread further.
    pub(crate) is_worn_out: bool,
    /// Whether enough agents have left to wait for more.
    pub(crate) is_suspicious: bool,
}

impl Departures {
    /// Counts a member. `attempt` is its attempt if the rollout made it.
    pub(crate) fn add(
        &mut self,
        fleet: &Fleet,
        rollout: &Rollout,
        (agent, attempt): (&AgentRecord, Option<&Attempt>),
        now: FleetTime,
    ) {
        let (since, released) = (counted_since(rollout), agent.released());
        if released.is_some() && fleet.is_locked_out(agent.uid) {
            return;
        }
        let departed_at = fleet.departed_at(agent, now);
        let was_lost = released.is_some_and(|it| it.reason == ReleaseReason::Lost);
        let running_ms = since.ms_since(rollout.counted_since);
        let kept_ms = fleet.own_retention_ms(agent).map_or(PAST_MS, |ms| PAST_MS.min(ms + running_ms));
        let (mut past, mut control, mut new) = (0, 0, 0);
        for at in agent.rollout_history.departures.iter().copied().chain(departed_at) {
            let is_own = attempt.is_some_and(|attempt| attempt.offered_at <= at);
            if at < since {
                let is_recent = at + kept_ms >= since;
                past += u32::from(is_recent);
                self.own_past += u32::from(is_recent && is_own);
                self.lost_before += u32::from(is_recent && was_lost && Some(at) == departed_at);
            } else if is_own {
                (new, self.last_at) = (new + 1, self.last_at.max(at));
            } else {
                control += 1;
            }
        }
        self.past.add(past);
        self.control.add(control);
        self.new.add(new);
        let age_ms = rollout.started_at.ms_since(agent.first_seen) + running_ms;
        self.past_ms = self.past_ms.max(age_ms.min(kept_ms));

        let had_left = released.is_some_and(|it| it.at < rollout.counted_since);
        self.initial_members += u32::from(agent.first_seen <= rollout.started_at && !had_left);

        let is_lost = was_lost && released.is_some_and(|it| it.at >= since);
        let (is_connected, is_stale) = (fleet.session_valid(agent), fleet.silence(agent).is_some());
        let side = if attempt.is_some() { &mut self.new } else { &mut self.control };
        side.agents += u32::from(is_connected && !is_stale);
        side.leaving += u32::from(is_stale || is_lost && departed_at.is_none());
        if let Some(attempt) = attempt {
            self.lost += u32::from(is_lost && departed_at.is_some());
            self.has_stayers |= attempt.confirmed_at.is_some() || attempt.rollback_target.is_some();
            self.offers += u32::from(attempt.offered_at >= since);
            self.old_members += u32::from(agent.first_seen <= rollout.started_at);
        }
        // A first release has no other control than its own agents.
        if (attempt.is_none() || rollout.from.is_none()) && released.is_none_or(|it| it.at + PAST_MS >= since) {
            let has_confirmed =
                agent.running_hash().is_some() || agent.attempt().is_some_and(|it| it.confirmed_at.is_some());
            self.confirmed += u32::from(has_confirmed);
            let owes_answer = !has_confirmed && agent.config.sent_hash.is_some() && agent.config.failed_hash.is_none();
            self.unconfirmed += u32::from(owes_answer && (is_stale || released.is_some()));
        }
    }

    /// Returns the number of connected members that are still on the old release.
    pub(crate) fn control_agents(&self) -> u32 {
        self.control.agents
    }

    /// Returns `true` if nine of ten members end before they confirm any release, as short jobs do, and so have all
    /// that were offered this one.
    pub(crate) fn confirms_nothing(&self) -> bool {
        !self.has_stayers && self.unconfirmed >= UNCONFIRMED_MIN.max(self.confirmed.saturating_mul(9))
    }

    /// Compares the departures of the new release with both controls.
    pub(crate) fn judge(&self, rollout: &Rollout, now: FleetTime) -> Verdict {
        // An agent that has left keeps its place, so that the rate of a stage does not rise as the stage empties.
        let sizes = rollout.stages.iter().fold(0, |sum: u32, stage| sum.saturating_add(stage.size));
        let places = self.new.agents.max(if rollout.stages.is_empty() { self.old_members } else { sizes });
        let min_agents = rollout.gates().min_agents;
        let count = self.new.count(places, min_agents);
        let others = self.control.count(self.control.agents, min_agents) + self.control.leaving;
        let span_ms = now.ms_since(counted_since(rollout));
        // The members that have replaced others belonged to the control for a part of the time.
        let former = if others > 0 {
            self.old_members.saturating_sub(places).max(u32::from(self.control.agents == 0))
        } else {
            0
        };
        let control = match rollout.settled_at {
            None => Rate::among(others, self.control.agents + former),
            Some(_) => Rate::default(),
        };
        let members = (self.new.agents + self.control.agents).max(self.initial_members).max(1);
        // The earlier stages of a release explain nothing in a group that had no departures before it.
        let has_usual_past = self.past.departures > self.own_past;
        let past =
            |signs| Rate { signs: if has_usual_past { signs } else { 0 }, exposure: u64::from(members) * self.past_ms };
        let to_past = |signs, before| {
            compare(Sign::Ordinary, Rate { signs, exposure: u64::from(places) * span_ms }, past(before))
        };
        let usual = self.past.count(members, min_agents);
        // Nothing is known about the usual life of its members, and a pause would leave the next ones without any release.
        let is_new_group = rollout.from.is_none() && control.exposure == 0 && self.past_ms < PAST_MIN_MS;
        let answer_for = |leaving: u32| {
            let (signs, lost) = (count + leaving, self.lost + leaving);
            // Restarts in the past do not explain agents that never return.
            let are_lost_as_usual = lost < 2 || to_past(lost, self.lost_before) == Answer::Same;
            let to_past = to_past(signs, usual);
            let [by_rate, by_chance] =
                [Sign::Fault, Sign::Ordinary].map(|sign| compare(sign, Rate::among(signs, places), control));
            match by_chance {
                _ if signs == 0 || self.confirms_nothing() || is_new_group => Answer::Same,
                Answer::Unproven | Answer::NoControl if to_past == Answer::Same && are_lost_as_usual => Answer::Same,
                // Few departures from the control cannot explain far more than the group has ever had.
                Answer::Same if to_past == Answer::Worse && by_rate != Answer::Same => Answer::Unproven,
                Answer::Same | Answer::Worse | Answer::Unproven | Answer::NoControl => by_chance,
            }
        };
        let offers_max = OFFERS_MIN.max(places.saturating_mul(2));
        Verdict {
            counts: [count, others],
            answer: answer_for(0),
            are_ordinary: answer_for(self.new.leaving) == Answer::Same,
            is_unprecedented: others + past(usual).signs == 0
                && count >= OUTVOTING_AGENTS
                && control.exposure >= places.into(),
            is_worn_out: count > offers_max - places || count >= places && self.offers >= offers_max,
            is_suspicious: count >= 2 && count.saturating_mul(2) >= places,
        }
    }
}

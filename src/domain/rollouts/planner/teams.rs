//! Plans a rollout in a group of several teams.
//!
//! Each team is planned by itself, with its own agents as the control, so no team can alter the evidence of another. A
//! step that would stop or pause the rollout only stops the team, until several teams agree. A step forward needs all
//! teams that have agents in the stage, and a team that keeps the others waiting is stopped.

use std::sync::Arc;

use ampora_fleet::proposal::Step;
use ampora_fleet::records::{
    BlockedRevision, Gate, GateAction, NO_REASON, Obstacle, PauseCause, RolloutState, StageState, StoppedTeam,
};
use ampora_fleet::state::limits::{FAILED_STEP, STOPPED_TEAMS_MAX};
use ampora_flow::Verdict;
use ampora_time::{FleetTime, WallTime};

use super::{Next, Now, Planner};
use crate::data_gate::PATIENCE_MS;
use crate::phase::{soaks_until, watched_until};
use crate::standing::Standing::*;

/// The time after the end of a soak or of the watch at which a team that still holds the others back is stopped. It
/// exceeds the patience of the gates, which give a better reason.
const WAIT_MS: u64 = 2 * PATIENCE_MS;

/// After the end of a soak, canaries are replaced only in the first part of each period. Every step voids the readings
/// of the data gate, so a team could otherwise keep the others from getting a verdict.
const REPLACING_MS: (u64, u64) = (10_000, 60_000);

/// The planners of the teams of one rollout.
pub(super) struct Teams<'a> {
    whole: &'a Planner<'a>,
    /// The teams that were not returned.
    teams: Vec<Team<'a>>,
    /// The fleet time from which the teams have had their turn.
    since: FleetTime,
}

struct Team<'a> {
    planner: Planner<'a>,
    /// The next step of the team by itself. It is idle once its offers have ended.
    next: Next,
    /// The step that would stop or pause the rollout, unless the team has been stopped in that way.
    objection: Option<Step>,
}

impl<'a> Team<'a> {
    fn new(planner: Planner<'a>) -> Self {
        let is_stopped = planner.census.stop().is_some();
        let next = if is_stopped { Next::Idle } else { planner.next() };
        // The others may keep the soak time running, and an outage of this team must be named all the same.
        let is_suspended = matches!(next, Next::Take(Step::Suspend));
        let asked =
            if is_suspended { planner.ask_operator(Next::Blocked(Obstacle::NoWorkingAgent)) } else { next.clone() };
        let pause =
            if let Next::Take(it @ (Step::Halt { .. } | Step::AskToRestart(_))) = asked { Some(it) } else { None };
        let objection = planner.stops().chain(pause).find(|step| !is_stopped || planner.rolls_back(step));
        Self { planner, next, objection }
    }

    /// Returns `true` if the team gets offers, and has members that did not run the release before.
    fn has_work(&self) -> bool {
        let census = self.planner.census;
        census.stop().is_none() && census.reached().members() + census.waiting.members() > 0
    }

    fn is_ready(&self) -> bool {
        matches!(self.next, Next::Take(Step::Soak | Step::Pass | Step::End) | Next::Until(_))
    }

    /// Returns `true` if the team lacks nothing but agents in the stage, and cannot get any.
    fn abstains(&self) -> bool {
        let census = self.planner.census;
        let stage = census.stages.last().filter(|_| census.rollout.settled_at.is_none());
        let stage = stage.copied().unwrap_or_else(|| census.reached());
        let lacks_agents = matches!(
            self.next,
            Next::Idle | Next::Take(Step::Suspend) | Next::Blocked(Obstacle::NoAgent | Obstacle::NoWorkingAgent)
        );
        let has_lost_them = stage.members() > stage[Absent] && census.coverage.connected() > 0;
        census.stop().is_some() || lacks_agents && stage.present() == 0 && !has_lost_them
    }

    fn stop(&self, gate: Option<Gate>, reason: &str, is_returned: bool) -> Step {
        let Planner { census, rollout, now: at, .. } = self.planner;
        let (team, release) = (census.team.clone(), rollout.to.id);
        Step::StopTeam(StoppedTeam { team, spec: release, gate, reason: reason.into(), is_returned, at, kept: None })
    }
}

impl Planner<'_> {
    /// Returns `true` if a step would roll the rollout back.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other step rolls back")]
    fn rolls_back(&self, step: &Step) -> bool {
        let is_proven = match step {
            Step::Stop { .. } => true,
            Step::Halt { may_roll_back, .. } => *may_roll_back,
            _ => false,
        };
        is_proven && self.rollout.on_gate() == GateAction::RollBack
    }

    /// Returns the gate and the reason of a step that would stop or pause the rollout.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the only other objection is to restarts")]
    fn explain(&self, step: &Step) -> (Option<Gate>, String) {
        match *step {
            Step::Stop { gate, agents: failures } => {
                let message = self.census.failures.first().map_or(NO_REASON, |failure| &failure.message);
                let (release, message) = (self.rollout.to.clone(), message.into());
                let error_class = self.census.failures.first().map(|failure| failure.error_class).unwrap_or_default();
                (
                    Some(gate),
                    BlockedRevision {
                        spec: release,
                        twin: None,
                        gate,
                        message,
                        failures,
                        since: WallTime::ZERO,
                        error_class,
                    }
                    .reason(),
                )
            }
            Step::Halt { gate, ref reason, .. } => (Some(gate), reason.to_string()),
            _ => (None, "a restart would discard a stuck queue on each agent that remains".to_owned()),
        }
    }
}

impl<'a> Teams<'a> {
    /// Returns `None` unless the teams of the rollout are judged apart.
    pub(super) fn of(whole: &'a Planner<'a>, now: Now) -> Option<Self> {
        let teams = whole.census.teams.iter().filter(|team| team.stop().is_none_or(|stop| !stop.is_returned));
        let teams = teams.map(|census| Team::new(Planner::new(census, whole.rules, now))).collect();
        let since = whole.rollout.offering_since.max(now.planning_since);
        (!whole.census.teams.is_empty()).then_some(Self { whole, teams, since })
    }

    /// Returns the fleet times at which a step may become due.
    pub(super) fn checks(&self) -> impl Iterator<Item = Option<FleetTime>> {
        let limits = [Some(self.soaks_anyway_at()), self.ends_at(), self.ends_at().map(|at| at + WAIT_MS)];
        self.teams.iter().flat_map(|team| team.planner.checks()).chain(limits)
    }

    /// Returns the planner whose verdict on the data is shown: that of the team which objects, or the least favorable.
    pub(super) fn gravest(&self) -> &Planner<'a> {
        let gravity = |team: &&Team<'a>| {
            let check = team.planner.data_gate.check().filter(|_| team.planner.census.stop().is_none());
            check.map(|check| (check.indicates_loss(), check.judgment.verdict != Verdict::Ok))
        };
        let judged = self.teams.iter().filter(|team| gravity(team).is_some());
        self.objector().or_else(|| judged.max_by_key(gravity)).map_or(self.whole, |team| &team.planner)
    }

    /// Returns `true` if the members of a team that do not have the revision yet must go on waiting for it.
    pub(super) fn withhold_revision(&self, name: Option<&Arc<str>>) -> bool {
        let team = self.teams.iter().find(|team| team.planner.census.team.as_ref() == name);
        team.is_some_and(|team| team.planner.data_gate.reverts.withhold_revision())
    }

    fn objector(&self) -> Option<&Team<'a>> {
        self.teams.iter().find(|team| team.objection.is_some())
    }

    /// Returns the step that stops a team or the rollout, or that records failures.
    pub(super) fn urgent(&self) -> Option<Step> {
        if let Some((team, step)) = self.objector().and_then(|team| Some((team, team.objection.as_ref()?))) {
            let (is_returned, (gate, reason)) = (team.planner.rolls_back(step), team.planner.explain(step));
            let is_for_all = self.speaks_for_all(team, is_returned);
            return Some(if is_for_all { step.clone() } else { team.stop(gate, &reason, is_returned) });
        }
        if let Some(step) = self.teams.iter().find_map(|team| team.planner.data_gate.reverts.step()) {
            return Some(step);
        }
        let due = self.teams.iter().map(|team| &team.planner.due).filter(|due| !due.is_empty());
        let share = (FAILED_STEP / due.clone().count().max(1)).max(1);
        let due: Vec<_> = due.flat_map(|due| due.iter().take(share)).take(FAILED_STEP).copied().collect();
        (!due.is_empty()).then_some(Step::MarkFailed(due))
    }

    /// Returns `true` if enough teams agree with one that objects, or if no other team has anything to lose. Only
    /// returned teams agree with one that `is_returned`.
    fn speaks_for_all(&self, team: &Team<'a>, is_returned: bool) -> bool {
        let rollout = self.whole.rollout;
        let stopped = || rollout.teams_left_out().filter(|it| it.team != team.planner.census.team);
        let votes = stopped().filter(|it| it.at >= rollout.counted_since && (it.is_returned || !is_returned)).count();
        let mut others = self.teams.iter().filter(|other| !std::ptr::eq(*other, team));
        votes + 1 >= (self.whole.rules.block_after_failures as usize).max(2)
            || stopped().count() >= STOPPED_TEAMS_MAX
            || others.all(|other| !is_returned && !other.has_work())
    }

    /// Returns the fleet time from which the soak time passes although teams are not ready.
    fn soaks_anyway_at(&self) -> FleetTime {
        self.since + PATIENCE_MS + self.whole.rollout.stages.last().map_or(0, |stage| stage.soaked_ms)
    }

    /// Returns the fleet time at which the soak time or the watch ends.
    fn ends_at(&self) -> Option<FleetTime> {
        let Planner { rollout, rules, .. } = *self.whole;
        watched_until(rollout, rules).or_else(|| soaks_until(rollout)).map(|at| at.max(self.since))
    }

    /// Returns the step forward on which the teams agree.
    pub(super) fn advance(&self) -> Next {
        let Planner { rollout, now, .. } = *self.whole;
        if !rollout.is_active() {
            return Next::Idle;
        } else if rollout.pause_cause == Some(PauseCause::StuckQueues) && self.whole.census.held.0 == 0 {
            return Next::Take(Step::Continue);
        } else if self.teams.iter().all(|team| team.planner.census.stop().is_some()) {
            return self.pause_without_teams();
        } else if rollout.settled_at.is_none() && rollout.is_between_stages() {
            return self.open_stage();
        }
        let voters = || self.teams.iter().filter(|team| !team.abstains());
        let ready = voters().find(|team| team.is_ready());
        let mut laggards = voters().filter(|team| !team.is_ready());
        let Some(laggard) = laggards.clone().next() else {
            let first = ready.or_else(|| self.teams.iter().find(|team| team.planner.census.stop().is_none()));
            return first.map_or(Next::Idle, |team| team.next.clone());
        };
        let overdue_ms = self.ends_at().map_or(0, |at| now.ms_since(at));
        let is_awaited = rollout.may_offer() && voters().any(|team| team.is_ready() && team.has_work());
        if let Some(late) = laggards.find(|team| !team.planner.data_gate.awaits_reading())
            && is_awaited
            && overdue_ms >= WAIT_MS
            && rollout.teams_left_out().count() < STOPPED_TEAMS_MAX
        {
            let reason = "they did not show in time that the version works, while another team waited";
            return Next::Take(late.stop(None, reason, false));
        }
        let soaking_since = rollout.stages.last().and_then(|stage| match stage.state {
            StageState::Soaking { since } => Some(since),
            StageState::Running | StageState::Waiting | StageState::Closed { .. } => None,
        });
        let soaks_anyway = ready.is_some() && soaking_since.unwrap_or(now) >= self.soaks_anyway_at();
        if soaks_anyway && soaking_since.is_none() && rollout.settled_at.is_none() {
            return Next::Take(Step::Soak);
        }
        if let Some(step) = self.replace() {
            let into_period = overdue_ms % REPLACING_MS.1;
            let is_due = into_period < REPLACING_MS.0;
            return if is_due { Next::Take(step) } else { Next::Until(now + (REPLACING_MS.1 - into_period)) };
        }
        if !soaks_anyway && voters().any(|team| matches!(team.next, Next::Take(Step::Suspend))) {
            return Next::Take(Step::Suspend);
        }
        if matches!(laggard.next, Next::Take(_)) {
            Next::Blocked(Obstacle::NoWorkingAgent)
        } else {
            laggard.next.clone()
        }
    }

    /// Leaves a rollout to an operator once it is stopped for all teams, although not all of them were returned.
    fn pause_without_teams(&self) -> Next {
        let rollout = self.whole.rollout;
        if rollout.state != RolloutState::Running {
            return Next::Idle;
        }
        let gate = rollout.teams_left_out().find_map(|it| it.gate).unwrap_or(Gate::Failed);
        let reason = "The version is stopped for every team".into();
        Next::Take(Step::Halt { gate, agents: 0, reason, may_roll_back: false })
    }

    /// Combines the canaries that teams replace with those that the others keep.
    fn replace(&self) -> Option<Step> {
        let replaced = |team: &Team<'a>| match &team.next {
            Next::Take(Step::Replace(named)) => Some(named.clone()),
            Next::Take(_) | Next::Until(_) | Next::Blocked(_) | Next::Idle => None,
        };
        let named = self.teams.iter().flat_map(|team| {
            let census = team.planner.census;
            let named = replaced(team).unwrap_or_else(|| census.named.iter().map(|(uid, _)| *uid).collect());
            named.into_iter().take(census.named_max)
        });
        self.teams.iter().any(|team| replaced(team).is_some()).then(|| Step::Replace(named.collect()))
    }

    /// Opens the next stage if any team needs one, and settles the release otherwise.
    fn open_stage(&self) -> Next {
        let wants = |is_wanted: fn(&Step) -> bool| {
            self.teams.iter().any(|team| matches!(&team.next, Next::Take(step) if is_wanted(step)))
        };
        let rollout = self.whole.rollout;
        let has_covered_all = rollout.stages.last().is_some_and(|stage| stage.threshold == u64::MAX);
        if self.whole.census.survey().is_none() {
            Next::Idle
        } else if wants(|step| matches!(step, Step::Open { .. })) {
            if has_covered_all && rollout.staged_plan().is_none() {
                Next::Take(Step::Settle)
            } else {
                self.whole.open_stage()
            }
        } else if wants(|step| *step == Step::Settle) {
            Next::Take(Step::Settle)
        } else if rollout.may_offer() {
            Next::Blocked(Obstacle::NoAgent)
        } else {
            Next::Idle
        }
    }
}

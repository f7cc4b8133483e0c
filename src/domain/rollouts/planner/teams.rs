//! Plans a rollout in a group of several teams.
//!
//! Each team is planned by itself, with its own agents as the control, so no team can alter the evidence of another.
//! The results are combined by three rules:
//!
//! - A step that would stop or pause the rollout only stops the team, until several teams agree.
//! - A step forward needs all teams that have agents in the stage.
//! - A team that keeps the others waiting for too long is stopped.

use std::sync::Arc;

use ampora_fleet::proposal::Step;
use ampora_fleet::records::{
    BlockedRevision, Gate, GateAction, NO_REASON, Obstacle, RolloutState, StageState, StoppedTeam,
};
use ampora_fleet::state::limits::{FAILED_STEP, STOPPED_TEAMS_MAX};
use ampora_flow::Verdict;
use ampora_time::{FleetTime, WallTime};

use super::{Next, Now, Planner};
use crate::data_gate::PATIENCE_MS;
use crate::phase::soaks_until;
use crate::status::AgentStatus::Absent;

/// How long a team may keep the others waiting after a stage or the rollout could have ended. It is longer than the
/// waits of the gates, so that a gate, which gives a better reason, stops the team first.
const WAIT_MS: u64 = 2 * PATIENCE_MS;

/// After the end of a soak time, canaries are replaced only at the start of each such period. Each replacement
/// invalidates the readings of the data gate, so a team could otherwise keep the others from getting a verdict.
const REPLACEMENT_PERIOD_MS: u64 = 60_000;

/// The part of each period in which canaries are replaced.
const REPLACEMENT_WINDOW_MS: u64 = 10_000;

/// The planners of the teams of one rollout.
pub(super) struct TeamPlanners<'a> {
    /// The planner of the whole group.
    whole: &'a Planner<'a>,
    /// The teams that were not rolled back.
    teams: Vec<Team<'a>>,
    /// The fleet time from which the waits for slow teams are measured.
    waiting_since: FleetTime,
}

/// One team, with the decisions that it would make if it were alone in the group.
struct Team<'a> {
    planner: Planner<'a>,
    /// Its next step forward. A stopped team has none.
    next: Next,
    /// The step that would stop or pause the rollout. For a stopped team, only a rollback counts.
    objection: Option<Step>,
}

impl<'a> Team<'a> {
    fn new(planner: Planner<'a>) -> Self {
        let is_stopped = planner.census.team_stop().is_some();
        let next = if is_stopped { Next::Idle } else { planner.next() };
        // The other teams may keep the soak time running, so this team's stage may never be suspended. Its outage must
        // be found all the same.
        let after_suspension = if matches!(next, Next::Take(Step::Suspend)) {
            planner.check_risks(Next::Blocked(Obstacle::NoWorkingAgent))
        } else {
            next.clone()
        };
        let pause = if let Next::Take(step @ (Step::Halt { .. } | Step::AskToRestart(_))) = after_suspension {
            Some(step)
        } else {
            None
        };
        let objection = planner.stops().chain(pause).find(|step| !is_stopped || planner.rolls_back(step));
        Self { planner, next, objection }
    }

    fn is_stopped(&self) -> bool {
        self.planner.census.team_stop().is_some()
    }

    /// Returns `true` if the team gets offers, and has members that did not run the revision before.
    fn has_work(&self) -> bool {
        let census = self.planner.census;
        !self.is_stopped() && census.reached().members() + census.waiting.members() > 0
    }

    /// Returns `true` if the team has the evidence that it needs at this point.
    fn is_ready(&self) -> bool {
        matches!(self.next, Next::Take(Step::Soak | Step::Pass | Step::End) | Next::Until(_))
    }

    /// Returns `true` if the others do not wait for the team: it was stopped, or it has no agents in the stage and cannot
    /// get any.
    fn abstains(&self) -> bool {
        let census = self.planner.census;
        let stage = if census.rollout.settled_at.is_none() { *census.current_stage() } else { census.reached() };
        let lacks_agents = matches!(
            self.next,
            Next::Idle | Next::Take(Step::Suspend) | Next::Blocked(Obstacle::NoAgent | Obstacle::NoWorkingAgent)
        );
        let has_lost_its_canaries = stage.members() > stage[Absent] && census.coverage.connected() > 0;
        self.is_stopped() || lacks_agents && stage.present() == 0 && !has_lost_its_canaries
    }

    /// Returns the step that ends the offers to this team. With `is_returned`, its agents are also rolled back.
    fn stop(&self, gate: Option<Gate>, reason: &str, is_returned: bool) -> Step {
        Step::StopTeam(StoppedTeam {
            team: self.planner.census.team.clone(),
            spec: self.planner.rollout.to.id,
            gate,
            reason: reason.into(),
            is_returned,
            at: self.planner.now,
            kept: None,
        })
    }

    /// Turns a step that would stop or pause the rollout into one that only stops this team.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the only other objection is to restarts")]
    fn stop_instead_of(&self, objection: &Step) -> Step {
        let rolls_back = self.planner.rolls_back(objection);
        match objection {
            Step::Stop { gate, agents } => self.stop(Some(*gate), &self.describe_failures(*gate, *agents), rolls_back),
            Step::Halt { gate, reason, .. } => self.stop(Some(*gate), reason, rolls_back),
            _ => self.stop(None, "a restart would discard a stuck queue on each agent that remains", rolls_back),
        }
    }

    /// Words the team's failures like the reason of a blocked revision.
    fn describe_failures(&self, gate: Gate, failures: u32) -> String {
        let most_frequent = self.planner.census.failures.first();
        let message = most_frequent.map_or(NO_REASON, |failure| &failure.message);
        let blocked = BlockedRevision {
            spec: self.planner.rollout.to.clone(),
            twin: None,
            gate,
            message: message.into(),
            failures,
            since: WallTime::ZERO,
            error_class: most_frequent.map(|failure| failure.error_class).unwrap_or_default(),
            rejected_inputs: Vec::new(),
        };
        blocked.reason()
    }

    /// Ranks the team's verdict on the data, a worse one higher; `None` if it has no verdict that counts.
    fn data_severity(&self) -> Option<u8> {
        if self.is_stopped() {
            return None;
        }
        let check = self.planner.data_gate.check()?;
        Some(2 * u8::from(check.indicates_loss()) + u8::from(check.judgment.verdict != Verdict::Ok))
    }
}

impl Planner<'_> {
    /// Returns `true` if a step would roll the rollout back.
    fn rolls_back(&self, step: &Step) -> bool {
        matches!(step, Step::Stop { .. } | Step::Halt { may_roll_back: true, .. })
            && self.rollout.on_gate() == GateAction::RollBack
    }
}

impl<'a> TeamPlanners<'a> {
    /// Returns `None` unless the teams of the rollout are judged apart.
    pub(super) fn of(whole: &'a Planner<'a>, now: Now) -> Option<Self> {
        if whole.census.teams.is_empty() {
            return None;
        }
        let censuses = whole.census.teams.iter().filter(|team| team.team_stop().is_none_or(|stop| !stop.is_returned));
        let teams = censuses.map(|census| Team::new(Planner::new(census, whole.rules, now))).collect();
        Some(Self { whole, teams, waiting_since: whole.rollout.offering_since.max(now.planning_since) })
    }

    /// Returns the fleet times at which a step may become due.
    pub(super) fn check_times(&self) -> Vec<FleetTime> {
        let mut times: Vec<_> = self.teams.iter().flat_map(|team| team.planner.check_times()).collect();
        times.push(self.soaks_anyway_at());
        if let Some(at) = self.could_end_at() {
            times.extend([at, at + WAIT_MS]);
        }
        times
    }

    /// Returns the planner whose verdict on the data is shown: that of a team which objects, or else the one with the
    /// worst verdict.
    pub(super) fn with_worst_data(&self) -> &Planner<'a> {
        let objecting = self.teams.iter().find(|team| team.objection.is_some());
        let judged = self.teams.iter().filter(|team| team.data_severity().is_some());
        objecting.or_else(|| judged.max_by_key(|team| team.data_severity())).map_or(self.whole, |team| &team.planner)
    }

    /// Returns the step that stops a team or the rollout, or that concerns single agents.
    pub(super) fn urgent_step(&self) -> Option<Step> {
        for team in &self.teams {
            if let Some(objection) = &team.objection {
                let stops_all = self.may_stop_all(team, team.planner.rolls_back(objection));
                return Some(if stops_all { objection.clone() } else { team.stop_instead_of(objection) });
            }
        }
        self.teams.iter().find_map(|team| team.planner.data_gate.reverts.step()).or_else(|| self.mark_failed())
    }

    /// Returns the step that concerns the guests of any team.
    pub(super) fn step_for_guests(&self) -> Option<Step> {
        self.teams.iter().find_map(|team| team.planner.reverts_of_guests.step())
    }

    /// Returns `true` if the members of a team that do not have the revision yet must go on waiting for it.
    pub(super) fn withhold_revision(&self, name: Option<&Arc<str>>) -> bool {
        let team = self.teams.iter().find(|team| team.planner.census.team.as_ref() == name);
        team.is_some_and(|team| team.planner.data_gate.reverts.withhold_revision())
    }

    /// Returns the step that marks agents as failed. Each team gets an equal share of it.
    fn mark_failed(&self) -> Option<Step> {
        let failing = self.teams.iter().map(|team| &team.planner.health.failing).filter(|agents| !agents.is_empty());
        let share = (FAILED_STEP / failing.clone().count().max(1)).max(1);
        let agents: Vec<_> = failing.flat_map(|agents| agents.iter().take(share)).take(FAILED_STEP).copied().collect();
        (!agents.is_empty()).then_some(Step::MarkFailed(agents))
    }

    /// Returns `true` if the objection of a team applies to the whole rollout: enough teams were stopped before it, or
    /// no other team has anything to lose. For an objection that `rolls_back`, only teams that were rolled back count.
    fn may_stop_all(&self, team: &Team<'a>, rolls_back: bool) -> bool {
        let rollout = self.whole.rollout;
        let stopped = || rollout.teams_left_out().filter(|stop| stop.team != team.planner.census.team);
        let agreeing = stopped().filter(|stop| stop.at >= rollout.counted_since && (stop.is_returned || !rolls_back));
        let teams_needed = (self.whole.rules.block_after_failures as usize).max(2);
        let mut others = self.teams.iter().filter(|other| !std::ptr::eq(*other, team));
        agreeing.count() + 1 >= teams_needed
            || stopped().count() >= STOPPED_TEAMS_MAX
            || others.all(|other| !rolls_back && !other.has_work())
    }

    /// Returns the fleet time from which the soak time counts although some teams are not ready.
    fn soaks_anyway_at(&self) -> FleetTime {
        self.waiting_since + PATIENCE_MS + self.whole.rollout.stages.last().map_or(0, |stage| stage.soaked_ms)
    }

    /// Returns the fleet time at which the stage, or the rollout of a settled revision, could end if all teams were ready.
    fn could_end_at(&self) -> Option<FleetTime> {
        let rollout = self.whole.rollout;
        rollout
            .late_failures_until(self.whole.rules)
            .or_else(|| soaks_until(rollout))
            .map(|at| at.max(self.waiting_since))
    }

    /// Returns the time that has passed since [`Self::could_end_at`].
    fn overdue_ms(&self) -> u64 {
        self.could_end_at().map_or(0, |at| self.whole.now.ms_since(at))
    }

    /// Iterates over the teams that must agree on a step forward.
    fn voters(&self) -> impl Iterator<Item = &Team<'a>> {
        self.teams.iter().filter(|team| !team.abstains())
    }

    /// Returns what the rollout does next if no step is urgent.
    pub(super) fn next(&self) -> Next {
        let rollout = self.whole.rollout;
        if !rollout.is_active() {
            Next::Idle
        } else if self.whole.have_queues_recovered() {
            Next::Take(Step::Continue)
        } else if self.teams.iter().all(Team::is_stopped) {
            self.pause_without_teams()
        } else if rollout.settled_at.is_none() && rollout.is_between_stages() {
            self.open_stage()
        } else if let Some(slow_team) = self.voters().find(|team| !team.is_ready()) {
            self.wait_for(slow_team)
        } else {
            let first = self.voters().next().or_else(|| self.teams.iter().find(|team| !team.is_stopped()));
            first.map_or(Next::Idle, |team| team.next.clone())
        }
    }

    /// Returns what the rollout does while a team is not ready.
    fn wait_for(&self, slow_team: &Team<'a>) -> Next {
        let rollout = self.whole.rollout;
        let now = self.whole.now;
        if let Some(step) = self.stop_overdue_team() {
            return Next::Take(step);
        }
        let soaking_since = rollout.stages.last().and_then(|stage| match stage.state {
            StageState::Soaking { since } => Some(since),
            StageState::Running | StageState::Waiting | StageState::Closed { .. } => None,
        });
        let soaks_anyway = self.voters().any(Team::is_ready) && soaking_since.unwrap_or(now) >= self.soaks_anyway_at();
        if soaks_anyway && soaking_since.is_none() && rollout.settled_at.is_none() {
            return Next::Take(Step::Soak);
        }
        if let Some(step) = self.replace_canaries() {
            let elapsed_ms = self.overdue_ms() % REPLACEMENT_PERIOD_MS;
            let next_period_at = now + (REPLACEMENT_PERIOD_MS - elapsed_ms);
            return if elapsed_ms < REPLACEMENT_WINDOW_MS { Next::Take(step) } else { Next::Until(next_period_at) };
        }
        if !soaks_anyway && self.voters().any(|team| matches!(team.next, Next::Take(Step::Suspend))) {
            return Next::Take(Step::Suspend);
        }
        if matches!(slow_team.next, Next::Take(_)) {
            Next::Blocked(Obstacle::NoWorkingAgent)
        } else {
            slow_team.next.clone()
        }
    }

    /// Returns the step that stops a team which has kept another one waiting for too long.
    fn stop_overdue_team(&self) -> Option<Step> {
        let rollout = self.whole.rollout;
        // A team whose reading is missing waits for the task, which is not its fault.
        let slow_team = self.voters().find(|team| !team.is_ready() && !team.planner.data_gate.awaits_reading())?;
        let is_another_waiting = rollout.may_offer() && self.voters().any(|team| team.is_ready() && team.has_work());
        let has_room = rollout.teams_left_out().count() < STOPPED_TEAMS_MAX;
        let reason = "they did not show in time that the revision works, while another team waited";
        (is_another_waiting && has_room && self.overdue_ms() >= WAIT_MS).then(|| slow_team.stop(None, reason, false))
    }

    /// Leaves a rollout to an operator once it is stopped for all teams, although not all of them were rolled back.
    fn pause_without_teams(&self) -> Next {
        let rollout = self.whole.rollout;
        if rollout.state != RolloutState::Running {
            return Next::Idle;
        }
        let gate = rollout.teams_left_out().find_map(|stop| stop.gate).unwrap_or(Gate::Failed);
        let reason = "The revision is stopped for every team".into();
        Next::Take(Step::Halt { gate, agents: 0, reason, may_roll_back: false })
    }

    /// Combines the new canaries of the teams that replace some with the canaries that the other teams keep.
    fn replace_canaries(&self) -> Option<Step> {
        let mut named = Vec::new();
        let mut has_changes = false;
        for team in &self.teams {
            let census = team.planner.census;
            if let Next::Take(Step::Replace(agents)) = &team.next {
                has_changes = true;
                named.extend(agents.iter().copied().take(census.named_max));
            } else {
                named.extend(census.named.iter().map(|agent| agent.uid).take(census.named_max));
            }
        }
        has_changes.then_some(Step::Replace(named))
    }

    /// Opens the next stage if any team needs one, and settles the revision otherwise.
    fn open_stage(&self) -> Next {
        let rollout = self.whole.rollout;
        let needs_stage = self.teams.iter().any(|team| matches!(team.next, Next::Take(Step::Open { .. })));
        let may_settle = self.teams.iter().any(|team| matches!(team.next, Next::Take(Step::Settle)));
        if self.whole.census.survey().is_none() {
            Next::Idle
        } else if needs_stage {
            self.whole.open_stage()
        } else if may_settle {
            Next::Take(Step::Settle)
        } else if rollout.may_offer() {
            Next::Blocked(Obstacle::NoAgent)
        } else {
            Next::Idle
        }
    }
}

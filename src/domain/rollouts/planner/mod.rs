//! Plans the next step of a rollout, as a pure function of its census and the time.
//!
//! Every plan is a series of stages. An operator's plan lists them. Slow start computes them: an agent of each kind,
//! then a tenth, half and all of the group. All at once has none.
//!
//! [`plan`] takes the first of these steps that is due:
//!
//! 1. A gate stops or pauses the rollout (`stops`).
//! 2. An agent that loses data is reverted, or a reverted one is offered the revision again.
//! 3. Agents that have been unhealthy for too long are marked as failed.
//! 4. The schedule stops or allows offers, or those that waited for undecided reverts go on.
//! 5. The rollout moves forward: a stage opens (`next_stage`), replaces canaries (`replacements`), soaks or passes
//!    (`current_stage`), or the rollout ends (`ending`).
//! 6. A guest is reverted, or offered the revision again. That comes last, so that guests cannot hold a rollout up.
//!
//! In a group of several teams, `teams` does this for each team, and combines the results. `progress` computes the
//! numbers that are stored with the step.

mod current_stage;
mod ending;
mod next_stage;
mod progress;
mod replacements;
mod stops;
mod teams;

use ampora_fleet::proposal::{RolloutMove, Step};
use ampora_fleet::records::{Obstacle, PauseCause, Rollout, RolloutRules, RolloutState};
use ampora_time::{FleetTime, WallTime};

use self::teams::TeamPlanners;
use crate::census::Census;
use crate::data_gate::DataGate;
use crate::departures::DepartureVerdict;
use crate::gates::{GateCounts, Problems};
use crate::health::HealthVerdict;
use crate::reverts::RevertPlanner;
use crate::schedule::Schedule;
use crate::status::AgentStatus::{Failed, Pending, Suspect, Unhealthy, Unsent, Works};
use crate::status::StatusCounts;

/// The longest wait before the schedule is checked again, because the wall clock may be adjusted in the meantime.
const SCHEDULE_CHECK_MS: u64 = 10_000;

/// The wait before the schedule is checked again while the wall time is unknown.
const WALL_TIME_WAIT_MS: u64 = 1_000;

/// The time as the planner sees it.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The fleet time of the census.
    pub fleet_time: FleetTime,
    /// The wall time on which the majority of nodes agree; `None` while it is unknown.
    pub wall_time: Option<WallTime>,
    /// The fleet time at which this node began to plan. Agents get their time to answer again after an outage.
    pub planning_since: FleetTime,
}

/// The planner's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The proposal; `None` if no step is due and the stored progress is current.
    pub rollout_move: Option<RolloutMove>,
    /// The fleet time of the next check; `None` if only a change of the fleet can make a step due.
    pub check_at: Option<FleetTime>,
}

/// The next move of a rollout.
#[derive(Clone)]
enum Next {
    /// It takes this step now.
    Take(Step),
    /// It waits until this fleet time.
    Until(FleetTime),
    /// It waits for a reason that is shown to operators.
    Blocked(Obstacle),
    /// It waits for a reason that needs no explanation, such as a pause or an offer that was just made.
    Idle,
}

/// The census of a rollout or of one team, with the verdicts that follow from it.
struct Planner<'a> {
    census: &'a Census,
    rollout: &'a Rollout,
    rules: RolloutRules,
    data_gate: DataGate<'a>,
    reverts_of_guests: RevertPlanner<'a>,
    departures: DepartureVerdict,
    health: HealthVerdict,
    now: FleetTime,
    /// The fleet time until which the current stage waits for answers.
    deadline: FleetTime,
    /// The fleet time from which no more offers are expected, because none has been made for a long time.
    offers_end_at: Option<FleetTime>,
}

/// Decides the next step of a rollout.
pub fn plan(census: &Census, rules: RolloutRules, now: Now) -> Decision {
    let rollout = &*census.rollout;
    let planner = Planner::new(census, rules, now);
    let teams = TeamPlanners::of(&planner, now);
    let schedule = ScheduleCheck::of(rollout, now);
    let about_offers = schedule.step.or_else(|| resume_offers(&planner, teams.as_ref()));
    let mut progress = planner.progress();
    let next = if let Some(teams) = &teams {
        teams.urgent_step().or(about_offers).map_or_else(|| teams.next(), Next::Take)
    } else if rollout.is_rolling_back() {
        planner.finish_rollback(&mut progress.counts)
    } else {
        planner.urgent_step().or(about_offers).map_or_else(|| planner.next(), Next::Take)
    };

    let mut step = None;
    let mut check_times = planner.check_times();
    check_times.extend(schedule.check_at);
    check_times.extend(teams.iter().flat_map(TeamPlanners::check_times));
    match next {
        // The stages may pass without a host that takes the collector, so that the members get the files.
        Next::Take(Step::Settle | Step::End) if rollout.is_active() && census.upgradable.is_taken_by_none() => {
            progress.obstacle = Some(Obstacle::CollectorUntried);
        }
        Next::Take(due) => step = Some(due),
        Next::Until(at) => check_times.push(at),
        Next::Blocked(Obstacle::NoAgent) if census.has_unrenderable => progress.obstacle = Some(Obstacle::CannotRender),
        Next::Blocked(obstacle) => progress.obstacle = Some(obstacle),
        Next::Idle => {}
    }

    // A rollout that has succeeded keeps its verdict on the data until it has to take another step.
    if rollout.state == RolloutState::Succeeded && step.is_none() {
        progress.data.clone_from(&rollout.progress.data);
    } else {
        let shown = teams.as_ref().map_or(&planner, TeamPlanners::with_worst_data);
        progress.data = shown.data_gate.to_store(step.as_ref());
    }

    if step.is_none() && !rollout.is_rolling_back() {
        step = teams.as_ref().map_or_else(|| planner.reverts_of_guests.step(), TeamPlanners::step_for_guests);
    }

    let has_changes = step.is_some() || progress != rollout.progress;
    let Rollout { id, resource_version, failures_seen, .. } = *rollout;
    let rollout_move = RolloutMove { rollout: id, resource_version, failures_seen, progress, step };
    Decision {
        rollout_move: has_changes.then_some(rollout_move),
        check_at: check_times.into_iter().filter(|at| *at > now.fleet_time).min(),
    }
}

/// Returns the step that ends the wait of a team whose reverts are decided.
fn resume_offers(planner: &Planner<'_>, teams: Option<&TeamPlanners<'_>>) -> Option<Step> {
    let decided = planner.rollout.withheld_from.iter().find(|team| match teams {
        Some(teams) => !teams.withhold_revision(team.as_ref()),
        None => !planner.data_gate.reverts.withhold_revision(),
    });
    decided.cloned().map(Step::ResumeOffers)
}

/// Returns `true` if a rollout has no change window, or that is known to be open.
fn is_window_open(rollout: &Rollout, now: Now) -> bool {
    let plan = rollout.staged_plan().filter(|plan| plan.window.is_some());
    plan.is_none_or(|plan| now.wall_time.is_some_and(|wall_time| Schedule::of(plan, wall_time).held_until().is_none()))
}

/// The consequences of a plan's start time and change window.
#[derive(Default)]
struct ScheduleCheck {
    /// The step that stops or allows offers.
    step: Option<Step>,
    check_at: Option<FleetTime>,
}

impl ScheduleCheck {
    /// The schedule is also evaluated during a pause. Otherwise, resuming outside the change window would cause offers.
    fn of(rollout: &Rollout, now: Now) -> Self {
        let Some(plan) = rollout.staged_plan() else {
            return Self::default();
        };
        if !rollout.is_under_way() {
            return Self::default();
        }
        let Some(wall_time) = now.wall_time else {
            return Self { step: None, check_at: Some(now.fleet_time + WALL_TIME_WAIT_MS) };
        };
        let schedule = Schedule::of(plan, wall_time);
        Self {
            step: (schedule.held_until() != rollout.held_until).then(|| Step::Hold(schedule.held_until())),
            check_at: schedule.next_change().map(|at| now.fleet_time + at.ms_since(wall_time).min(SCHEDULE_CHECK_MS)),
        }
    }
}

impl<'a> Planner<'a> {
    fn new(census: &'a Census, rules: RolloutRules, now: Now) -> Self {
        let rollout = &*census.rollout;
        let timeout_after = |at: FleetTime| at.max(now.planning_since) + rules.confirm_timeout_ms;
        let mut health = census.unhealthy.judge(census.reached().present(), census.departures.control_agents());
        // After the success, only repeated exits count as bad health, and the fleet records those without the planner.
        if !rollout.is_active() {
            health.failing.clear();
        }
        let is_window_open = is_window_open(rollout, now);
        let data_gate_of = |agents| DataGate::of(rollout, agents, now.fleet_time, is_window_open);
        Self {
            census,
            rollout,
            rules,
            data_gate: data_gate_of(&census.data),
            reverts_of_guests: data_gate_of(&census.data_of_guests).reverts,
            departures: census.departures.judge(rollout, now.fleet_time),
            health,
            now: now.fleet_time,
            deadline: timeout_after(rollout.offering_since),
            offers_end_at: census.last_offer_at.map(timeout_after),
        }
    }

    /// Returns the fleet times at which a step may become due.
    fn check_times(&self) -> Vec<FleetTime> {
        let times = [
            self.census.changes_at,
            Some(self.deadline),
            self.offers_end_at,
            self.outage_pauses_at(),
            self.departures_delay_until(),
            self.data_gate.reverts.check_at(),
            self.reverts_of_guests.check_at(),
        ];
        times.into_iter().flatten().collect()
    }

    /// Returns the step that stops the rollout, or that concerns single agents. It goes before any step forward.
    fn urgent_step(&self) -> Option<Step> {
        let failing = &self.health.failing;
        self.stops()
            .next()
            .or_else(|| self.data_gate.reverts.step())
            .or_else(|| (!failing.is_empty()).then(|| Step::MarkFailed(failing.clone())))
    }

    /// Returns what the rollout does next if no step is urgent.
    fn next(&self) -> Next {
        if !self.rollout.is_active() {
            return Next::Idle;
        }
        if self.have_queues_recovered() {
            return Next::Take(Step::Continue);
        }
        let mut next = self.advance();
        // Open reverts keep the rollout where it is, but the soak time goes on for the agents that work.
        let concerns_only_time = matches!(next, Next::Take(Step::Soak | Step::Suspend) | Next::Until(_));
        if !concerns_only_time && self.data_gate.reverts.are_undecided() {
            next = Next::Blocked(Obstacle::Reverted);
        }
        self.check_risks(next)
    }

    /// Returns the next step of the plan.
    fn advance(&self) -> Next {
        let rollout = self.rollout;
        if let Some(until) = rollout.late_failures_until(self.rules) {
            if rollout.state == RolloutState::Paused { Next::Idle } else { self.finish_settled(until) }
        } else if !rollout.is_between_stages() {
            self.run_stage()
        } else if rollout.state == RolloutState::Running && self.changes_nothing() {
            Next::Take(Step::Settle)
        } else if rollout.may_offer() {
            self.open_stage()
        } else {
            Next::Idle
        }
    }

    /// Returns `true` if every member runs the revision already, so that no plan is needed to protect any of them.
    fn changes_nothing(&self) -> bool {
        let Rollout { from, to, .. } = self.rollout;
        self.census.coverage.is_empty()
            && self.census.unchanged[Works] > 0
            && from.as_ref().is_none_or(|from| from.hash == to.hash && from.flow == to.flow)
    }

    /// Returns `true` if the rollout was paused because of stuck queues, and no queue is stuck any more.
    fn have_queues_recovered(&self) -> bool {
        self.rollout.pause_cause == Some(PauseCause::StuckQueues) && self.census.stuck_queues.agents == 0
    }

    /// Returns the counts of the gates, for all agents that the rollout has reached.
    fn gate_counts(&self, problems: Problems) -> GateCounts {
        GateCounts::of(self.census, &self.departures, self.rules, self.census.stages.len(), problems)
    }

    /// Returns `true` if stages pass by time alone, because the agents end before they can confirm a revision, and none
    /// has said anything about this one.
    fn passes_by_time(&self) -> bool {
        self.census.departures.confirms_nothing()
            && self.census.reached().sum(&[Works, Suspect, Failed, Unhealthy]) == 0
    }

    /// Returns `true` while the nodes work their way through these agents. That takes minutes if they are very many.
    fn is_offering(&self, agents: &StatusCounts) -> bool {
        agents.sum(&[Unsent, Pending]) > 0 && self.offers_end_at.is_some_and(|at| self.now < at)
    }
}

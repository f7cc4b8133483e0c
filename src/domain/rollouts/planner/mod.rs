//! Plans the next step of a rollout, as a pure function of its census and the time.
//!
//! Every plan is a series of stages. An operator's plan lists them. Slow start computes them: an agent of each kind,
//! then a tenth, half and all of the group. All at once has none.
//!
//! A stage passes only on evidence: its soak time counts while one of its agents works, and at the end the working
//! agents must outnumber those that speak against the release.

mod stages;
mod stops;
mod teams;

use std::sync::Arc;

use ampora_comparison::Answer;
use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::{RolloutMove, Step};
use ampora_fleet::records::{
    Gate, GateAction, Obstacle, OpenedStage, PauseCause, PerGate, Progress, Rollout, RolloutCounts, RolloutPlan,
    RolloutRules, RolloutState, Stage, StageProgress, StageState,
};
use ampora_ids::InstanceUid;
use ampora_time::{FleetTime, WallTime};

use self::teams::Teams;
use crate::census::Census;
use crate::data_gate::DataGate;
use crate::departures;
use crate::gates::{Outlook, Reading};
use crate::illnesses::Outage;
use crate::phase::{soaks_until, watched_until};
use crate::schedule::Schedule;
use crate::standing::Standing::{self, *};
use crate::standing::Tally;

/// If this many polling agents of a stage have not come for their offer, and no other has, most of them have ended.
const DORMANT_AGENTS_MIN: u32 = 3;

/// The longest wait before the schedule is checked again, because the wall clock may be adjusted in the meantime.
const SCHEDULE_CHECK_MS: u64 = 10_000;

/// The time that a rollback leaves for offers that were on their way to reach the log.
const IN_FLIGHT_MS: u64 = 1_000;

/// The time after which an agent that has not confirmed its rollback target counts as stranded, unless the confirmation
/// timeout is longer.
const RETURN_TIMEOUT_MS: u64 = 300_000;

/// The same for each agent of a very large rollout, because nodes pace their offers.
const RETURN_MS_PER_AGENT: u64 = 3;

/// The time as the planner sees it.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The fleet time of the census.
    pub fleet_time: FleetTime,
    /// The wall time on which the majority of nodes agree; `None` while it is unknown.
    pub wall_time: Option<WallTime>,
    /// Fleet time at which this node began to plan. Agents get their time to answer again after an outage.
    pub planning_since: FleetTime,
}

/// The planner's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The proposal; `None` if no step is due and the stored progress is current.
    pub rollout_move: Option<RolloutMove>,
    /// Fleet time of the next check; `None` if only a change of the fleet can make a step due.
    pub check_at: Option<FleetTime>,
}

/// The result of one rule.
#[derive(Clone)]
enum Next {
    Take(Step),
    Until(FleetTime),
    Blocked(Obstacle),
    Idle,
}

struct Planner<'a> {
    census: &'a Census,
    rollout: &'a Rollout,
    rules: RolloutRules,
    data_gate: DataGate<'a>,
    departures: departures::Verdict,
    outage: Option<Outage>,
    /// The agents that fail now.
    due: Vec<InstanceUid>,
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
    let teams = Teams::of(&planner, now);
    let mut progress = planner.progress();
    let (hold, schedule_check) = check_schedule(rollout, now);
    let withholds = |team: &Option<Arc<str>>| match &teams {
        Some(teams) => teams.withhold_revision(team.as_ref()),
        None => planner.data_gate.reverts.withhold_revision(),
    };
    let hold =
        hold.or_else(|| rollout.withheld_from.iter().find(|team| !withholds(team)).cloned().map(Step::ResumeOffers));
    let next = if let Some(teams) = &teams {
        teams.urgent().or(hold).map_or_else(|| teams.advance(), Next::Take)
    } else if rollout.is_rolling_back() {
        planner.finish_rollback(&mut progress.counts)
    } else {
        let urgent = planner.stops().next().or_else(|| planner.data_gate.reverts.step());
        let urgent = urgent.or_else(|| (!planner.due.is_empty()).then(|| Step::MarkFailed(planner.due.clone())));
        urgent.or(hold).map_or_else(|| planner.next(), Next::Take)
    };
    let (step, until) = match next {
        Next::Take(step) => (Some(step), None),
        Next::Until(at) => (None, Some(at)),
        Next::Blocked(obstacle) => {
            let cannot_render = obstacle == Obstacle::NoAgent && census.has_unrenderable;
            progress.obstacle = Some(if cannot_render { Obstacle::CannotRender } else { obstacle });
            (None, None)
        }
        Next::Idle => (None, None),
    };
    // The verdict with which a rollout has succeeded stays, unless it has had to revert agents since.
    if rollout.state != RolloutState::Succeeded || step.is_some() {
        progress.data = teams.as_ref().map_or(&planner, Teams::gravest).data_gate.to_store(step.as_ref());
    } else {
        progress.data.clone_from(&rollout.progress.data);
    }
    let checks =
        [until, schedule_check].into_iter().chain(planner.checks()).chain(teams.iter().flat_map(Teams::checks));
    let Rollout { id, resource_version, failures_seen, .. } = *rollout;
    let next_move = RolloutMove { rollout: id, resource_version, failures_seen, progress, step };
    Decision {
        rollout_move: Some(next_move).filter(|it| it.step.is_some() || it.progress != rollout.progress),
        check_at: checks.flatten().filter(|at| *at > now.fleet_time).min(),
    }
}

/// Returns the step that the schedule asks for, and the time of its next check.
///
/// The schedule is also evaluated during a pause. Otherwise, resuming outside the change window would cause offers.
fn check_schedule(rollout: &Rollout, now: Now) -> (Option<Step>, Option<FleetTime>) {
    let Some(plan) = rollout.staged_plan().filter(|_| rollout.is_under_way()) else {
        return (None, None);
    };
    let Some(wall_time) = now.wall_time else {
        return (None, Some(now.fleet_time + IN_FLIGHT_MS));
    };
    let schedule = Schedule::of(plan, wall_time);
    let hold = (schedule.held_until() != rollout.held_until).then(|| Step::Hold(schedule.held_until()));
    (hold, schedule.next_change().map(|at| now.fleet_time + at.ms_since(wall_time).min(SCHEDULE_CHECK_MS)))
}

/// Returns `true` if a rollout has no change window, or that is known to be open.
fn is_window_open(rollout: &Rollout, now: Now) -> bool {
    let plan = rollout.staged_plan().filter(|plan| plan.window.is_some());
    plan.is_none_or(|plan| now.wall_time.is_some_and(|wall_time| Schedule::of(plan, wall_time).held_until().is_none()))
}

impl<'a> Planner<'a> {
    fn new(census: &'a Census, rules: RolloutRules, now: Now) -> Self {
        let is_window_open = is_window_open(&census.rollout, now);
        let (rollout, Now { fleet_time: now, planning_since, .. }) = (&*census.rollout, now);
        let deadline = rollout.offering_since.max(planning_since) + rules.confirm_timeout_ms;
        let data_gate = DataGate::of(census, now, is_window_open);
        let offers_end_at = census.last_offer_at.map(|at| at.max(planning_since) + rules.confirm_timeout_ms);
        let departures = census.departures.judge(rollout, now);
        let (mut due, outage) = census.illnesses.judge(census.reached().present(), census.departures.control_agents());
        // After the success, only repeated exits count as bad health, and `apply` records those.
        if !rollout.is_active() {
            due.clear();
        }
        Self { census, rollout, rules, data_gate, departures, outage, due, now, deadline, offers_end_at }
    }

    /// Returns the fleet times at which a step may become due.
    fn checks(&self) -> [Option<FleetTime>; 6] {
        [
            self.census.changes_at,
            Some(self.deadline),
            self.offers_end_at,
            self.patience_ends_at(),
            self.quiet_at(),
            self.data_gate.reverts.check_at(),
        ]
    }

    fn reading(&self, stage: Option<usize>, outlook: Outlook) -> Reading {
        Reading::of((self.census, &self.departures), stage, self.rules, outlook)
    }

    /// Returns `true` if no agent can be expected to confirm the release, and none has said anything about it.
    fn passes_by_time(&self) -> bool {
        self.census.departures.confirms_nothing()
            && self.census.reached().sum(&[Works, Suspect, Failed, Unhealthy]) == 0
    }

    /// Returns the number of agents that speak against the release. One lost agent does not.
    fn against(&self, agents: &Tally) -> u32 {
        let gone = agents.sum(Standing::LEAVING) + if agents[Lost] > 1 { agents[Lost] } else { 0 };
        agents.sum(Standing::AGAINST) + if self.departures.are_ordinary { 0 } else { gone }
    }

    fn progress(&self) -> Progress {
        let (census, stored) = (self.census, &self.rollout.progress);
        let mut all = census.reached();
        all += &census.waiting;
        all += &census.unchanged;
        let stages = census.stages.iter().enumerate().map(|(index, stage)| {
            let Reading { counted, limits, .. } = self.reading(Some(index), Outlook::Now);
            let is_blamed = self.departures.answer == Answer::Worse && index + 1 == census.stages.len();
            let counted = PerGate {
                disconnected: if is_blamed { self.departures.counts[0] } else { counted.disconnected },
                ..counted
            };
            StageProgress { counts: stage.shown, counted, limits }
        });
        let mut progress = Progress {
            counts: all.shown,
            stages: stages.collect(),
            failures: census.failures.clone(),
            is_untried: self.rollout.is_active() && census.is_untried(),
            obstacle: (self.rollout.is_active() && self.passes_by_time()).then_some(Obstacle::NoConfirmation),
            reverts: census.reverts.summary.clone(),
            ..Progress::default()
        };
        // The numbers of a success stay as they were, unless agents have failed or were reverted since.
        let is_unchanged = progress.failures == stored.failures && progress.reverts == stored.reverts;
        if self.rollout.state == RolloutState::Succeeded && is_unchanged {
            return stored.clone();
        }
        // The numbers show how far the rollout came, so they do not fall while its agents return.
        if self.rollout.is_rolling_back() {
            progress.counts = highest(progress.counts, stored.counts);
            for (stage, stored) in progress.stages.iter_mut().zip(&stored.stages) {
                *stage = StageProgress { counts: highest(stage.counts, stored.counts), ..*stored };
            }
            if census.failures.iter().map(|it| it.agents).sum::<u32>()
                < stored.failures.iter().map(|it| it.agents).sum()
            {
                progress.failures.clone_from(&stored.failures);
            }
        }
        progress
    }

    /// Returns what the rollout does next if no gate stops it, and no agent needs a step.
    fn next(&self) -> Next {
        if !self.rollout.is_active() {
            return Next::Idle;
        } else if self.rollout.pause_cause == Some(PauseCause::StuckQueues) && self.census.held.0 == 0 {
            return Next::Take(Step::Continue);
        }
        let next = match self.advance() {
            // The soak time goes on for the agents that work.
            next @ (Next::Take(Step::Soak | Step::Suspend) | Next::Until(_)) => next,
            _ if self.data_gate.reverts.are_undecided() => Next::Blocked(Obstacle::Reverted),
            next => next,
        };
        self.ask_operator(next)
    }

    fn advance(&self) -> Next {
        let rollout = self.rollout;
        match (watched_until(rollout, self.rules), rollout.stages.last()) {
            (Some(_), _) if rollout.state == RolloutState::Paused => Next::Idle,
            (Some(until), _) => self.watch(until),
            (None, Some(stage)) if !rollout.is_between_stages() => self.run_stage(stage),
            (None, _) if rollout.state == RolloutState::Running && self.changes_nothing() => Next::Take(Step::Settle),
            (None, _) if rollout.may_offer() => self.open_stage(),
            (None, _) => Next::Idle,
        }
    }

    /// Returns `true` if every member runs the release already, so that no plan is needed to protect any of them.
    fn changes_nothing(&self) -> bool {
        let Rollout { from, to, .. } = self.rollout;
        self.census.coverage.is_empty()
            && self.census.unchanged[Works] > 0
            && from.as_ref().is_none_or(|it| (it.hash, it.flow) == (to.hash, to.flow))
    }

    fn run_stage(&self, opened: &OpenedStage) -> Next {
        let (Some(stage), rollout) = (self.census.stages.last(), self.rollout) else {
            return Next::Idle;
        };
        if opened.state == StageState::Waiting {
            return Next::Idle;
        }
        if let Some(step) = self.replace(stage, opened) {
            return Next::Take(step);
        }
        let (works, against) = self.evidence(stage);
        // Agents that a pause or the window keeps from the release must not miss most of the soak time.
        let has_evidence = works > 0 && (rollout.may_offer() || stage[Unsent] <= works);
        let awaited = stage.sum(Standing::AWAITED) + if works == 0 { stage[Dormant] } else { 0 };
        let is_waiting = awaited > 0 && self.now < self.deadline || self.is_offering(stage) || stage.awaits_downloads();
        match soaks_until(rollout) {
            Some(_) if !has_evidence => Next::Take(Step::Suspend),
            None if stage.awaits_downloads() && opened.soaked_ms == 0 => Next::Blocked(Obstacle::Downloading),
            None if stage[Updating] > 0 && opened.soaked_ms == 0 => Next::Blocked(Obstacle::Updating),
            None if has_evidence && (!is_waiting || opened.soaked_ms > 0) => Next::Take(Step::Soak),
            None if stage[Updating] > 0 => Next::Blocked(Obstacle::Updating),
            None if is_waiting || !rollout.may_offer() => Next::Idle,
            None if stage.present() == 0 => Next::Blocked(Obstacle::NoAgent),
            None => Next::Blocked(Obstacle::NoWorkingAgent),
            Some(until) if self.now < until => Next::Until(until),
            Some(_) if is_waiting || rollout.state == RolloutState::Paused => Next::Idle,
            Some(_) => self.conclude(works, against, Step::Pass),
        }
    }

    /// Returns `true` while the nodes work their way through these agents. That takes minutes if they are very many.
    fn is_offering(&self, agents: &Tally) -> bool {
        agents.sum(&[Unsent, Pending]) > 0 && self.offers_end_at.is_some_and(|at| self.now < at)
    }

    fn planned_stage(&self) -> Option<&Stage> {
        self.rollout.planned_stage(self.rollout.stages.len().checked_sub(1)?)
    }

    /// Returns the number of agents of the stage that can still tell whether the release works.
    fn witnesses(&self, stage: &Tally) -> u32 {
        let unsent = if self.now < self.deadline { stage.sum(&[Unsent, Dormant, Expected]) } else { stage.downloading };
        stage.sum(&[Works, Pending, Updating]) + self.against(stage) + unsent
    }

    /// Returns the number of agents that speak for the release, and of those that speak against it.
    ///
    /// A stage that has no witness, and cannot get one, relies on the agents that had the release before it.
    fn evidence(&self, stage: &Tally) -> (u32, u32) {
        let census = self.census;
        if mutants::is_active(Mutant::EvidenceIgnored) || self.passes_by_time() && self.now >= self.deadline {
            return (1, 0);
        }
        let has_selector = self.planned_stage().is_some_and(|planned| planned.selector().is_some());
        let can_get_none = stage.members() == 0 || !has_selector && census.coverage.possible_witnesses() == 0;
        if self.witnesses(stage) > 0 || !can_get_none {
            return (stage[Works], self.against(stage));
        }
        let mut all = Tally::default();
        census.stages.iter().for_each(|stage| all += stage);
        let unchanged =
            if has_selector { census.unchanged_in_stage } else { census.unchanged[Works] + census.unstaged[Works] };
        (all[Works] + unchanged, self.against(&all) + stage[Silent])
    }

    /// Names other members in place of the agents that have left a stage without a selector, or can give no evidence.
    fn replace(&self, stage: &Tally, opened: &OpenedStage) -> Option<Step> {
        let has_selector = self.planned_stage().is_some_and(|planned| planned.selector().is_some());
        // The earlier stages cover its share. If they are empty too, no member needed the release when it opened.
        let is_meant_empty =
            opened.size == 0 && stage.members() == 0 && self.census.stages.iter().any(|it| it.members() > 0);
        if has_selector
            || is_meant_empty
            || self.census.named_max == 0
            || !self.rollout.may_offer()
            || self.passes_by_time()
            || self.are_departures_spreading()
            || mutants::is_active(Mutant::CanariesNotReplaced)
        {
            return None;
        }
        let mut vacating = [Standing::GONE, &[Held]].concat();
        vacating.extend(Standing::LEAVING.iter().filter(|_| self.departures.are_ordinary));
        vacating.extend((self.now >= self.deadline).then_some(Expected));
        vacating.extend([Excused, Guest, Reverted].into_iter().filter(|_| self.witnesses(stage) == 0));
        let (named_max, remaining) =
            (u32::try_from(self.census.named_max).unwrap_or(1), stage.members() - stage.sum(&vacating));
        let staying = self.census.named.iter().filter(|(_, standing)| !vacating.contains(standing));
        // If none of many polling agents has come, most of them have ended.
        let missing = if stage[Dormant] >= DORMANT_AGENTS_MIN && stage[Dormant] == remaining {
            named_max.saturating_sub(staying.clone().map(|_| 1).sum())
        } else {
            opened.size.clamp(1, named_max).saturating_sub(remaining)
        };
        let adds_taker =
            missing == 0 && self.census.takers.lacks_canary() && staying.clone().count() < self.census.named_max;
        if missing == 0 && !adds_taker {
            return None;
        }
        // No gate would stop a bad release that moves from guest to guest, or among agents that are unhealthy anyway.
        // An empty stage takes unhealthy agents all the same, because the release may be their cure.
        let picked = self.census.coverage.pick(missing.max(1), |agent| {
            (agent.is_healthy || stage.present() == 0)
                && (!agent.is_guest || stage[Guest] == 0)
                && !(adds_taker && agent.keeps_collector)
        });
        (!picked.is_empty()).then(|| Step::Replace(staying.map(|(uid, _)| *uid).chain(picked).collect()))
    }

    /// Ends a rollout whose release has settled, once the gates have watched it until this time.
    fn watch(&self, until: FleetTime) -> Next {
        let reached = self.census.reached();
        // The stages of slow start have waited for their data, which counts toward the time since their last offer.
        let has_waited = self.rollout.plan == RolloutPlan::SlowStart && self.data_gate.check().is_some();
        let until = self.offers_end_at.filter(|_| has_waited && !self.passes_by_time()).unwrap_or(until);
        // Downloads may take longer than the watch, which then begins with the last switch.
        let until = self.offers_end_at.filter(|_| self.rollout.changes_collector()).map_or(until, |at| at.max(until));
        match reached[Works] + self.census.unchanged[Works] + u32::from(self.passes_by_time()) {
            _ if reached.awaits_downloads() => Next::Blocked(Obstacle::Downloading),
            _ if reached[Updating] > 0 => Next::Blocked(Obstacle::Updating),
            0 if reached.present() + self.census.unchanged.present() == 0 => Next::Blocked(Obstacle::NoAgent),
            _ if self.now <= until => Next::Until(until + 1),
            _ if self.is_offering(&reached) => Next::Idle,
            0 => Next::Blocked(Obstacle::NoWorkingAgent),
            works => self.conclude(works, reached.sum(&[Failed, Unhealthy, Suspect]), Step::End),
        }
    }

    /// Takes a step forward if the evidence allows it.
    fn conclude(&self, works: u32, against: u32, step: Step) -> Next {
        let outlook = self.reading(None, Outlook::IfProblemsLast);
        let can_stop = self.rollout.settled_at.is_none() || self.rollout.on_gate() == GateAction::RollBack;
        if works <= against {
            Next::Blocked(Obstacle::Outnumbered)
        } else if can_stop && (outlook.exceeded().is_some() || outlook.has_reached(Gate::Disconnected)) {
            Next::Blocked(Obstacle::GateAtRisk)
        } else if self.census.stages.last().is_some_and(|stage| stage[Updating] > 0) {
            Next::Blocked(Obstacle::Updating)
        } else if can_stop && self.are_departures_spreading() || self.quiet_at().is_some_and(|at| self.now < at) {
            Next::Blocked(Obstacle::Departures)
        } else {
            self.data_gate.obstacle(self.rules).map_or(Next::Take(step), Next::Blocked)
        }
    }

    /// Ends a rollback once no connected agent can be expected to return any more, and counts the stranded ones.
    fn finish_rollback(&self, counts: &mut RolloutCounts) -> Next {
        let (returns, timeout_ms) = (self.census.returns, self.rules.confirm_timeout_ms);
        counts.stranded = returns.stranded;
        let wait_ms = match (returns.pending, returns.failed) {
            _ if mutants::is_active(Mutant::RollbackEndsEarly) => return Next::Take(Step::End),
            (0, 0) => IN_FLIGHT_MS,
            // A supervisor may report a failure because the bad release is slow to shut down, and then recover.
            (0, _) => timeout_ms,
            _ => {
                timeout_ms.max(RETURN_TIMEOUT_MS).max(RETURN_MS_PER_AGENT * u64::from(self.census.reached().members()))
            }
        };
        let until = self.rollout.changed_at_fleet + wait_ms;
        if self.now < until {
            return Next::Until(until);
        }
        counts.stranded += returns.pending + returns.failed;
        Next::Take(Step::End)
    }
}

fn highest(new: RolloutCounts, stored: RolloutCounts) -> RolloutCounts {
    RolloutCounts {
        agents: new.agents.max(stored.agents),
        failed: new.failed.max(stored.failed),
        unhealthy: new.unhealthy.max(stored.unhealthy),
        ..stored
    }
}

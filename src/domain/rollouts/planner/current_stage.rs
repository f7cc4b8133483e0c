//! Decides when the current stage soaks, and when it passes.
//!
//! A stage passes only on evidence. It first waits for the answers of its agents. Its soak time then counts while one of
//! them works. At the end, the working agents must outnumber those that count against the revision, and no gate may
//! object.

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::Step;
use ampora_fleet::records::{Gate, GateAction, Obstacle, RolloutState, StageState};

use super::{Next, Planner};
use crate::gates::Problems;
use crate::phase::soaks_until;
use crate::status::AgentStatus::{self, Dormant, Expected, Lost, Pending, Silent, Unsent, Updating, Works};
use crate::status::StatusCounts;

/// The numbers of agents that count for and against a revision.
#[derive(Clone, Copy)]
pub(super) struct Balance {
    pub(super) working: u32,
    pub(super) against: u32,
}

impl Planner<'_> {
    /// Returns the next step of a stage that has opened, and has not closed.
    pub(super) fn run_stage(&self) -> Next {
        let rollout = self.rollout;
        let Some(opened) = rollout.stages.last().filter(|opened| opened.state != StageState::Waiting) else {
            return Next::Idle;
        };
        let stage = self.census.current_stage();
        if let Some(step) = self.replace_canaries(stage, opened) {
            return Next::Take(step);
        }
        let balance = self.balance(stage);
        // Agents that a pause or the window keeps from the revision must not miss most of the soak time.
        let has_evidence = balance.working > 0 && (rollout.may_offer() || stage[Unsent] <= balance.working);
        let awaits_answers = self.awaits_answers(stage, balance);

        if let Some(until) = soaks_until(rollout) {
            return if !has_evidence {
                Next::Take(Step::Suspend)
            } else if self.now < until {
                Next::Until(until)
            } else if awaits_answers || rollout.state == RolloutState::Paused {
                Next::Idle
            } else {
                self.conclude(balance, Step::Pass)
            };
        }

        // A soak time that was suspended continues as soon as there is evidence again.
        let was_suspended = opened.soaked_ms > 0;
        let may_soak = was_suspended || !awaits_answers && stage[Updating] == 0;
        if has_evidence && may_soak {
            Next::Take(Step::Soak)
        } else if stage.awaits_downloads() && !was_suspended {
            Next::Blocked(Obstacle::Downloading)
        } else if stage[Updating] > 0 {
            Next::Blocked(Obstacle::Updating)
        } else if awaits_answers || !rollout.may_offer() {
            Next::Idle
        } else if stage.present() == 0 {
            Next::Blocked(Obstacle::NoAgent)
        } else {
            Next::Blocked(Obstacle::NoWorkingAgent)
        }
    }

    /// Returns `true` while agents of the stage have yet to answer, and still have time for that.
    fn awaits_answers(&self, stage: &StatusCounts, balance: Balance) -> bool {
        let mut awaited = stage.sum(AgentStatus::AWAITED);
        if balance.working == 0 {
            awaited += stage[Dormant];
        }
        awaited > 0 && self.now < self.deadline || self.is_offering(stage) || stage.awaits_downloads()
    }

    /// Counts the agents of the stage for and against the revision.
    ///
    /// If no agent of the stage can give evidence, and the stage cannot get one that does, it relies on the agents that
    /// had the revision before it.
    fn balance(&self, stage: &StatusCounts) -> Balance {
        let census = self.census;
        if mutants::is_active(Mutant::EvidenceIgnored) || self.passes_by_time() && self.now >= self.deadline {
            return Balance { working: 1, against: 0 };
        }
        if self.has_lone_failure() {
            return Balance { working: census.reached()[Works], against: 0 };
        }
        let has_selector = self.census.stage_has_selector();
        let may_rely_on_others = stage.members() == 0 || !has_selector && !census.coverage.can_give_evidence();
        if self.can_give_evidence(stage) || !may_rely_on_others {
            return Balance { working: stage[Works], against: self.against(stage) };
        }
        let all_stages = StatusCounts::total(&census.stages);
        let outside_stages =
            if has_selector { census.unchanged_in_stage } else { census.unchanged[Works] + census.unstaged[Works] };
        Balance { working: all_stages[Works] + outside_stages, against: self.against(&all_stages) + stage[Silent] }
    }

    /// Returns `true` if an agent of the stage shows whether the revision works, or may yet do so.
    pub(super) fn can_give_evidence(&self, stage: &StatusCounts) -> bool {
        let unsent = if self.now < self.deadline { stage.sum(&[Unsent, Dormant, Expected]) } else { stage.downloading };
        stage.sum(&[Works, Pending, Updating]) + self.against(stage) + unsent > 0
    }

    /// Returns the number of agents that count against the revision. A single lost agent does not.
    fn against(&self, agents: &StatusCounts) -> u32 {
        let mut against = agents.sum(AgentStatus::AGAINST);
        if !self.departures.are_ordinary {
            against += agents.sum(AgentStatus::LEAVING);
            if agents[Lost] > 1 {
                against += agents[Lost];
            }
        }
        against
    }

    /// Takes a step that passes the stage or ends the rollout, if the evidence allows it.
    pub(super) fn conclude(&self, balance: Balance, step: Step) -> Next {
        let gates = self.gate_counts(Problems::ConfirmedOrSuspected);
        // Once all agents have the revision, a gate that only pauses protects none of them.
        let can_stop = self.rollout.settled_at.is_none() || self.rollout.on_gate() == GateAction::RollBack;
        let is_delayed = self.departures_delay_until().is_some_and(|at| self.now < at);
        if balance.working <= balance.against {
            Next::Blocked(Obstacle::Outnumbered)
        } else if can_stop && (gates.exceeded().is_some() || gates.has_reached(Gate::Disconnected)) {
            Next::Blocked(Obstacle::GateAtRisk)
        } else if self.census.stages.last().is_some_and(|stage| stage[Updating] > 0) {
            Next::Blocked(Obstacle::Updating)
        } else if can_stop && self.are_departures_spreading() || is_delayed {
            Next::Blocked(Obstacle::Departures)
        } else {
            self.data_gate.obstacle(self.rules).map_or(Next::Take(step), Next::Blocked)
        }
    }
}

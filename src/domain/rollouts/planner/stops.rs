//! Decides when a gate stops a rollout, and when only an operator can decide how it goes on.

use ampora_api_types::sentences::enumerated;
use ampora_comparison::Answer;
use ampora_fleet::proposal::Step;
use ampora_fleet::records::{Gate, GateAction, Obstacle, Rollout, RolloutState};
use ampora_flow::agreeing_agents_min;
use ampora_text::counted;
use ampora_time::FleetTime;

use super::{Next, Planner};
use crate::census::StuckQueues;
use crate::data_gate::PATIENCE_MS;
use crate::gates::{GateCounts, Problems};
use crate::health::Outage;
use crate::status::AgentStatus::{
    Displaced, Excused, Failed, Guest, Held, Missing, Pending, Reverted, Unhealthy, Works,
};

impl Planner<'_> {
    /// Iterates over the steps with which the gates would stop or pause the rollout. One that has succeeded can only be
    /// rolled back.
    pub(super) fn stops(&self) -> impl Iterator<Item = Step> {
        let stops = [
            self.stop_for_failures_or_departures(),
            self.stop_for_harm(),
            self.data_gate.pause(),
            self.pause_for_inconclusive_reverts(),
        ];
        let is_watched_for = |step: &Step| {
            matches!(step, Step::Halt { gate: Gate::Data, may_roll_back: true, .. })
                || matches!(step, Step::Stop { .. }) && self.rollout.counts_late_failures(self.now)
        };
        stops.into_iter().flatten().filter(move |step| self.rollout.is_active() || is_watched_for(step))
    }

    /// Returns the step that blocks a revision which has harmed enough agents, or pauses if it may not roll back. The limit
    /// is that of the gate `failed`, or the number of working agents if that is lower. It is at least two, unless the group
    /// has at most two agents.
    fn stop_for_harm(&self) -> Option<Step> {
        let Rollout { from, to, gate, .. } = self.rollout;
        let harmed = self.census.data.reverts.harmed(self.rollout.counted_since);
        let limit = self.gate_counts(Problems::Confirmed).usual_limits.failed.min(self.census.reached()[Works]);
        // Agents that arrive from another group cannot block the revision on which the members depend.
        let has_new_revision = from.as_ref().is_none_or(|from| from.id != to.id);
        let may_roll_back = has_new_revision && self.rollout.refused_targets.is_empty();
        let is_due =
            harmed >= limit.max(agreeing_agents_min(self.census.data.present)) && (may_roll_back || gate.is_none());
        if is_due { self.halt_for_harm(may_roll_back) } else { None }
    }

    /// Returns the step that stops the rollout for a loss that a second try has reproduced, if there is one.
    fn halt_for_harm(&self, may_roll_back: bool) -> Option<Step> {
        let loss = &self.census.data.reverts.reproduction()?.loss.loss;
        let agents = self.census.data.reverts.harmed(self.rollout.counted_since);
        if agents == 0 {
            return None;
        }
        let reason = format!(
            "The new revision loses {} on {}: {loss}. The loss ended on the old revision, and came back in a second try. {}",
            loss.signal,
            counted(agents, "agent", "agents"),
            loss.advice(self.rollout.expected_drop[loss.signal]),
        );
        Some(Step::Halt { gate: Gate::Data, agents, reason: reason.into(), may_roll_back })
    }

    /// Returns the step that pauses a rollout whose agents have used up their restarts. Going on would revert one agent
    /// after the other.
    fn pause_for_inconclusive_reverts(&self) -> Option<Step> {
        let agents = self.census.data.reverts.inconclusive(self.rollout.counted_since);
        let is_due = agents >= agreeing_agents_min(self.census.data.present)
            && self.rollout.gate.is_none()
            && !self.data_gate.reverts.are_undecided();
        is_due.then(|| {
            let reason = format!(
                "{} lost data twice on the new revision, but the old one did not show whether the revision is the cause. \
                 They stay on the old revision.",
                counted(agents, "agent", "agents")
            );
            Step::Halt { gate: Gate::Data, agents, reason: reason.into(), may_roll_back: false }
        })
    }

    /// Returns the step that stops the rollout for failures, bad health or departures.
    fn stop_for_failures_or_departures(&self) -> Option<Step> {
        let rollout = self.rollout;
        // A gate that only pauses has nothing to add to an earlier pause, and protects no agent once all have the revision.
        if rollout.on_gate() == GateAction::Pause && (rollout.gate.is_some() || rollout.settled_at.is_some()) {
            return None;
        }
        let gates = self.gate_counts(Problems::Confirmed);
        let Some(gate) = gates.exceeded().or_else(|| self.has_stage_failed().then(|| gates.prevailing())) else {
            return self.stop_for_departures(gates);
        };
        Some(Step::Stop { gate, agents: self.census.reached().shown.failed_or_unhealthy() })
    }

    /// Returns `true` if the time for answers is over, and the revision has failed on all agents of the stage, or on all
    /// but one. One agent that claims to work cannot protect a revision on which several others have failed.
    fn has_stage_failed(&self) -> bool {
        let stage = self.census.current_stage();
        let failed = stage.sum(&[Failed, Unhealthy]);
        let others = stage.present() - failed - stage.sum(&[Excused, Guest, Held, Reverted]);
        failed > others
            && others <= 1
            && self.now >= self.deadline
            && self.rollout.may_offer()
            && !self.has_lone_failure()
    }

    /// Returns `true` if one agent of the stage has failed, the rollout tolerates that, and all other agents work.
    pub(super) fn has_lone_failure(&self) -> bool {
        let stage = self.census.current_stage();
        let reached = self.census.reached();
        self.census.tolerates_one_failure(self.census.stages.len())
            && stage.sum(&[Failed, Unhealthy]) == 1
            && reached[Works] > 0
            && reached[Works] + 1 == reached.present()
    }

    /// Returns the step that stops the rollout for departures. It only pauses unless the control proves the difference.
    fn stop_for_departures(&self, gates: GateCounts) -> Option<Step> {
        let departures = self.departures;
        let agents = departures.from_new.max(gates.counted.disconnected);
        let are_too_many_lost = gates.has_reached(Gate::Disconnected);
        let is_worse = departures.answer == Answer::Worse && agents >= gates.limits.disconnected;
        let may_roll_back = is_worse || are_too_many_lost && departures.are_unprecedented;
        let should_pause = (are_too_many_lost || self.are_departures_spreading()) && self.rollout.gate.is_none();
        if !may_roll_back && !should_pause {
            return None;
        }
        let control = if departures.answer == Answer::NoControl {
            "no agent on the old revision gives a comparison".to_owned()
        } else {
            format!("the old one {} times", departures.from_control)
        };
        let cause = if self.census.departures.lost >= departures.from_new {
            "They disconnected and did not return."
        } else {
            "An eviction, for memory or disk, looks like a clean shutdown: read the events of the pods."
        };
        let caveat = if may_roll_back { "" } else { " The cause may lie elsewhere, so the rollout only pauses." };
        let reason = format!("Agents have left the new revision {agents} times, and {control}. {cause}{caveat}");
        Some(Step::Halt { gate: Gate::Disconnected, agents, reason: reason.into(), may_roll_back })
    }

    /// Returns `true` if replacing the agents that leave would only spread the revision.
    pub(super) fn are_departures_spreading(&self) -> bool {
        self.departures.answer != Answer::Same && self.departures.are_replacements_exhausted
    }

    /// Returns the fleet time until which departures that the control does not explain keep a stage from passing.
    pub(super) fn departures_delay_until(&self) -> Option<FleetTime> {
        let are_unexplained = self.departures.answer != Answer::Same && self.departures.are_suspicious;
        are_unexplained.then(|| self.census.departures.last_at + self.rules.confirm_timeout_ms.saturating_mul(2))
    }

    /// Returns the fleet time from which an outage that holds the rollout up pauses it.
    pub(super) fn outage_pauses_at(&self) -> Option<FleetTime> {
        Some(self.health.outage.as_ref()?.since.max(self.rollout.counted_since) + PATIENCE_MS)
    }

    /// Returns `next`, or else a more exact obstacle, or a pause if going on has a risk that only an operator can accept.
    pub(super) fn check_risks(&self, next: Next) -> Next {
        let census = self.census;
        let stage = census.current_stage();
        let is_running = self.rollout.state == RolloutState::Running;
        let is_final = matches!(next, Next::Take(Step::Settle | Step::End));
        let moves_forward = is_final || matches!(next, Next::Take(Step::Soak | Step::Pass));
        let lacks_agents = matches!(next, Next::Blocked(Obstacle::NoAgent | Obstacle::NoWorkingAgent));
        let lacks_healthy_agents =
            matches!(next, Next::Blocked(Obstacle::NoWorkingAgent | Obstacle::Outnumbered | Obstacle::GateAtRisk));
        let has_only_held_agents = lacks_agents && stage.present() == stage[Held];

        if moves_forward && let Some(obstacle) = census.upgradable.obstacle(is_final) {
            return Next::Blocked(obstacle);
        }
        // The only canary of a stage with a selector cannot block the revision, and no other can take its place.
        if lacks_agents
            && is_running
            && stage[Reverted] > 0
            && let Some(step) = self.halt_for_harm(false)
        {
            return Next::Take(step);
        }
        if has_only_held_agents && census.upgradable.failed > 0 {
            return Next::Blocked(Obstacle::DownloadFailed);
        }
        if lacks_healthy_agents && let Some(outage) = &self.health.outage {
            return self.wait_for_end_of(outage);
        }
        // Held agents outside the stage are of no use to a stage with a selector.
        let needs_held_agents =
            is_final || has_only_held_agents && (stage[Held] > 0 || !self.census.stage_has_selector());
        if needs_held_agents && is_running && census.stuck_queues.agents > 0 {
            return Next::Take(Step::AskToRestart(describe_stuck_queues(&census.stuck_queues).into()));
        }
        next
    }

    /// Waits for an outage to end, and pauses the rollout if that takes too long.
    fn wait_for_end_of(&self, outage: &Outage) -> Next {
        let unhealthy = &self.census.unhealthy;
        // A restart leaves a small stage without a working agent for a moment, and that is no outage.
        let restarting = self.census.reached().sum(&[Missing, Pending, Displaced]) + unhealthy.starting;
        let may_recover = restarting >= unhealthy.with_errors();
        let is_early = self.outage_pauses_at().is_some_and(|at| self.now < at);
        if self.rollout.state != RolloutState::Running || may_recover || is_early {
            return Next::Blocked(Obstacle::Outage);
        }
        let error = outage.text.lines().next().unwrap_or_default();
        let reason =
            format!("Agents are unhealthy in a way that may be an outage, so the revision is not blamed: {error}");
        Next::Take(Step::Halt { gate: Gate::Unhealthy, agents: 0, reason: reason.into(), may_roll_back: false })
    }
}

fn describe_stuck_queues(stuck: &StuckQueues) -> String {
    let mut names = stuck.names.clone();
    let unnamed = (stuck.agents as usize).saturating_sub(names.len());
    if unnamed > 0 {
        names.push(format!("{unnamed} more").into());
    }
    // A reason is cut at 512 bytes, so the names come last.
    format!(
        "Only agents with a stuck queue in memory remain. Resuming restarts them, which discards that data unless their \
         backend is back. The flow shows where their data stops. They are {}.",
        enumerated(&names)
    )
}

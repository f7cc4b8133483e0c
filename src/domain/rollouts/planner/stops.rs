//! Decides when a gate stops a rollout, and when only an operator can decide how it goes on.

use std::sync::Arc;

use ampora_api_types::sentences::enumerated;
use ampora_comparison::Answer;
use ampora_fleet::proposal::Step;
use ampora_fleet::records::{Gate, GateAction, Obstacle, Rollout, RolloutState};
use ampora_text::counted;
use ampora_time::FleetTime;

use super::{Next, Planner};
use crate::data_gate::PATIENCE_MS;
use crate::gates::{Outlook, Reading};
use crate::illnesses::Outage;
use crate::reverts::agreeing_agents_min;
use crate::standing::Standing::*;

impl Planner<'_> {
    /// Iterates over the steps with which the gates would stop or pause the rollout. One that has succeeded can only be
    /// rolled back.
    pub(super) fn stops(&self) -> impl Iterator<Item = Step> {
        let stops = [self.stop(), self.stop_for_harm(), self.data_gate.pause(), self.pause_for_inconclusive_reverts()];
        let may_follow_success =
            |step: &Step| matches!(step, Step::Stop { .. } | Step::Halt { gate: Gate::Data, may_roll_back: true, .. });
        stops.into_iter().flatten().filter(move |step| self.rollout.is_active() || may_follow_success(step))
    }

    /// Returns the step that blocks a revision which has made enough agents lose data. Their limit is that of failures.
    /// Two are enough if no more agents work, but one is not, unless the group has at most two.
    fn stop_for_harm(&self) -> Option<Step> {
        let Rollout { from, to, gate, .. } = self.rollout;
        let harmed = self.census.reverts.harmed();
        let limit = self.reading(None, Outlook::Now).usual_failed.min(self.census.reached()[Works]);
        // Agents that arrive from another group cannot block the revision on which the members depend.
        let has_new_revision = from.as_ref().is_none_or(|from| from.id != to.id);
        let may_roll_back = has_new_revision && self.rollout.refused_targets.is_empty();
        let is_due =
            harmed >= limit.max(agreeing_agents_min(self.census.present())) && (may_roll_back || gate.is_none());
        if is_due { self.halt_for_harm(may_roll_back) } else { None }
    }

    /// Returns the step that stops the rollout for a loss that a second try has reproduced, if there is one.
    fn halt_for_harm(&self, may_roll_back: bool) -> Option<Step> {
        let loss = &self.census.reverts.reproduction()?.loss.loss;
        let agents = self.census.reverts.harmed();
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
        let agents = self.census.reverts.inconclusive(self.rollout.counted_since);
        let is_due = agents >= agreeing_agents_min(self.census.present())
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

    /// Returns the step that stops the rollout for failures, ill health or departures.
    fn stop(&self) -> Option<Step> {
        let (rollout, reading) = (self.rollout, self.reading(None, Outlook::Now));
        if rollout.on_gate() == GateAction::Pause && (rollout.gate.is_some() || rollout.settled_at.is_some()) {
            return None;
        }
        let stage = self.census.stages.last().unwrap_or(&self.census.unstaged);
        let failed = stage.sum(&[Failed, Unhealthy]);
        // One agent that claims to work cannot protect a release on which the others have failed.
        let others = stage.present() - failed - stage.sum(&[Excused, Guest, Held, Reverted]);
        let have_all_failed = failed > others && others <= 1;
        let is_hopeless = have_all_failed && self.now >= self.deadline && rollout.may_offer();
        let Some(gate) = reading.exceeded().or_else(|| is_hopeless.then(|| reading.prevailing())) else {
            return self.stop_for_departures(reading);
        };
        Some(Step::Stop { gate, agents: self.census.reached().shown.failed_or_unhealthy() })
    }

    fn stop_for_departures(&self, reading: Reading) -> Option<Step> {
        let (found, [leaving, others]) = (self.departures, self.departures.counts);
        let agents = leaving.max(reading.counted.disconnected);
        let are_lost = reading.has_reached(Gate::Disconnected);
        let is_worse = found.answer == Answer::Worse && agents >= reading.limits.disconnected;
        let may_roll_back = is_worse || are_lost && found.is_unprecedented;
        let is_due = may_roll_back || (are_lost || self.are_departures_spreading()) && self.rollout.gate.is_none();
        is_due.then(|| {
            let control = match found.answer {
                Answer::NoControl => "no agent on the old revision gives a comparison".to_owned(),
                Answer::Worse | Answer::Unproven | Answer::Same => format!("the old one {others} times"),
            };
            let cause = if self.census.departures.lost >= leaving {
                "They disconnected and did not return."
            } else {
                "An eviction, for memory or disk, looks like a clean shutdown: read the events of the pods."
            };
            let weakness = if may_roll_back { "" } else { " The cause may lie elsewhere, so the rollout only pauses." };
            let reason = format!("Agents have left the new revision {agents} times, and {control}. {cause}{weakness}");
            Step::Halt { gate: Gate::Disconnected, agents, reason: reason.into(), may_roll_back }
        })
    }

    /// Returns `true` if replacing the agents that leave would only spread the release.
    pub(super) fn are_departures_spreading(&self) -> bool {
        self.departures.answer != Answer::Same && self.departures.is_worn_out
    }

    /// Returns the fleet time until which departures that the control does not explain hold a stage back.
    pub(super) fn quiet_at(&self) -> Option<FleetTime> {
        let is_doubted = self.departures.answer != Answer::Same && self.departures.is_suspicious;
        is_doubted.then(|| self.census.departures.last_at + self.rules.confirm_timeout_ms.saturating_mul(2))
    }

    /// Returns the fleet time from which an outage that blocks the rollout pauses it.
    pub(super) fn patience_ends_at(&self) -> Option<FleetTime> {
        Some(self.outage.as_ref()?.since.max(self.rollout.counted_since) + PATIENCE_MS)
    }

    /// Pauses instead of `next`, if the rollout cannot go on without a risk that only an operator can accept.
    pub(super) fn ask_operator(&self, next: Next) -> Next {
        let is_running = self.rollout.state == RolloutState::Running;
        let lacks_agents = matches!(next, Next::Blocked(Obstacle::NoAgent | Obstacle::NoWorkingAgent));
        let (stage, takers) = (self.census.stages.last().unwrap_or(&self.census.unstaged), &self.census.takers);
        let ends = matches!(next, Next::Take(Step::Settle | Step::End));
        let moves_on = ends || matches!(next, Next::Take(Step::Soak | Step::Pass));
        if let Some(obstacle) = takers.obstacle(ends).filter(|_| moves_on) {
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
        if takers.failed > 0 && lacks_agents && stage.present() == stage[Held] {
            return Next::Blocked(Obstacle::DownloadFailed);
        }
        let lacks_health =
            matches!(next, Next::Blocked(Obstacle::NoWorkingAgent | Obstacle::Outnumbered | Obstacle::GateAtRisk));
        if let Some(Outage { text, .. }) = self.outage.as_ref().filter(|_| lacks_health) {
            // A restart leaves a small stage without a working agent for a moment, and that is no outage.
            let restarting = self.census.reached().sum(&[Missing, Pending, Displaced]) + self.census.illnesses.starting;
            let may_recover = restarting >= self.census.illnesses.agents();
            let is_early = self.patience_ends_at().is_some_and(|at| self.now < at);
            if !is_running || may_recover || is_early {
                return Next::Blocked(Obstacle::Outage);
            }
            let reason = "Agents are unhealthy in a way that may be an outage, so the version is not blamed";
            let reason = format!("{reason}: {}", text.lines().next().unwrap_or_default()).into();
            return Next::Take(Step::Halt { gate: Gate::Unhealthy, agents: 0, reason, may_roll_back: false });
        }
        let has_selector = self.planned_stage().is_some_and(|planned| planned.selector().is_some());
        let are_only_held_left =
            ends || lacks_agents && stage.present() == stage[Held] && (stage[Held] > 0 || !has_selector);
        match &self.census.held {
            (count @ 1.., names) if are_only_held_left && is_running => {
                Next::Take(Step::AskToRestart(held_reason(*count, names).into()))
            }
            _ => next,
        }
    }
}

fn held_reason(count: u32, names: &[Arc<str>]) -> String {
    // A reason is cut at 512 bytes, so the names come last.
    let more =
        (count as usize).checked_sub(names.len()).filter(|more| *more > 0).map(|more| format!("{more} more").into());
    let names: Vec<_> = names.iter().cloned().chain(more).collect();
    format!(
        "Only agents with a stuck queue in memory remain. Resuming restarts them, which discards that data unless their \
         backend is back. The flow shows where their data stops. They are {}.",
        enumerated(&names)
    )
}

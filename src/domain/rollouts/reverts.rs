//! Decides which agents that lose data are reverted, which of them get the revision again, and when it is to blame.
//!
//! 1. An agent that loses data is reverted at once. If no agent delivers on the old revision, the quietest goes first,
//!    and becomes the control for the others.
//! 2. If the loss persists on the old revision, it has another cause, and the agent gets the revision again.
//! 3. If the loss ends, that may be chance. So the quietest of these agents gets the revision a second time.
//! 4. If it loses data again, and recovers again, the loss is *reproduced*. From then on, each agent that recovers on
//!    the old revision is *harmed*, and counts against the revision. Otherwise all of them get the revision again.
//!
//! See `docs/adr/2026-12-31-reverts.md`.

use std::sync::Arc;

use ampora_fleet::proposal::{LosingAgent, Step};
use ampora_fleet::records::{AgentRecord, Revert, RevertOutcome, Rollout, RolloutState};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{FAILED_STEP, REVERTS_STEP_MAX};
use ampora_flow::{AfterRevert, AgentVerdict, Loss, agreeing_agents_min};
use ampora_ids::InstanceUid;
use ampora_time::FleetTime;

use crate::data_gate::{DataReading, PATIENCE_MS, Revertible};

/// The time for which the next agents of a settled revision wait until the last ones have restarted.
const RESTART_WAIT_MS: u64 = 30_000;

/// The members of a group that a rollout has reverted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reverts {
    agents: Vec<RevertedAgent>,
}

#[derive(Clone, Debug)]
struct RevertedAgent {
    uid: InstanceUid,
    revert: Arc<Revert>,
    /// Whether it has confirmed other files than those of the rollout.
    runs_old_revision: bool,
    /// The fleet time at which it shut down or stayed away, so that it will show nothing more.
    departed_at: Option<FleetTime>,
}

impl RevertedAgent {
    fn has_departed(&self) -> bool {
        self.departed_at.is_some()
    }

    /// Returns `true` if it has departed before its second try could show anything.
    fn has_missed_second_try(&self) -> bool {
        let is_early =
            |at: FleetTime| self.revert.offered_again_at.is_none_or(|offered_at| at < offered_at + PATIENCE_MS);
        self.departed_at.is_some_and(is_early) && !self.has_persisted()
    }

    fn has_recovered(&self) -> bool {
        self.revert.is_in_effect() && self.revert.outcome == Some(RevertOutcome::Recovered)
    }

    fn has_persisted(&self) -> bool {
        self.revert.outcome == Some(RevertOutcome::Persisted)
    }

    fn awaits_outcome(&self) -> bool {
        self.revert.outcome.is_none() && !self.has_departed()
    }

    fn can_be_offered_again(&self) -> bool {
        self.revert.allows_second_try() && self.runs_old_revision && !self.has_departed()
    }
}

impl Reverts {
    /// Considers a member of the group.
    pub(crate) fn add(&mut self, fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord, now: FleetTime) {
        if let Some(revert) = rollout.revert_of(agent) {
            self.agents.push(RevertedAgent {
                uid: agent.uid,
                revert: Arc::clone(revert),
                runs_old_revision: agent.runs_other_than(&rollout.to),
                departed_at: fleet.departed_at(agent, now).or(fleet.silence(agent).map(|_| now)),
            });
        }
    }

    /// Returns the fleet time of the latest revert.
    pub(crate) fn latest_at(&self) -> Option<FleetTime> {
        self.agents.iter().map(|agent| agent.revert.at).max()
    }

    /// Returns the drops that have persisted on so many reverted agents that the revision is not their cause.
    pub(crate) fn unrelated_drops(&self, members: u32) -> Vec<Loss> {
        let mut drops: Vec<Loss> = Vec::new();
        for agent in self.agents.iter().filter(|agent| agent.has_persisted()) {
            let loss = &agent.revert.loss.loss;
            let is_new = loss.cause.may_be_intended() && !drops.iter().any(|known| known.is_like(loss));
            if is_new && self.persisted_like(loss) >= agreeing_agents_min(members) {
                drops.push(loss.clone());
            }
        }
        drops
    }

    fn persisted_like(&self, loss: &Loss) -> u32 {
        count(self.agents.iter().filter(|agent| agent.has_persisted() && agent.revert.loss.loss.is_like(loss)))
    }

    /// Returns a revert that has reproduced the loss: its agent has recovered for the second time. One recovery is enough
    /// if the agent got the revision after the revert of another that has missed its second try, as pods do.
    pub(crate) fn reproduction(&self) -> Option<&Revert> {
        let departed = self.agents.iter().filter(|agent| agent.has_missed_second_try());
        let first_departed_at = departed.map(|agent| agent.revert.at).min();
        let reproduces = |revert: &&Revert| {
            revert.first_outcome == Some(RevertOutcome::Recovered)
                || first_departed_at.is_some_and(|at| at < revert.offered_at)
        };
        self.agents.iter().filter(|agent| agent.has_recovered()).map(|agent| &*agent.revert).find(reproduces)
    }

    /// Returns the number of agents that the revision is known to harm, among those that were reverted at `since` or later.
    pub(crate) fn harmed(&self, since: FleetTime) -> u32 {
        if self.reproduction().is_none() {
            return 0;
        }
        count(self.agents.iter().filter(|agent| agent.has_recovered() && agent.revert.at >= since))
    }

    /// Returns the number of agents that were reverted twice without showing whether the revision is the cause.
    pub(crate) fn inconclusive(&self, since: FleetTime) -> u32 {
        let is_reproduced = self.reproduction().is_some();
        let is_inconclusive = |agent: &&RevertedAgent| {
            agent.revert.first_outcome.is_some()
                && agent.revert.at >= since
                && !(is_reproduced && agent.has_recovered())
        };
        count(self.agents.iter().filter(is_inconclusive))
    }

    /// Returns `true` if an agent on the old revision needs to be looked at again.
    pub(crate) fn need_readings(&self) -> bool {
        let is_reproduced = self.reproduction().is_some();
        self.agents.iter().any(|agent| {
            agent.awaits_outcome() || agent.can_be_offered_again() && (agent.has_persisted() || !is_reproduced)
        })
    }
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

/// Plans the reverts of one rollout at one time.
#[derive(Clone, Copy)]
pub(crate) struct RevertPlanner<'a> {
    pub(crate) rollout: &'a Rollout,
    pub(crate) reverts: &'a Reverts,
    /// Whether `reverts` has a [reproduction](Reverts::reproduction).
    pub(crate) is_reproduced: bool,
    /// The current reading of the data gate.
    pub(crate) reading: Option<&'a DataReading>,
    /// Whether there is no current reading, but the task will take one.
    pub(crate) awaits_reading: bool,
    /// The number of present agents that are judged together.
    pub(crate) members: u32,
    /// Whether the change window allows offers now. The rollout records that only until its revision has settled.
    pub(crate) is_window_open: bool,
    pub(crate) now: FleetTime,
}

impl<'a> RevertPlanner<'a> {
    /// Returns the step that is due. Ending a loss comes first.
    pub(crate) fn step(self) -> Option<Step> {
        self.revert().or_else(|| self.note_outcomes()).or_else(|| self.offer_again())
    }

    /// Returns `true` while it is open whether the revision has caused a loss.
    pub(crate) fn are_undecided(self) -> bool {
        self.agents().any(|agent| agent.awaits_outcome() || self.is_on_second_try(agent))
            || self.waiting_for_second_try().next().is_some()
    }

    /// Returns `true` if members that do not have the revision yet must go on waiting for it.
    pub(crate) fn withhold_revision(self) -> bool {
        self.are_undecided() || self.will_revert()
    }

    /// Returns `true` if an agent loses data, and will be reverted unless the loss turns out to have another cause.
    pub(crate) fn will_revert(self) -> bool {
        self.losing().any(|losing| self.may_revert_at_once(losing) || self.may_revert_as_control(losing))
    }

    /// Returns the fleet time at which a step may become due without a new reading.
    pub(crate) fn check_at(self) -> Option<FleetTime> {
        let awaited = self.agents().filter(|agent| agent.awaits_outcome());
        awaited.map(|agent| agent.revert.at + PATIENCE_MS).min()
    }

    fn agents(self) -> impl Iterator<Item = &'a RevertedAgent> {
        self.reverts.agents.iter()
    }

    fn revert_of(self, uid: InstanceUid) -> Option<&'a Revert> {
        self.agents().find(|agent| agent.uid == uid).map(|agent| &*agent.revert)
    }

    /// Iterates over the agents that lose data and can be reverted. The reading may be older than their revert.
    fn losing(self) -> impl Iterator<Item = &'a Revertible> {
        let losing = self.reading.into_iter().flat_map(|reading| &reading.revertible);
        losing.filter(move |losing| {
            self.revert_of(losing.agent.uid).is_none_or(|revert| revert.offered_at < losing.agent.offered_at)
        })
    }

    /// Returns what the latest reading says about a reverted agent.
    fn after_revert(self, agent: &RevertedAgent) -> AfterRevert {
        let reading = self.reading.filter(|reading| reading.at > agent.revert.at);
        reading.and_then(|reading| reading.after_reverts.get(&agent.uid).copied()).unwrap_or(AfterRevert::Waiting)
    }

    /// Returns `true` if an agent need not wait for a control: it has one, it is on its second try, or the loss is
    /// reproduced.
    fn may_revert_at_once(self, losing: &Revertible) -> bool {
        losing.has_control || self.revert_of(losing.agent.uid).is_some() || self.is_reproduced
    }

    /// Returns `true` if an agent may be reverted in order to get a control. That is pointless once the loss has persisted
    /// on other agents.
    fn may_revert_as_control(self, losing: &Revertible) -> bool {
        self.reverts.persisted_like(&losing.agent.loss.loss) < agreeing_agents_min(self.members)
    }

    /// Returns the number of agents that a step may restart now. Once all agents have the revision, that is a tenth of
    /// them at a time.
    fn restarts_max(self) -> usize {
        if self.rollout.settled_at.is_none() {
            return usize::MAX;
        }
        let is_restarting = |agent: &RevertedAgent| {
            let changed_at = agent.revert.offered_again_at.unwrap_or(agent.revert.at);
            let has_switched = agent.runs_old_revision == agent.revert.is_in_effect();
            !has_switched && !agent.has_departed() && self.now < changed_at + RESTART_WAIT_MS
        };
        (self.members.div_ceil(10) as usize).saturating_sub(self.agents().filter(|agent| is_restarting(agent)).count())
    }

    fn revert(self) -> Option<Step> {
        let mut agents: Vec<&LosingAgent> =
            self.losing().filter(|losing| self.may_revert_at_once(losing)).map(|losing| &losing.agent).collect();
        agents.sort_by_key(|agent| std::cmp::Reverse(agent.loss.received_per_minute));
        let is_control_coming =
            self.agents().any(|agent| agent.awaits_outcome() && self.after_revert(agent) != AfterRevert::Idle);
        if agents.is_empty() && !is_control_coming {
            let candidates =
                self.losing().filter(|losing| self.may_revert_as_control(losing)).map(|losing| &losing.agent);
            agents.extend(candidates.min_by_key(|agent| quietness(agent.loss.received_per_minute)));
        }
        agents.truncate(self.restarts_max().min(REVERTS_STEP_MAX));
        (!agents.is_empty()).then(|| Step::Revert(agents.into_iter().cloned().collect()))
    }

    fn note_outcomes(self) -> Option<Step> {
        let outcome = |agent: &RevertedAgent| match self.after_revert(agent) {
            AfterRevert::Recovered => Some(RevertOutcome::Recovered),
            AfterRevert::Persists | AfterRevert::Worse => Some(RevertOutcome::Persisted),
            AfterRevert::Waiting | AfterRevert::Idle => {
                (self.now >= agent.revert.at + PATIENCE_MS).then_some(RevertOutcome::Unknown)
            }
        };
        let awaited = self.agents().filter(|agent| agent.awaits_outcome());
        let outcomes: Vec<_> =
            awaited.filter_map(|agent| Some((agent.uid, outcome(agent)?))).take(FAILED_STEP).collect();
        (!outcomes.is_empty()).then_some(Step::NoteOutcomes(outcomes))
    }

    fn offer_again(self) -> Option<Step> {
        let may_offer =
            self.is_window_open && (self.rollout.may_offer() || self.rollout.state == RolloutState::Succeeded);
        // Agents that still lose data may need the reverted ones as their control.
        if self.will_revert() || !may_offer {
            return None;
        }
        // An agent whose loss has persisted stays back while the outage lasts: it is the control, and a restart would
        // discard its queue. It need not wait if the loss is a drop or a dry source, or is worse on the old revision.
        let may_leave_old_revision = |agent: &&RevertedAgent| {
            agent.revert.loss.loss.cause.may_be_intended()
                || matches!(self.after_revert(agent), AfterRevert::Recovered | AfterRevert::Worse)
        };
        let persisted = self.agents().filter(|agent| agent.has_persisted() && agent.can_be_offered_again());
        let mut agents: Vec<_> =
            persisted.filter(may_leave_old_revision).chain(self.next_second_tries()).map(|agent| agent.uid).collect();
        agents.truncate(self.restarts_max().min(FAILED_STEP));
        (!agents.is_empty()).then_some(Step::OfferAgain(agents))
    }

    /// Iterates over the agents whose loss has not persisted, as long as no second try has reproduced it.
    fn waiting_for_second_try(self) -> impl Iterator<Item = &'a RevertedAgent> {
        self.agents().filter(move |agent| !self.is_reproduced && agent.can_be_offered_again() && !agent.has_persisted())
    }

    /// Returns the agents whose second try is due: all that were reverted before a second try which has passed, or else
    /// the quietest.
    fn next_second_tries(self) -> Vec<&'a RevertedAgent> {
        let is_second_revert_open =
            |agent: &RevertedAgent| agent.awaits_outcome() && agent.revert.first_outcome.is_some();
        if self.agents().any(|agent| self.is_on_second_try(agent) || is_second_revert_open(agent)) {
            return Vec::new();
        }
        // No second try is open here, so each one that did not end in a revert has passed.
        let passed = self.agents().filter(|agent| !agent.has_persisted() && !agent.has_departed());
        let passed_at = passed.filter_map(|agent| agent.revert.offered_again_at).max();
        let cleared: Vec<_> = self.waiting_for_second_try().filter(|agent| Some(agent.revert.at) < passed_at).collect();
        if !cleared.is_empty() {
            return cleared;
        }
        Vec::from_iter(
            self.waiting_for_second_try().min_by_key(|agent| quietness(agent.revert.loss.received_per_minute)),
        )
    }

    /// Returns `true` if an agent has got the revision again after its loss had ended, and has no verdict yet.
    fn is_on_second_try(self, agent: &RevertedAgent) -> bool {
        let Some(offered_at) = agent.revert.offered_again_at else {
            return false;
        };
        if agent.has_persisted() || agent.has_departed() {
            return false;
        }
        let reading = self.reading.filter(|reading| reading.at > offered_at);
        match reading.and_then(|reading| reading.second_tries.get(&agent.uid)) {
            Some(AgentVerdict::Delivers | AgentVerdict::NoEvidence | AgentVerdict::Excused(_)) => false,
            Some(AgentVerdict::Suspect(_) | AgentVerdict::Outage(_) | AgentVerdict::Losing { .. }) => true,
            Some(AgentVerdict::Waiting) | None => self.awaits_reading || self.now < offered_at + PATIENCE_MS,
        }
    }
}

/// The rate from which an agent gives a quick verdict: five items a second.
const CLEAR_ITEMS_PER_MINUTE: u64 = 300;

/// Orders agents by how well they suit a trial, which should give a quick verdict and risk little data. The agents with
/// enough traffic for a quick verdict come first, the quietest first. The others follow, the busiest first.
pub(crate) fn quietness(items_per_minute: u64) -> impl Ord {
    (items_per_minute < CLEAR_ITEMS_PER_MINUTE, items_per_minute.abs_diff(CLEAR_ITEMS_PER_MINUTE))
}

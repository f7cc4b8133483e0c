//! Plans the next revert, outcome or second try, from the states of the reverted agents and the latest reading.

use ampora_fleet::proposal::{LosingAgent, Step};
use ampora_fleet::records::{Revert, RevertOutcome, Rollout, RolloutState};
use ampora_fleet::state::limits::{FAILED_STEP, REVERTS_STEP_MAX};
use ampora_flow::{AfterRevert, AgentVerdict, agreeing_agents_min};
use ampora_ids::InstanceUid;
use ampora_time::FleetTime;

use super::{RevertState, RevertedAgent, Reverts};
use crate::data_gate::{DataReading, PATIENCE_MS, Revertible};
use crate::kinds::quietness;

/// The time for which the next agents of a settled revision wait until the last ones have restarted.
const RESTART_WAIT_MS: u64 = 30_000;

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
        self.agents().any(|agent| agent.state == RevertState::AwaitsOutcome || self.is_second_try_open(agent))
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
        self.agents_in(RevertState::AwaitsOutcome).map(|agent| agent.revert.at + PATIENCE_MS).min()
    }

    fn agents(self) -> impl Iterator<Item = &'a RevertedAgent> {
        self.reverts.agents.iter()
    }

    fn agents_in(self, state: RevertState) -> impl Iterator<Item = &'a RevertedAgent> {
        self.agents().filter(move |agent| agent.state == state)
    }

    fn revert_of(self, uid: InstanceUid) -> Option<&'a Revert> {
        self.agents().find(|agent| agent.uid == uid).map(|agent| &*agent.revert)
    }

    /// Iterates over the agents that lose data and can be reverted. The reading may be older than their revert or
    /// their failure.
    fn losing(self) -> impl Iterator<Item = &'a Revertible> {
        let losing = self.reading.into_iter().flat_map(|reading| &reading.revertible);
        losing.filter(move |losing| {
            let LosingAgent { uid, offered_at, .. } = losing.agent;
            self.revert_of(uid).is_none_or(|revert| revert.offered_at < offered_at)
                && !self.reverts.failed.contains(&uid)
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
            let has_departed = matches!(agent.state, RevertState::Departed { .. });
            !has_switched && !has_departed && self.now < changed_at + RESTART_WAIT_MS
        };
        (self.members.div_ceil(10) as usize).saturating_sub(self.agents().filter(|agent| is_restarting(agent)).count())
    }

    fn revert(self) -> Option<Step> {
        let mut agents: Vec<&LosingAgent> =
            self.losing().filter(|losing| self.may_revert_at_once(losing)).map(|losing| &losing.agent).collect();
        agents.sort_by_key(|agent| std::cmp::Reverse(agent.loss.received_per_minute));
        let is_control_coming =
            self.agents_in(RevertState::AwaitsOutcome).any(|agent| self.after_revert(agent) != AfterRevert::Idle);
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
        let awaited = self.agents_in(RevertState::AwaitsOutcome);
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
        let released = self.agents_in(RevertState::AwaitsEndOfLoss).filter(may_leave_old_revision);
        let mut agents: Vec<_> = released.chain(self.next_second_tries()).map(|agent| agent.uid).collect();
        agents.truncate(self.restarts_max().min(FAILED_STEP));
        (!agents.is_empty()).then_some(Step::OfferAgain(agents))
    }

    /// Iterates over the agents whose loss has not persisted, as long as no second try has reproduced it.
    fn waiting_for_second_try(self) -> impl Iterator<Item = &'a RevertedAgent> {
        self.agents_in(RevertState::AwaitsSecondTry).filter(move |_| !self.is_reproduced)
    }

    /// Returns the agents whose second try is due: all that were reverted before a second try which has passed, or else
    /// the quietest.
    fn next_second_tries(self) -> Vec<&'a RevertedAgent> {
        let is_second_revert_open =
            |agent: &RevertedAgent| agent.state == RevertState::AwaitsOutcome && agent.revert.first_outcome.is_some();
        if self.agents().any(|agent| self.is_second_try_open(agent) || is_second_revert_open(agent)) {
            return Vec::new();
        }
        // No second try is open here, so each one that did not end in a revert has passed.
        let passed = self.agents().filter(|agent| matches!(agent.state, RevertState::SecondTry { .. }));
        let passed_at = passed.filter_map(|agent| agent.revert.offered_again_at).max();
        let cleared: Vec<_> = self.waiting_for_second_try().filter(|agent| Some(agent.revert.at) < passed_at).collect();
        if !cleared.is_empty() {
            return cleared;
        }
        Vec::from_iter(
            self.waiting_for_second_try().min_by_key(|agent| quietness(agent.revert.loss.received_per_minute)),
        )
    }

    /// Returns `true` if an agent is on its second try, and has not passed it yet.
    fn is_second_try_open(self, agent: &RevertedAgent) -> bool {
        let RevertState::SecondTry { since } = agent.state else {
            return false;
        };
        let reading = self.reading.filter(|reading| reading.at > since);
        match reading.and_then(|reading| reading.second_tries.get(&agent.uid)) {
            Some(AgentVerdict::Delivers | AgentVerdict::NoEvidence | AgentVerdict::Excused(_)) => false,
            Some(AgentVerdict::Suspect(_) | AgentVerdict::Outage(_) | AgentVerdict::Losing { .. }) => true,
            Some(AgentVerdict::Waiting) | None => self.awaits_reading || self.now < since + PATIENCE_MS,
        }
    }
}

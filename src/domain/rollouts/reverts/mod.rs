//! Decides which agents that lose data are reverted, which of them get the revision again, and when it is to blame.
//!
//! 1. An agent that loses data is reverted at once. If no agent delivers on the old revision, the quietest goes first,
//!    and becomes the control for the others.
//! 2. If the loss persists on the old revision, it has another cause, and the agent gets the revision again.
//! 3. If the loss ends, that may be chance. So the quietest of these agents gets the revision a second time.
//! 4. If it loses data again, and recovers again, the loss is *reproduced*. From then on, each agent that recovers on
//!    the old revision is *harmed*, and counts against the revision. Otherwise all of them get the revision again.
//!
//! This module finds the [`RevertState`] of each reverted agent, and what their reverts prove. `planner` chooses the next
//! step. See `docs/adr/2026-12-31-reverts.md`.

mod planner;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::records::{Gate, Revert, RevertOutcome, Rollout};
use ampora_fleet::state::Fleet;
use ampora_flow::{Loss, agreeing_agents_min};
use ampora_ids::InstanceUid;
use ampora_time::FleetTime;

pub(crate) use self::planner::RevertPlanner;
use crate::data_gate::{Member, PATIENCE_MS};

/// The members of a group that a rollout has reverted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reverts {
    agents: Vec<RevertedAgent>,
    /// The members on which the revision has failed for another reason than lost data. They have gone back already.
    failed: BTreeSet<InstanceUid>,
}

#[derive(Clone, Debug)]
struct RevertedAgent {
    uid: InstanceUid,
    revert: Arc<Revert>,
    state: RevertState,
    /// Whether it has confirmed other files than those of the rollout.
    runs_old_revision: bool,
}

/// The state of a reverted agent, which says what the agent waits for.
///
/// ```text
/// AwaitsOutcome ─┬─ the loss persists ───▶ AwaitsEndOfLoss ── offered again ─▶ Finished
///       ▲        ├─ it ends, or unknown ─▶ AwaitsSecondTry ── offered again ─▶ SecondTry ─┐
///       │        └─ second revert ───────▶ Finished                                       │
///       └───────────────────────────────── it loses data again ───────────────────────────┘
/// ```
///
/// Each state can end in `Departed`. An agent whose outcome is known is `Returning` until it confirms the old revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RevertState {
    /// It has been sent back, and its metrics have yet to show whether the loss ends.
    AwaitsOutcome,
    /// It loses data on the old revision too, and gets the new one again when that has ended.
    AwaitsEndOfLoss,
    /// Its loss has not persisted. It gets the revision again, unless another agent reproduces the loss first.
    AwaitsSecondTry,
    /// It was released to get the revision again at this fleet time. Only a reading tells whether the try has passed,
    /// so the agent stays in this state if it has.
    SecondTry { since: FleetTime },
    /// It could get the revision again, but has not confirmed the old one yet.
    Returning,
    /// Nothing more is planned for it: it was reverted twice, or got the revision again after a loss with another cause.
    Finished,
    /// It shut down or stayed away at this fleet time, and will show nothing more.
    Departed { at: FleetTime },
}

impl RevertState {
    /// Returns the state of an agent that is present.
    fn of(revert: &Revert, runs_old_revision: bool) -> Self {
        use RevertOutcome::{Persisted, Recovered, Unknown};
        match (revert.outcome, revert.offered_again_at) {
            (None, _) => Self::AwaitsOutcome,
            (Some(Recovered | Unknown), Some(since)) => Self::SecondTry { since },
            (Some(_), _) if !revert.allows_second_try() => Self::Finished,
            (Some(_), _) if !runs_old_revision => Self::Returning,
            (Some(Persisted), _) => Self::AwaitsEndOfLoss,
            (Some(Recovered | Unknown), None) => Self::AwaitsSecondTry,
        }
    }
}

impl RevertedAgent {
    /// Returns `true` if its loss has ended on the old revision, and it is still kept there.
    fn has_recovered(&self) -> bool {
        self.revert.is_in_effect() && self.revert.outcome == Some(RevertOutcome::Recovered)
    }

    fn has_persisted(&self) -> bool {
        self.revert.outcome == Some(RevertOutcome::Persisted)
    }

    /// Returns `true` if it has departed before its second try could show anything.
    fn has_missed_second_try(&self) -> bool {
        let RevertState::Departed { at } = self.state else {
            return false;
        };
        !self.has_persisted() && self.revert.offered_again_at.is_none_or(|offered_at| at < offered_at + PATIENCE_MS)
    }
}

impl Reverts {
    /// Considers a member of the group.
    pub(crate) fn add(&mut self, fleet: &Fleet, rollout: &Rollout, member: Member<'_>, now: FleetTime) {
        let Member { agent, attempt, .. } = member;
        let failure = attempt.and_then(|attempt| attempt.failure.as_ref());
        // Only a revision with flow has readings, which may still name such an agent.
        if rollout.to.flow && failure.is_some_and(|failure| failure.gate != Gate::Data) {
            self.failed.insert(agent.uid);
        }
        let Some(revert) = rollout.revert_of(agent) else {
            return;
        };
        let runs_old_revision = agent.runs_other_than(&rollout.to);
        let state = match fleet.departed_at(agent, now).or(fleet.silence(agent).map(|_| now)) {
            Some(at) => RevertState::Departed { at },
            None => RevertState::of(revert, runs_old_revision),
        };
        self.agents.push(RevertedAgent { uid: agent.uid, revert: Arc::clone(revert), state, runs_old_revision });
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
        self.agents.iter().any(|agent| match agent.state {
            RevertState::AwaitsOutcome | RevertState::AwaitsEndOfLoss => true,
            RevertState::AwaitsSecondTry => !is_reproduced,
            RevertState::SecondTry { .. }
            | RevertState::Returning
            | RevertState::Finished
            | RevertState::Departed { .. } => false,
        })
    }
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

//! Reverts: the return of one agent to its rollback target because it has lost data on a new revision.
//!
//! A revert blames nothing yet. If the loss ends, the agent gets the revision a second time, and only a loss that comes
//! back with it counts against the revision. See `docs/adr/2026-12-31-reverts.md`.

use ampora_flow::{Loss, MeasuredLoss};
use ampora_ids::{InstanceUid, RolloutId};
use ampora_text::{counted, pluralize};
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{AgentRecord, Gate, Rollout};

/// The latest revert of an agent. A rollout reverts an agent at most twice, so it restarts it at most four times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revert {
    pub rollout: RolloutId,
    /// Fleet time of the offer under which the agent lost data.
    pub offered_at: FleetTime,
    /// Fleet time of the revert.
    pub at: FleetTime,
    pub loss: MeasuredLoss,
    /// What the old revision has shown; `None` until that is known.
    pub outcome: Option<RevertOutcome>,
    /// Fleet time at which the agent was released to get the revision again. That follows only a first revert.
    pub offered_again_at: Option<FleetTime>,
    /// The outcome of the first revert, if this is the second.
    pub first_outcome: Option<RevertOutcome>,
}

/// What has become of a loss on the old revision. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RevertOutcome {
    /// The loss has ended.
    Recovered,
    /// The loss has gone on, so it has another cause.
    Persisted,
    /// The agent's metrics have not told in time.
    Unknown,
}

impl Revert {
    /// Returns `true` if the agent is kept on the old revision.
    pub fn is_in_effect(&self) -> bool {
        self.offered_again_at.is_none()
    }

    /// Returns `true` if the agent is kept on the old revision, and may get the new one once more.
    pub fn allows_second_try(&self) -> bool {
        self.is_in_effect() && self.outcome.is_some() && self.first_outcome.is_none()
    }
}

/// The reverts of one rollout, as its census counts them. Only `kept` and `exited` fall while the rollout goes on, so a
/// client that misses a state still learns of every step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevertSummary {
    /// The agents that are kept on the old revision because they have lost data.
    pub kept: u32,
    /// The agents that have gone back after the success, because their collector kept exiting.
    pub exited: u32,
    pub first: RevertCounts,
    /// The agents that were released to get the revision again.
    pub offered_again: u32,
    pub second: RevertCounts,
    pub latest: Option<LatestRevert>,
}

/// A number of reverts, and the numbers of those that have each [`RevertOutcome`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevertCounts {
    pub agents: u32,
    pub recovered: u32,
    pub persisted: u32,
    pub unknown: u32,
}

/// The most recent revert of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatestRevert {
    pub agent: InstanceUid,
    pub at: FleetTime,
    pub loss: Loss,
}

/// The part of a rollout's watch in which agents can still go back by themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemainingWatch {
    /// Wall time at which it ends at the latest.
    pub until: WallTime,
    /// Whether lost data reverts an agent. Otherwise only repeated exits do.
    pub covers_data: bool,
}

impl RevertCounts {
    fn count(&mut self, outcome: Option<RevertOutcome>) {
        self.agents += 1;
        match outcome {
            Some(RevertOutcome::Recovered) => self.recovered += 1,
            Some(RevertOutcome::Persisted) => self.persisted += 1,
            Some(RevertOutcome::Unknown) => self.unknown += 1,
            None => {}
        }
    }
}

impl RevertSummary {
    /// Counts a member of the rollout's group.
    pub fn count(&mut self, rollout: &Rollout, agent: &AgentRecord) {
        let sent_back = agent.attempt().filter(|attempt| rollout.has_sent_back(attempt));
        match sent_back.and_then(|attempt| attempt.failure.as_ref()) {
            Some(failure) if failure.gate == Gate::Data => self.kept += 1,
            Some(_) => self.exited += 1,
            None => {}
        }
        let Some(revert) = rollout.revert_of(agent) else { return };
        let is_second = revert.first_outcome.is_some();
        self.first.count(revert.first_outcome.or(revert.outcome));
        self.offered_again += u32::from(is_second || !revert.is_in_effect());
        if is_second {
            self.second.count(revert.outcome);
        }
        if self.latest.as_ref().is_none_or(|latest| latest.at < revert.at) {
            self.latest = Some(LatestRevert { agent: agent.uid, at: revert.at, loss: revert.loss.loss.clone() });
        }
    }

    /// Returns `true` if the rollout has reverted no agent.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the number of agents that have gone back, and do not get the revision at present.
    pub fn gone_back(&self) -> u32 {
        self.kept.saturating_add(self.exited)
    }

    /// Says in one line which agents have [gone back](Self::gone_back), if any have.
    pub fn sentence(&self) -> Option<String> {
        let mut clauses = Vec::new();
        if self.kept > 0 {
            let agents = counted(self.kept, "agent", "agents");
            clauses.push(format!("{agents} lost data and {} reverted", pluralize(self.kept, "was", "were")));
        }
        if self.exited > 0 {
            let agents = counted(self.exited, "agent", "agents");
            clauses.push(format!("{agents} went back because the collector kept exiting"));
        }
        (!clauses.is_empty()).then(|| clauses.join("; "))
    }
}

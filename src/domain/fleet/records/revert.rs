//! Reverts: the return of one agent to its rollback target because it has lost data on a new revision.
//!
//! A revert blames nothing yet. If the loss ends, the agent gets the revision a second time, and only a loss that comes
//! back with it counts against the revision. See `docs/adr/2026-12-31-reverts.md`.

use ampora_flow::MeasuredLoss;
use ampora_ids::RolloutId;
use ampora_time::FleetTime;
use serde::{Deserialize, Serialize};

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

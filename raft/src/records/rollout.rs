//! The rollout state of each group: the progress of the new version, and the agents on which it failed.

use std::sync::Arc;

use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

use super::VersionRef;
use crate::ids::{ConfigHash, InstanceUid};

/// The rollout state of a group. It does not exist before the first assignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The group.
    pub group: Arc<str>,
    /// The log index of the last change to this row or its group. Proposals that advance the rollout must match it.
    pub revision: u64,
    /// The version that was settled before the current one. A revert returns to it.
    pub previous: Option<VersionRef>,
    /// The version whose failures are counted; `None` if there is no rollout, or its version is quarantined.
    pub candidate: Option<Candidate>,
    /// Versions that are not offered to this group, oldest first. At most [`crate::fleet::limits::QUARANTINED_MAX`].
    pub quarantined: Vec<Quarantined>,
}

/// A version that is being rolled out, or has just settled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    /// The hash of the version.
    pub hash: ConfigHash,
    /// Agents whose placement is below this value belong to earlier batches. The rollout does not wait for them.
    pub base: u64,
    /// The number of agents below the threshold when the batch was opened; 0 before the first batch.
    pub size: u32,
    /// Fleet time at which the batch was opened.
    pub opened_at_fleet: FleetTime,
    /// Wall time at which the batch was opened.
    pub opened_at: WallTime,
    /// Fleet time at which the version settled. Failures are counted for a while longer.
    pub settled_at: Option<FleetTime>,
    /// Agents that reported FAILED or became unhealthy with this version. At most
    /// [`crate::fleet::limits::FAILURES_MAX`].
    pub failed: Vec<InstanceUid>,
}

impl Candidate {
    /// Creates the initial state, before the first batch.
    pub fn new(hash: ConfigHash) -> Self {
        Self {
            hash,
            base: 0,
            size: 0,
            opened_at_fleet: FleetTime::ZERO,
            opened_at: WallTime::ZERO,
            settled_at: None,
            failed: Vec::new(),
        }
    }

    /// Opens the next batch. `base` is the threshold of the previous batch.
    pub(crate) fn open_batch(&mut self, base: u64, size: u32, now: (FleetTime, WallTime)) {
        (self.base, self.size) = (base, size);
        (self.opened_at_fleet, self.opened_at) = now;
    }
}

/// A version that a group is not offered until an operator lifts the quarantine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantined {
    /// The version.
    pub version: VersionRef,
    /// A text that states the number of failed agents and the last error, at most 512 bytes.
    pub reason: Arc<str>,
    /// The number of agents that failed.
    pub failures: u32,
    /// Wall time of the quarantine, for display.
    pub since: WallTime,
}

impl Quarantined {
    /// The text that precedes the error of the agent that failed last.
    pub(crate) const LAST_ERROR_PREFIX: &str = "the last one with: ";

    /// The error of the agent that failed last.
    pub fn message(&self) -> &str {
        let parts = self.reason.split_once(Self::LAST_ERROR_PREFIX);
        parts.map_or(&*self.reason, |(_, message)| message)
    }
}

/// The settings that decide when a rollout fails and how long it waits for an agent. They apply to the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutRules {
    /// How many agents of a group must fail to quarantine a version (`rollout.quarantine_failures`).
    pub quarantine_failures: u32,
    /// How long an agent may take to confirm a version (`rollout.confirm_timeout_seconds`). Failures are counted for
    /// the same time after the version has settled.
    pub confirm_timeout_ms: u64,
}

impl Default for RolloutRules {
    fn default() -> Self {
        Self { quarantine_failures: 3, confirm_timeout_ms: 60_000 }
    }
}

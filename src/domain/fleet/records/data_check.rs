//! The stored verdict of the data gate, and the drop of data that an operator declares.

use ampora_flow::{Judgment, PerSignal, Verdict};
use ampora_ids::InstanceUid;
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

/// The percentage of each signal that a change drops on purpose, up to 100.
pub type ExpectedDrop = PerSignal<u8>;

/// A verdict of the data gate, with its evidence. The samples behind it never enter the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataCheck {
    /// The verdict and the figures of both revisions.
    pub judgment: Judgment,
    /// Agents on the new revision that lose data, at most [`crate::state::limits::FAILURE_EXAMPLES_MAX`].
    pub examples: Vec<InstanceUid>,
    /// Wall time of the evidence, for display.
    pub at: WallTime,
    /// Fleet time of the evidence.
    pub at_fleet: FleetTime,
    /// Set while the verdict is inconclusive: the fleet time from which the gate counts how long it has waited for a
    /// clear one.
    pub doubted_since: Option<FleetTime>,
}

impl DataCheck {
    /// Returns `true` if the revision loses data, or may do so.
    pub fn indicates_loss(&self) -> bool {
        matches!(self.judgment.verdict, Verdict::Suspect | Verdict::Backend | Verdict::Losing)
    }
}

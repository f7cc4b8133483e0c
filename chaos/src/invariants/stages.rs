//! The invariants of stages, checked against the versions that agents receive.
//!
//! - `stage_contained`: no agent outside the opened stage receives the version, and a percentage reaches only its share.
//! - `paused_means_paused`: an agent that enters the stage during a pause receives nothing until the rollout resumes.
//!   The entry that labels the agent follows the pause in the log, so this also holds on partitioned nodes.
//! - `no_early_start`: no agent receives the version before the start time, whatever the clock of the planner says.
//! - `block_holds`: no agent receives a blocked version that is assigned again, even by another group.
//! - `stage_needs_evidence`: no stage of any rollout passes before its version has worked on an agent.

use std::collections::{BTreeMap, BTreeSet};

use ampora_fleet::records::{Rollout, StageState};
use ampora_fleet::rows::Row;

use super::RowChange;
use crate::trace::Trace;

/// The offers of a version that the operator has allowed so far.
#[derive(Clone, Copy, Debug)]
pub struct StageBounds {
    /// The version.
    pub hash: [u8; 32],
    /// The agents that may receive it.
    pub allowed: Allowed,
}

/// The agents that may receive a version. They are identified by their numbers.
#[derive(Clone, Copy, Debug)]
pub enum Allowed {
    /// The agents of a stage with a selector.
    Canaries {
        /// Agents with a lower number than this are in the stage.
        covered: usize,
        /// During a pause, the number of the first agent that entered the stage after the pause began.
        paused_from: Option<usize>,
    },
    /// Any agents, up to a number.
    Share {
        /// The number.
        agents: usize,
        /// The true time of the earliest offer.
        from_us: u64,
    },
    /// No agent.
    Blocked,
}

/// The bounds, and the agents that have received each version.
#[derive(Debug, Default)]
pub(super) struct Check {
    pub(super) bounds: Option<StageBounds>,
    reached: BTreeMap<Vec<u8>, BTreeSet<usize>>,
}

impl Check {
    pub(super) fn on_offered(&mut self, trace: &Trace, number: usize, hash: &[u8]) {
        let reached = self.reached.entry(hash.to_vec()).or_default();
        reached.insert(number);
        let Some(bounds) = self.bounds.filter(|bounds| bounds.hash == hash) else {
            return;
        };
        let (invariant, circumstance) = match bounds.allowed {
            Allowed::Canaries { covered, .. } if number >= covered => ("stage_contained", "outside its stage"),
            Allowed::Canaries { paused_from: Some(first), .. } if number >= first => {
                ("paused_means_paused", "during the pause")
            }
            Allowed::Share { from_us, .. } if trace.now_us() < from_us => ("no_early_start", "before the start time"),
            Allowed::Share { agents, .. } if reached.len() > agents => ("stage_contained", "beyond the stage's share"),
            Allowed::Blocked => ("block_holds", "although it is blocked"),
            Allowed::Canaries { .. } | Allowed::Share { .. } => return,
        };
        trace.violation(invariant, format_args!("a{number} received the version {circumstance}"));
    }

    /// `bad` holds the versions that fail on every agent.
    pub(super) fn on_row_changed(&self, changed: &RowChange<'_>, bad: &BTreeSet<Vec<u8>>) {
        let Some(Row::Rollout(rollout)) = &changed.after else {
            return;
        };
        let hash = &rollout.to.hash.0[..];
        if has_passed_a_stage(rollout) && (bad.contains(hash) || !self.reached.contains_key(hash)) {
            let text = format_args!("a stage of rollout {} passed, but its version has worked nowhere", rollout.id);
            changed.trace.violation("stage_needs_evidence", text);
        }
    }
}

fn has_passed_a_stage(rollout: &Rollout) -> bool {
    rollout.stages.iter().any(|stage| matches!(stage.state, StageState::Waiting | StageState::Closed { .. }))
}

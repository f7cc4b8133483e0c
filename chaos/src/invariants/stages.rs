//! The invariants of staged rollouts, checked against the versions that agents receive and run.
//!
//! - `stage_contained`: no agent outside the opened stage receives the version.
//! - `paused_means_paused`: an agent that enters the stage during a pause receives nothing until the rollout resumes.
//!   The entry that labels the agent follows the pause in the log, so this also holds on partitioned nodes.
//! - `rollback_reaches_all`: after a rollback, every agent runs the settled version.

use crate::clients::AgentState;
use crate::trace::Trace;

/// The offers that the operator has allowed so far. Agents are identified by their numbers.
#[derive(Clone, Copy, Debug)]
pub struct StageBounds {
    /// The version that is rolled out.
    pub hash: [u8; 32],
    /// The previous version, to which a rollback returns.
    pub settled: [u8; 32],
    /// Agents with a lower number than this are in the stage.
    pub covered: usize,
    /// During a pause, the number of the first agent that entered the stage after the pause began.
    pub paused_from: Option<usize>,
}

impl StageBounds {
    pub(super) fn on_offered(&self, trace: &Trace, number: usize, hash: &[u8]) {
        if hash != self.hash {
            return;
        }
        if number >= self.covered {
            trace.violation("stage_contained", format_args!("a{number} received the version outside its stage"));
        } else if self.paused_from.is_some_and(|first| number >= first) {
            trace.violation("paused_means_paused", format_args!("a{number} received the version during the pause"));
        }
    }

    pub(super) fn check_rollback(&self, trace: &Trace, agents: &[AgentState]) {
        if let Some(number) = agents.iter().position(|agent| agent.applied != self.settled) {
            trace.violation("rollback_reaches_all", format_args!("a{number} does not run the settled version"));
        }
    }
}

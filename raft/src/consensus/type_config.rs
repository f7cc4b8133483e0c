//! The types that openraft is configured with.

use std::fmt;

use crate::outcome::Outcome;
use crate::proposal::Entry;

openraft::declare_raft_types!(
    /// The associated types for openraft.
    pub TypeConfig: D = Entry, R = Outcome, AsyncRuntime = Runtime
);

/// The runtime for openraft: tokio with seeded random numbers, so that the same code runs in the simulation.
pub type Runtime = openraft_rt::deterministic_rng::DeterministicRng<openraft_rt_tokio::TokioRuntime>;

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.proposal.inner().name();
        write!(f, "{name} by {}", self.origin.actor)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(rejection) => write!(f, "rejected: {rejection}"),
            Self::Done
            | Self::Registered { .. }
            | Self::Batch(_)
            | Self::Version { .. }
            | Self::Group { .. }
            | Self::Dispatch(_)
            | Self::Deliveries { .. }
            | Self::Removed { .. }
            | Self::Token(_)
            | Self::EnrollmentToken(_)
            | Self::Ticked { .. }
            | Self::Lease { .. }
            | Self::JoinToken(_)
            | Self::Joined { .. }
            | Self::LeaderAsked { .. }
            | Self::Rollout(_) => f.write_str("done"),
        }
    }
}

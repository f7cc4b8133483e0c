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
        if let Self::Rejected(rejection) = self { write!(f, "rejected: {rejection}") } else { f.write_str("done") }
    }
}

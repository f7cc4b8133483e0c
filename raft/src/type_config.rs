//! The types that openraft is configured with.

use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::Entry;

openraft::declare_raft_types!(
    /// The associated types for openraft.
    pub TypeConfig: D = Entry, R = Outcome, AsyncRuntime = Runtime
);

/// The runtime for openraft: tokio with seeded random numbers, so that the same code runs in the simulation.
pub type Runtime = openraft_rt::deterministic_rng::DeterministicRng<openraft_rt_tokio::TokioRuntime>;

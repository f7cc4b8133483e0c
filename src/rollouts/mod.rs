//! Rollout logic without I/O, shared by the REST API and the background task that drives rollouts.

pub(crate) mod coverage;
pub(crate) mod phase;
pub(crate) mod schedule;

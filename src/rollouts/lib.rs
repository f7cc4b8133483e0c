//! Rollout logic without I/O, shared by the REST API and the background task that drives rollouts.

pub mod coverage;
pub mod phase;
pub mod schedule;

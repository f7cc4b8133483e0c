//! Pure logic of rollouts that the REST API and the duty `rollout` share.

pub(crate) mod coverage;
pub(crate) mod phase;
pub(crate) mod schedule;

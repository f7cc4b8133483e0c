//! Validates and previews the start of a rollout.

pub mod plan;
pub mod preview;

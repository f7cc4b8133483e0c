//! Groups: sets of agents that a selector chooses, with their revisions, also blocked ones. `changes` edits them.

mod blocked_revisions;
pub(super) mod group_index;
pub(crate) mod move_overlays;
mod renewals;
pub(super) mod revision_specs;
mod revisions;

//! Groups: sets of agents that a selector chooses, with their releases and blocked revisions. `changes` edits them.

mod blocked_revisions;
pub(super) mod group_index;
pub(crate) mod move_overlays;
pub(super) mod releases;
mod revisions;

//! Groups: sets of agents that a selector chooses, with their releases and quarantines. `changes` edits them.

pub(super) mod group_index;
pub(crate) mod move_overlays;
mod quarantines;
pub(super) mod releases;
mod revisions;

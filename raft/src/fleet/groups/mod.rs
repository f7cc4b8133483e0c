//! Groups: sets of agents that a selector chooses, with an assigned configuration and variables.

pub(crate) mod delete_group;
pub(super) mod group_index;
pub(crate) mod put_group;
pub(crate) mod revert_group;
pub(super) mod variables;

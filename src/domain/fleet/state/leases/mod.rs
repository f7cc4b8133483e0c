//! Named leases, which ensure that only one node performs a task at a time.

pub(crate) mod acquire_lease;
pub(crate) mod release_lease;
pub(crate) mod under_lease;

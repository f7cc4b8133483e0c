//! Work that one node does for the whole cluster while it holds a named lease.

pub mod backup;
pub mod deliveries;
pub mod export;
pub mod leases;
pub mod notifications;
pub mod retention;
pub mod rollout;

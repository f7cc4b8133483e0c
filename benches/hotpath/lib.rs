//! Hot-path workloads that the benchmarks and the instruction counter share: answering heartbeats, and applying batches
//! of agent reports.
//!
//! This crate needs only the protocol and the fleet, so it builds quickly. `node.sh` counts the work of a whole node.

pub mod apply;
pub mod session;

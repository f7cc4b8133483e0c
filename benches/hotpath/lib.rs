//! Hot-path workloads that the benchmarks and the instruction counter share: answering heartbeats, and applying batches
//! of agent reports.
//!
//! This crate depends only on the two crates without I/O, so it builds quickly.

pub mod apply;
pub mod session;

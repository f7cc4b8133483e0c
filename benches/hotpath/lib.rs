//! Hot-path workloads that the benchmarks and the instruction counter share: answering heartbeats, and applying batches
//! of agent reports.
//!
//! This crate depends only on `ampora_proto` and `ampora_raft`, so it builds quickly.

pub mod apply;
pub mod session;

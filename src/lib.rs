//! Ampora: a control plane for fleets of telemetry agents that speak OpAMP.
//!
//! This crate starts a node and wires its parts. Each part is a crate of its own; `docs/architecture.md` lists them.

pub mod node;
pub mod serve;
mod trace_export;

//! Ampora: a control plane for fleets of telemetry agents that speak OpAMP.
//!
//! This crate contains the I/O and wiring of a node. The pure logic is in `ampora_proto` and
//! `ampora_raft`.

pub mod access;
pub mod agents;
pub mod api;
pub mod cli;
pub mod clock;
pub mod cluster;
pub mod collector;
pub mod config;
pub mod duties;
pub mod entropy;
pub mod history;
pub mod live;
pub mod net;
pub mod node;
pub mod opamp;
pub mod regions;
pub mod rollouts;
pub mod simulate;
pub mod tasks;
pub mod telemetry;
pub mod view;

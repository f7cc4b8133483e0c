//! Deterministic simulation of a cluster.
//!
//! It runs the production code of three or five nodes on simulated machines and networks, together with simulated
//! agents and operators, in one process and from one seed.
//!
//! [`world`] is one run. [`nemesis`] injects faults into [`machine`], [`clocks`] and [`network`]. [`cluster`] starts
//! the production code, [`clients`] simulates its clients, and [`invariants`] checks the result. [`sweep`] runs many
//! seeds, and [`determinism`] checks that a seed is reproducible.

pub mod addresses;
pub mod clients;
pub mod clocks;
pub mod cluster;
pub mod determinism;
mod drills;
mod evaluate;
pub mod handle;
pub mod invariants;
mod lasting_faults;
pub mod machine;
pub mod mutants;
pub mod nemesis;
pub mod network;
pub mod rng;
mod staged;
pub mod sweep;
pub mod trace;
pub mod world;

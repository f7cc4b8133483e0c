//! The basics for every part of a node: clocks, randomness, tasks, settings, observability, listeners and credentials.

pub mod access;
pub mod clock;
pub mod config;
pub mod entropy;
pub mod loopback;
pub mod net;
pub mod observability;
pub mod process;
pub mod tasks;
pub mod terminal;

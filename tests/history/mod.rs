//! Tests of history and the audit log with real nodes, simulated agents that report continuously, and real Postgres
//! servers that are stopped, frozen, disconnected, locked and filled during the tests.

mod exchange;
mod fleet;
mod listeners;
mod moved;
mod past;
mod questions;
mod restarts;
mod restored;
mod stage;
mod tables;
mod trouble;
mod wire;

//! Tests of history and the audit log with real nodes, simulated agents that report continuously, and real Postgres
//! servers that are stopped, frozen, disconnected, locked and filled during the tests.

mod databases;
mod export_lease;
mod failover;
mod moved_agent;
mod outages;
mod past;
mod queries;
mod restarts;
mod restored;
pub(crate) mod setup;
mod tables;
mod version_0_4;
mod wire;

//! Simulated agents on real sockets, for load tests and demos.
//!
//! They apply offers, restart on request and can send own metrics. They only need the server's address.

mod agent;
mod behavior;
mod config;
mod fleet;
mod message;
mod plan;
mod socket;
mod stats;
mod supervisor;
mod telemetry;

pub use fleet::{ProgressCallback, SimulatedFleet};
pub use plan::{BAD_MARKER, OwnMetrics, PlanError, Profile, SimulationPlan};
pub use stats::SimulationSummary;
pub use telemetry::{encode_counts, made_up_logs};

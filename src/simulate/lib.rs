//! Simulated agents on real sockets, for load tests and demos.
//!
//! They apply offers and restart on request, and only need the server's address.

mod agent;
mod behavior;
mod fleet;
mod message;
mod plan;
mod socket;
mod stats;
mod supervisor;

pub use fleet::{ProgressCallback, SimulatedFleet};
pub use plan::{BAD_MARKER, PlanError, Profile, SimulationPlan};
pub use stats::SimulationSummary;

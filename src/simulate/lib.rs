//! Simulated agents on real sockets, for load tests and demos.
//!
//! They behave like supervisors: they apply offers and restart on request. They only need the
//! server's address.

mod agent;
mod fleet;
mod plan;
mod socket;
mod stats;

pub use fleet::{ProgressCallback, SimulatedFleet};
pub use plan::{BAD_MARKER, PlanError, Profile, SimulationPlan};
pub use stats::SimulationSummary;

//! Simulated agents on real sockets, for load tests and demos.
//!
//! They behave like supervisors: they apply offers and restart on request. They only need the
//! server's address.

mod agent;
mod crowd;
mod plan;
mod socket;
mod tally;

pub use crowd::{Crowd, Progress};
pub use plan::{BAD, Plan, PlanError, Profile};
pub use tally::Summary;

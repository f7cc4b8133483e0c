//! A node of the simulation: the production code of consensus, fleet, storage and agent sessions on a simulated
//! machine, without real sockets, threads or files.

mod disk;
mod membership;
mod observed_rows;
mod peers;
mod process;
mod singleton;
mod sockets;

pub use membership::start_copy;
pub use process::{Environment, run_node};

//! Cluster membership: RPC between nodes, joining, promotion and removal of members, and quorum
//! checks.

mod ask;
pub mod duty;
pub mod identity;
mod members;
mod moving;
pub mod origin;
pub mod peer;
mod peering;
mod place;
pub mod quorum;
pub mod rebuild;
mod removal;
pub mod rendezvous;
mod returning;
pub mod token;
mod watch;

pub use ask::{JoinError, Newcomer, ask};
pub use members::{drive as drive_members, settled, voters};
pub use moving::{MoveError, Moving};
pub use peering::{Peering, PeeringError};
pub use place::{Place, PlaceError, find, node_name};
pub use quorum::no_leader;
pub use removal::told_removed;
pub use returning::{Finding, look};
pub use watch::watch_quorum;

//! Cluster membership: RPC between nodes, joining, promotion and removal of members, and quorum
//! checks.

mod bootstrap;
pub mod identity;
mod join;
mod members;
pub mod origin;
pub mod peer;
mod peering;
mod pending_move;
pub mod plan;
pub mod quorum;
pub mod rebuild;
pub mod recover;
mod removal;
pub mod rendezvous;
mod restart_check;
mod restore;
mod secrets_key;
pub mod seeds;
pub mod token;
mod watch;

pub use bootstrap::{Bootstrap, BootstrapError, node_name, resolve_identity};
pub use join::{JoinError, JoiningNode, request_join};
pub use members::{drive as drive_members, wait_for_role};
pub use peering::{Peering, PeeringError};
pub use pending_move::{MoveError, PendingMove};
pub use quorum::explain_no_leader;
pub use removal::{Exclusion, Superseded};
pub use restart_check::{RestartCheck, check_restart, has_leader_without, run_restart_checks};
pub use restore::{RestoreError, RestoreReport, restore};
pub use secrets_key::KeySharing;
pub use watch::watch_quorum;

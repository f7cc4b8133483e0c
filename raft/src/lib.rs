//! Consensus: accepts proposals, replicates them, and applies committed entries to the fleet.
//!
//! This crate is the adapter for openraft. [`Consensus`] does not expose its types. Functions that many crates call
//! return a boxed future, because an `async fn` would be compiled again in each calling crate.
//!
//! ```text
//! propose ─▶ stamp ─▶ openraft ─▶ log (ampora-storage, flushed) ─▶ machine: Fleet::apply
//!                                        view ◀─ published ◀────────┤ rows staged for the store
//!                                        sink ◀─ effects ◀──────────┘ then the response
//! ```

mod agreement;
mod cluster_time;
mod handle;
mod log_limits;
mod machine;
mod member_state;
mod members;
mod network;
mod note_clock;
mod note_progress;
mod offload;
mod ports;
mod probe;
mod propose;
mod reads;
mod renewals;
mod serve;
mod settings;
mod snapshot;
mod status;
mod step_down;
pub mod type_config;
mod wire;

pub use cluster_time::{CLOCK_TOLERANCE_MS, ClockStatus};
pub use handle::{BootstrapMode, Consensus, ConsensusConfig, StartError, View, last_index};
pub use log_limits::LogLimits;
pub use machine::StateMachine;
pub use members::MembershipBasis;
pub use ports::{AppliedState, EffectSink, EntryChanges, LoadedState, NoPeers, PeerNetwork, RowStore, Timings};
pub use snapshot::SnapshotData;
pub use status::{CONTACT_MAX_MS, RaftStatus, majority};
pub use wire::{
    Committed, MESSAGE_BYTES_MAX, MemberState, MemberStep, Progress, ProposeError, RaftRequest, RaftResponse,
};

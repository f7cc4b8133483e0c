//! The replicated state of the fleet: a pure state machine and its adapter for openraft.
//!
//! - [`fleet`] is the state machine. `apply` is a function of the state and a log entry.
//! - [`proposal`], [`outcome`], [`effect`] and [`records`] are its inputs, outputs and data.
//! - [`selector`] is the language that selects agents.
//! - [`time`] assigns fleet time to entries and measures leases.
//! - [`consensus`] is the only module that uses openraft.
//!
//! The crate does not depend on OpAMP, HTTP or sled.

pub mod bulk;
pub mod consensus;
pub mod effect;
pub mod fleet;
pub mod ids;
pub mod mutants;
pub mod outcome;
pub mod proposal;
pub mod records;
pub mod rows;
pub mod selector;
pub mod time;

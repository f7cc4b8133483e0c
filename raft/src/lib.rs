//! The *fleet* is the state that all nodes replicate: agents, groups, configurations and more. This crate contains its
//! pure state machine and the adapter for openraft.
//!
//! - [`fleet`] is the state machine. `apply` is a function of the state and a log entry.
//! - [`proposal`], [`outcome`], [`effect`] and [`records`] are its inputs, outputs and data.
//! - [`selector`] is the language that selects agents.
//! - [`time`] timestamps entries and measures how long leases are valid.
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
pub mod selector;
pub mod time;

/// Rows: the key-value pairs in which the fleet is stored on disk.
///
/// Keys are ordered bytes, and values are typed records. Implementations of [`consensus::RowStore`] define how values
/// are encoded and stored.
pub mod rows {
    pub use crate::fleet::tables::{Row, RowKey, RowKind};
}

//! The *fleet* is the state that all nodes replicate: agents, groups, configurations and more.
//!
//! - [`state`] is the state machine. `apply` is a function of the state and a Raft log entry.
//! - [`proposal`], [`outcome`], [`effect`] and [`records`] are its inputs, outputs and data.
//! - [`selector`] is the language that selects agents.
//! - [`time`] timestamps entries and measures how long leases are valid.
//!
//! The crate performs no I/O, and depends neither on OpAMP nor on consensus.

pub mod bulk;
pub mod effect;
pub mod mutants;
pub mod outcome;
pub mod proposal;
pub mod records;
pub mod selector;
pub mod state;
pub mod time;

/// Rows: the key-value pairs in which the fleet is stored on disk.
///
/// Keys are ordered bytes, and values are typed records. The store defines how values are
/// encoded and stored.
pub mod rows {
    pub use crate::state::tables::{Row, RowKey, RowKind};
}

//! The live state of the fleet as operators see it: an index of all agents, queries over it, and the event stream.
//!
//! Each node derives all of this from its own copy of the fleet, by comparing one published state with a later one.
//! Applying Raft log entries never waits for this work. See `docs/adr/2026-12-24-live-view.md`.

pub mod collector;
pub mod events;
pub mod flow;
pub mod incidents;
pub mod index;
pub mod query;
pub mod row;
pub mod state;
pub mod trend;

pub use events::journal::Journal;

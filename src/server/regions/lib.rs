//! Connects to other Ampora clusters, called regions, and merges their responses. See `docs/guides/scaling.md`.
//!
//! A region is authenticated, but may still send faulty data: every answer is limited in size and time, and parsed
//! before it is used.

pub mod cursor;
pub mod error;
pub mod flow;
pub mod frames;
mod link;
pub mod pages;
pub mod totals;
pub mod wire;

pub use error::CallError;
pub use link::Link;
pub use link::RegionEvents;

//! Connects to other Ampora clusters, called regions, and merges their responses. See `docs/regions.md`.
//!
//! A region is authenticated, but may still send faulty data: every answer is limited in size and time, and parsed
//! before it is used.

pub(crate) mod cursor;
pub(crate) mod error;
pub(crate) mod frames;
mod link;
pub(crate) mod pages;
pub(crate) mod totals;
pub(crate) mod wire;

pub use error::CallError;
pub use link::Link;
pub(crate) use link::RegionEvents;

//! Durable storage of a node: the Raft log, the replicated state (the *fleet*), and reported configuration bodies.
//!
//! [`kv`] is the interface to the key-value store (sled, or an in-memory model for tests). [`codec`] encodes all
//! stored values. [`log`] and [`rows`] implement what consensus needs, and [`store`] opens everything in one
//! directory. This crate depends on neither OpAMP nor HTTP.

pub mod backup;
pub mod barrier;
pub mod bodies;
pub mod codec;
pub mod commit_mark;
pub mod disk;
pub mod flush;
mod format;
pub mod kv;
pub mod log;
mod log_tail;
mod log_thread;
pub mod parts;
pub mod replay;
pub mod restore;
pub mod rows;
pub mod store;

pub use format::MIGRATION_STEPS;

//! The OpAMP wire format, and the protocol state machine for one agent.
//!
//! The crate has no sockets, clocks, randomness or runtime. Times and random bytes are arguments; side effects are
//! returned as values.

pub mod attributes;
pub mod capabilities;
pub mod config;
pub mod excerpt;
pub mod frame;
pub mod identity;
pub mod session;
#[rustfmt::skip]
pub mod wire;

/// Identifies an agent. Any 16 bytes except all zeros.
pub type InstanceUid = uuid::Uuid;

//! The OpAMP listener with its WebSocket and plain HTTP transports.
//!
//! This module only moves bytes. An implementation of [`Agents`] interprets them.

mod admission;
mod budget;
mod coding;
mod exchange;
mod frame_reader;
mod handshake;
mod limits;
mod listener;
mod patience;
mod poll;
mod reply;
mod route;
mod socket;

pub use exchange::{AgentConnection, Agents, Answer, Closed, Denied, Later, Peer, Push, Transport};
pub use listener::serve;

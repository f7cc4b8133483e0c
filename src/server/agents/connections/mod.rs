//! Connects the transports to the other modules.
//!
//! [`endpoint`] receives the messages of sockets and polls, and [`forward`] sends a poll to the node that owns its
//! agent. [`exchange`] runs a message through its session, and [`outgoing`] builds the reply. A message can touch every
//! module, so only this module takes the whole [`crate::server::AgentServer`].

mod attached;
pub mod endpoint;
pub mod exchange;
pub mod forward;
pub mod outgoing;
mod work;

//! The own telemetry of agents: the offer that asks for it, and the credential in that offer.

pub mod credential;
pub(crate) mod offer;

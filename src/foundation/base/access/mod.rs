//! Credentials: the secrets of tokens and agents, the request for one, and limits on failed attempts.

mod agent_secret;
pub mod attempts;
pub mod issuance;
pub mod secrets;

pub use self::agent_secret::AgentSecret;

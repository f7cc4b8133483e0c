//! Creates and checks the credentials of agents: secrets, certificate requests, the cluster's certificate authority,
//! and the names that enrollment rules accept.
//!
//! The crate reads no clock: callers pass the time. See `docs/adr/2026-12-27-credentials.md`.

mod authority;
mod presented;
mod request;
pub mod rules;
#[cfg(test)]
mod tests;
pub mod x509;

pub use ampora_base::access::{AgentSecret, issuance};

pub use self::authority::{AuthorityError, Signer};
pub use self::presented::{CertificateRefusal, certify};
pub use self::request::{CertificateRequest, RequestError};

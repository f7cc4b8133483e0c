//! The forms of agents' credentials: secrets, certificate requests, the cluster's authority, and the names that
//! enrollment rules accept. Time is an argument. See `docs/adr/2026-12-27-credentials.md`.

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

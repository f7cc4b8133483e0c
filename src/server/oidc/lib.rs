//! OpenID Connect: verifies the JWTs of trusted issuers, and signs people in by the authorization code flow.
//!
//! The crate knows nothing of roles, sessions or agents. A caller decides which issuers it trusts, gets the verified
//! [`Claims`] of a JWT from [`Issuers::verify`], and applies its own rules to them. It also passes in the current time.

mod claims;
mod code_flow;
mod error;
mod fetch;
mod issuers;
mod jwt;
mod kubernetes;
mod selective;
#[cfg(test)]
mod tests;

pub use self::claims::Claims;
pub use self::code_flow::{Attempt, RelyingParty};
pub use self::error::{OidcError, Refusal};
pub use self::issuers::{Issuers, KeySet, Moment};
pub use self::jwt::Jwt;
pub use self::kubernetes::OwnCluster;
pub use self::selective::{TooWide, check_selective};

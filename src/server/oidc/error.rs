//! The reasons why a JWT or a sign-in is not accepted.
//!
//! The messages are for the log. They quote untrusted input, so a response must not contain them.

use ampora_text::truncate_chars;

/// The maximum number of characters of untrusted text in a message.
const QUOTED_CHARS_MAX: usize = 200;

/// The failure of a verification or of a sign-in.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OidcError {
    /// The issuer does not answer as it should, so nothing is known about the caller. A retry may help.
    #[error("{0}")]
    Unavailable(String),
    /// The caller's JWT or sign-in is not valid.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// The reason why a JWT or a sign-in is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The text is too long, is not a JWT, or names an algorithm that does not exist.
    #[error("the token is not a signed JWT of a known algorithm")]
    Malformed,
    /// The algorithm is symmetric, or is not that of the key.
    #[error("the algorithm {0} is not accepted for the issuer's key")]
    Algorithm(String),
    /// The issuer publishes no such key.
    #[error("the issuer has no key {0}")]
    UnknownKey(String),
    /// The signature is not that of the issuer.
    #[error("the signature is wrong")]
    Signature,
    /// The issuer is not a trusted one.
    #[error("the issuer {0} is not trusted")]
    Issuer(String),
    /// The token is meant for someone else.
    #[error("the audience {0} is not accepted")]
    Audience(String),
    /// A required claim is missing or has a wrong type.
    #[error("the claim `{0}` is missing or malformed")]
    Claim(&'static str),
    /// The token expired this many seconds ago.
    #[error("the token expired {0} s ago")]
    Expired(u64),
    /// The token becomes valid in this many seconds.
    #[error("the token becomes valid only in {0} s; compare the clocks")]
    Early(u64),
    /// The ID token belongs to another sign-in.
    #[error("the nonce is not that of this sign-in")]
    Nonce,
    /// The provider's answer belongs to another sign-in.
    #[error("the state is not that of this sign-in")]
    State,
    /// The provider has sent the browser back with this error.
    #[error("the provider ended the sign-in with the error {0}")]
    Denied(String),
    /// The provider has refused to redeem the code, with this error.
    #[error("the provider refused the code with the error {0}; a code works once")]
    Code(String),
}

/// Shortens untrusted text, and puts it in quotes with its control characters escaped.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", truncate_chars(text, QUOTED_CHARS_MAX))
}

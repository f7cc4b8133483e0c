//! Credentials: the secrets of tokens, and limits on failed attempts.

pub mod attempts;
pub mod secrets;

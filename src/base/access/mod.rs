//! Credentials: the secrets of tokens, the first admin token, and limits on failed attempts.

pub mod admin_token;
pub mod attempts;
pub mod secrets;

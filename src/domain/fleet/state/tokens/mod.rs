//! Credentials of operators and agents: API tokens, browser sessions and enrollment tokens.

pub(crate) mod change_browser_sessions;
pub(crate) mod create_enrollment_token;
pub(crate) mod create_token;
pub(crate) mod delete_enrollment_token;
pub(crate) mod delete_token;
pub(super) mod enrollment;
pub(crate) mod put_token;
pub(crate) mod sweep_tokens;

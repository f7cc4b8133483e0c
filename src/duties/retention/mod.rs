//! Retention: removes data that is older than its configured lifetime or exceeds a limit.

pub(crate) mod audit;
pub mod exported;
pub(crate) mod fleet;
pub mod postgres;
pub mod tokens;

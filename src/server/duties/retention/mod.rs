//! Retention: removes data that is older than its configured lifetime or exceeds a limit.

pub mod audit;
pub mod exported;
pub mod fleet;
pub mod postgres;
pub mod tokens;

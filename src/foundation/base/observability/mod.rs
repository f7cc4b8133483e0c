//! Logs, metrics and traces.

pub mod dispatches;
pub mod event_stream;
pub mod exports;
pub mod frames;
pub mod history;
pub mod log_limiter;
pub mod logs;
pub mod metrics;
pub mod names;
pub mod panics;
pub mod peers;
pub mod refusals;
pub mod regions;
pub mod traces;

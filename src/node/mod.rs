//! The life cycle of a node: opens the store, starts the Raft log, registers the node in the replicated state (the
//! fleet), serves agents and operators, and shuts down gracefully.
//!
//! All other modules are wired together here.

mod admin_token;
mod api_settings;
mod backend;
pub mod banner;
mod catch_up;
mod commit_mark;
mod drain;
mod duties;
mod flush_monitor;
mod health;
mod history;
mod listeners;
pub mod peer_service;
mod resume;
mod run;
mod runtime;
mod spans;
mod startup;
pub mod test_panics;
mod usage;

pub use backend::NodeBackend;
pub use run::{RunError, RunOutcome, run};

/// Exits the process, because continuing could corrupt acknowledged data. The next start recovers
/// from the log.
fn fatal(what: &str, why: &dyn std::fmt::Display) -> ! {
    tracing::error!(reason = %why, "{what}: exiting");
    // Write directly, because the process exits without flushing the queued log lines.
    drop(std::io::Write::write_all(&mut std::io::stderr().lock(), format!("ampora: {what}: {why}\n").as_bytes()));
    std::process::exit(1)
}

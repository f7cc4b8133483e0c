//! The test kit: starts real nodes and the servers around them, calls them, plays an agent, and waits for conditions.
//!
//! Calls block, so that a test reads from top to bottom. They also work inside an async runtime. A function panics if
//! it cannot do its job, and a process is killed when its handle is dropped.
//! `docs/internals/testing.md` shows a complete test.
//!
//! The kit depends on no crate of the server. It takes the program under test as an argument.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]
#![expect(clippy::disallowed_methods, reason = "a test of real processes needs a real clock")]

#[cfg(feature = "nodes")]
mod nodes;
mod port;
pub mod postgres;
mod process;
#[cfg(feature = "provider")]
mod provider;
mod wait;

#[cfg(feature = "nodes")]
pub use nodes::*;
pub use port::free_port;
pub use process::{Output, Process, memory_bytes};
#[cfg(feature = "provider")]
pub use provider::TestProvider;
pub use rustix::process::Signal;
pub use wait::{NEXT_WRITE_WITHIN, Outcome, Stopwatch, TIMEOUT, TimedOut, Wait, eventually, pause, within};

/// Returns the absolute path of a file of this repository.
pub fn source(path: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

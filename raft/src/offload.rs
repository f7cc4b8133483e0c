//! Runs blocking work outside the tasks of consensus.

use std::io;

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` on a thread for blocking tasks, without waiting for it. On a single-threaded runtime, runs it
/// immediately.
pub(super) fn spawn_detached(work: impl FnOnce() + Send + 'static) {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return work();
    }
    drop(tokio::task::spawn_blocking(work));
}

/// Runs `work` on a thread for blocking tasks, and returns its result.
///
/// Tests and the simulation use a single-threaded runtime. There, `work` runs immediately, because the timing of
/// another thread would not be reproducible.
pub(super) async fn offload<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

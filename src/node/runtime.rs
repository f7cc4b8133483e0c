//! Runtimes with their own threads, for work that must not share a queue with the rest of the node.
//!
//! A runtime runs its ready tasks in order, so every wakeup of a task waits for all tasks that were ready before it.
//! See `docs/adr/2026-12-26-runtimes.md`.

use std::cell::Cell;

use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{Builder, Handle, Runtime};

use super::run::RunError;

/// How far the nice value of a Raft thread is below that of the node. The thread then weighs as much as nine others.
const RAFT_PRIORITY: i32 = 10;

/// A runtime that an async task may drop. Dropping it cancels its tasks.
#[derive(Debug)]
pub(super) struct DedicatedRuntime {
    handle: Handle,
    /// `None` only while this value is being dropped.
    runtime: Option<Runtime>,
}

impl DedicatedRuntime {
    /// Starts the runtime for Raft and peer connections, with one thread. If the system permits, that thread takes
    /// precedence over the others, because heartbeats that wait for a core cause elections.
    ///
    /// # Errors
    /// Fails if the runtime cannot be created.
    pub(super) fn for_raft() -> Result<Self, RunError> {
        let mut builder = Builder::new_multi_thread();
        // The panic hook knows the tasks of openraft by the name of this thread.
        // A task may apply or encode a large entry, so tokio's default of 61 tasks between two looks at timers and sockets
        // would delay heartbeats.
        builder.worker_threads(1).thread_name("raft").event_interval(7);
        let ordinary = getpriority_process(None).unwrap_or_default();
        // The threads for blocking work would inherit the priority.
        builder.on_thread_start(move || set_nice_value(ordinary));
        // Only the worker parks. `block_in_place` makes another thread the worker.
        builder.on_thread_park(move || {
            thread_local!(static HAS_PARKED: Cell<bool> = const { Cell::new(false) });
            if !HAS_PARKED.replace(true) {
                take_precedence();
            }
        });
        Self::start(builder, "the threads of the replicated log")
    }

    /// Starts the runtime for the connections of agents, with one thread per core.
    ///
    /// # Errors
    /// Fails if the runtime cannot be created.
    pub(super) fn for_agents() -> Result<Self, RunError> {
        let mut builder = Builder::new_multi_thread();
        builder.thread_name("opamp");
        Self::start(builder, "the threads that serve agents")
    }

    fn start(mut builder: Builder, what: &'static str) -> Result<Self, RunError> {
        let runtime = builder.enable_all().build();
        let runtime = runtime.map_err(|source| RunError::Setup { what, source })?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.handle
    }
}

/// Raises the priority of the calling thread by [`RAFT_PRIORITY`], if the system permits.
pub(super) fn take_precedence() {
    set_nice_value(getpriority_process(None).unwrap_or_default() - RAFT_PRIORITY);
}

/// Sets the nice value of the calling thread. On Linux, each thread has its own; see setpriority(2).
fn set_nice_value(value: i32) {
    if let Err(error) = setpriority_process(None, value) {
        let thread = std::thread::current();
        tracing::debug!(%error, thread = thread.name(), nice = value, "cannot raise the priority of a Raft thread");
    }
}

impl Drop for DedicatedRuntime {
    fn drop(&mut self) {
        // Dropping a runtime inside an async task would panic.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

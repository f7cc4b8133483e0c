//! Runtimes with their own threads, for work that must not share a queue with the rest of the node.
//!
//! A runtime runs its ready tasks in order, so every wakeup of a task waits for all tasks that were ready before it.
//! See `docs/adr/2026-12-26-runtimes.md`.

use std::cell::Cell;

use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{Builder, Handle, Runtime};

use super::run::RunError;

/// The amount by which a Raft thread's nice value is lowered. The scheduler then weighs it like nine ordinary threads.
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
        // The panic hook recognizes openraft's tasks by the name of this thread.
        // A task may apply or encode a large entry, so tokio's default of polling timers and sockets only every 61
        // tasks would delay heartbeats.
        builder.worker_threads(1).thread_name("raft").event_interval(7);
        let ordinary_nice_value = getpriority_process(None).unwrap_or_default();
        // Reset the priority of each new thread, or the threads for blocking work would inherit the raised one.
        builder.on_thread_start(move || set_nice_value(ordinary_nice_value));
        // Raise the priority when a thread first parks, because only the worker thread parks. `block_in_place` can make
        // another thread the worker.
        builder.on_thread_park(move || {
            thread_local!(static HAS_PARKED: Cell<bool> = const { Cell::new(false) });
            if !HAS_PARKED.replace(true) {
                raise_thread_priority();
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
pub(super) fn raise_thread_priority() {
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

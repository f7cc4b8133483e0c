//! The panic hook of a node. It stops the node after a critical panic, and logs and counts any other.
//!
//! See `docs/adr/2026-12-31-panics.md`.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::Display;
use std::io::Write;
use std::panic::PanicHookInfo;

use super::log_limiter::IN_A_FLOOD;
use super::names;
use crate::tasks::{PanicScope, TaskName};

/// The beginnings of the names of threads on which a panic is critical, unless the task has a scope of its own.
///
/// Threads are matched by name, because the crates for consensus and storage, including openraft and sled, start their
/// own tasks and threads. `raft` covers the runtime of consensus and the thread `raft-log`.
const CRITICAL_THREADS: [&str; 9] = ["main", "raft", "flush", "rows", "load", "sled", "bodies", "history", "logs"];

/// Replaces a message that was formatted at run time, because it may quote a configuration or a secret.
const WITHHELD: &str = "the message may contain data; set RUST_BACKTRACE=1 to print it";

/// Logs what has failed and why, and exits the process.
pub type Exit = fn(&str, &dyn Display) -> !;

/// Installs the hook for the whole process.
///
/// `exit` is called before the stack unwinds, so the locks of the panicking code keep guarding what it has changed.
pub fn install(exit: Exit) {
    let print_in_full = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if Backtrace::capture().status() == BacktraceStatus::Captured {
            print_in_full(info);
        }
        report(info, exit);
    }));
}

fn report(info: &PanicHookInfo<'_>, exit: Exit) {
    let location = info.location().map(ToString::to_string).unwrap_or_default();
    let reason = info.payload().downcast_ref::<&'static str>().copied().unwrap_or(WITHHELD);
    let name = match PanicScope::current().unwrap_or_else(scope_of_thread) {
        PanicScope::Critical(task) => exit("a critical task panicked", &format!("{task}, at {location}: {reason}")),
        PanicScope::Recoverable(name) => name,
    };
    let task: &'static str = name.into();
    metrics::counter!(names::TASK_PANICS, "task" => task).increment(1);
    if !tracing::enabled!(tracing::Level::ERROR) {
        drop(writeln!(std::io::stderr(), "ampora: a task panicked: {task}, at {location}: {reason}"));
    } else if name == TaskName::ShortLived {
        // A separate call site has its own rate limit, so panics in requests cannot hide a panic of a background task.
        tracing::error!(suppressed = IN_A_FLOOD, task, %location, reason, "a task panicked");
    } else {
        tracing::error!(suppressed = IN_A_FLOOD, task, %location, reason, "a background task panicked");
    }
}

fn scope_of_thread() -> PanicScope {
    let thread = std::thread::current();
    let thread_name = thread.name().unwrap_or_default();
    match CRITICAL_THREADS.into_iter().find(|prefix| thread_name.starts_with(*prefix)) {
        Some(prefix) => PanicScope::Critical(prefix),
        None => PanicScope::Recoverable(TaskName::ShortLived),
    }
}

#[cfg(test)]
mod tests;

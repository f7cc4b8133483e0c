//! Task groups with cancellation. All tasks are spawned through this module.
//!
//! A task that ignores cancellation makes a graceful shutdown wait until it times out, so every task must select on
//! [`Tasks::stopping`] or have its own time limit.
//!
//! The method that spawns a task decides what its panic does. A task that runs as long as the node must use
//! [`Tasks::spawn_critical`] or [`Tasks::spawn_restarting`]. See `docs/adr/2026-12-31-panics.md`.

mod heavy;
mod restart;
mod scope;

use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::heavy::{Requester, heavy, heavy_cancellable};
pub use self::restart::RESTART_DELAY_MIN;
use self::restart::TaskFactory;
use self::scope::SCOPE;
pub use self::scope::{PanicScope, TaskName, critical, isolate};

const SHORT_LIVED: PanicScope = PanicScope::Recoverable(TaskName::ShortLived);

/// A handle to spawn and stop a group of tasks. Clones share the group.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl Tasks {
    /// Creates an empty group.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts a short-lived task that [`Tasks::finished`] waits for. A panic ends only that task.
    pub fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        // Tokio compiles its task machinery once for each type of future. Boxing saves that compile time.
        self.tracker.spawn(SCOPE.scope(SHORT_LIVED, task).boxed())
    }

    /// Like [`Tasks::spawn`], but on `runtime` instead of the caller's runtime.
    pub fn spawn_on<F>(&self, runtime: &Handle, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.tracker.spawn_on(SCOPE.scope(SHORT_LIVED, task).boxed(), runtime)
    }

    /// Starts a task whose panic stops the node.
    pub fn spawn_critical<F>(&self, name: &'static str, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.tracker.spawn(SCOPE.scope(PanicScope::Critical(name), task).boxed())
    }

    /// Like [`Tasks::spawn_critical`], but on `runtime` instead of the caller's runtime.
    pub fn spawn_critical_on<F>(&self, runtime: &Handle, name: &'static str, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.tracker.spawn_on(SCOPE.scope(PanicScope::Critical(name), task).boxed(), runtime)
    }

    /// Starts a task that runs until this group is stopped. If it panics or returns earlier, it restarts with backoff.
    ///
    /// `start` creates each run from the token of [`Tasks::stopping`]. A run must not depend on the state of the
    /// previous one.
    pub fn spawn_restarting<F>(&self, name: TaskName, mut start: impl FnMut(CancellationToken) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let factory: TaskFactory = Box::new(move |stop| start(stop).boxed());
        let supervisor = restart::supervise(name, factory, self.stopping());
        self.tracker.spawn(SCOPE.scope(PanicScope::Recoverable(name), supervisor).boxed());
    }

    /// Runs `work` on the blocking thread pool. A panic ends only that job, and is reported under the caller's name.
    pub fn spawn_blocking<F, T>(&self, work: F) -> JoinHandle<T>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let scope = match PanicScope::current() {
            Some(scope @ PanicScope::Recoverable(_)) => scope,
            Some(PanicScope::Critical(_)) | None => SHORT_LIVED,
        };
        self.tracker.spawn_blocking(move || SCOPE.sync_scope(scope, work))
    }

    /// Creates a child group. Stopping the parent stops the child, but not vice versa. Each group
    /// waits only for its own tasks.
    #[must_use]
    pub fn child_group(&self) -> Self {
        Self { tracker: TaskTracker::new(), stop: self.stop.child_token() }
    }

    /// Returns the signal that asks tasks to end.
    #[must_use]
    pub fn stopping(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Asks all tasks of this group and its children to end.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Returns the number of running tasks.
    #[must_use]
    pub fn running_count(&self) -> usize {
        self.tracker.len()
    }

    /// Waits up to `time_limit` for the tasks of this group to end, and returns whether they did. Call
    /// [`Tasks::stop`] first: this method neither cancels tasks nor prevents new ones from being spawned.
    pub async fn finished(&self, time_limit: Duration) -> bool {
        self.tracker.close();
        tokio::time::timeout(time_limit, self.tracker.wait()).await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stopping_propagates_from_parent_to_child_only() {
        let parent = Tasks::new();
        let child = parent.child_group();
        child.stop();
        assert!(!parent.stopping().is_cancelled());
        let other = parent.child_group();
        let stopping = other.stopping();
        other.spawn(async move { stopping.cancelled().await });
        assert_eq!(other.running_count(), 1);
        parent.stop();
        assert!(other.finished(Duration::from_secs(5)).await);
    }

    #[tokio::test]
    async fn a_task_that_does_not_end_is_reported() {
        let parent = Tasks::new();
        parent.spawn(std::future::pending::<()>());
        assert!(!parent.finished(Duration::from_millis(1)).await);
    }
}

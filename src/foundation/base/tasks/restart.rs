//! Restarts a background task with exponential backoff.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::TaskName;

/// The delay before the first restart. It leaves other nodes the time to acquire a lease that the task has released.
pub const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);

const RESTART_DELAY_MAX: Duration = Duration::from_secs(60);

/// A run of this length resets the delay.
const STABLE_RUN: Duration = Duration::from_secs(600);

/// Creates one run of a task, which must end when the token is cancelled.
pub(super) type TaskFactory = Box<dyn FnMut(CancellationToken) -> BoxFuture<'static, ()> + Send>;

/// Runs the task again whenever it panics or returns, until `stop` is cancelled.
pub(super) async fn supervise(name: TaskName, mut start: TaskFactory, stop: CancellationToken) {
    let mut delay = RESTART_DELAY_MIN;
    loop {
        let started_at = now();
        let run = async { start(stop.clone()).await };
        // The panic hook has reported the panic.
        let has_panicked = AssertUnwindSafe(run).catch_unwind().await.is_err();
        if stop.is_cancelled() {
            return;
        }
        if now() - started_at >= STABLE_RUN {
            delay = RESTART_DELAY_MIN;
        }
        let task: &'static str = name.into();
        tracing::error!(
            task,
            has_panicked,
            delay_seconds = delay.as_secs(),
            "a background task ended and will restart"
        );
        if stop.run_until_cancelled(tokio::time::sleep(delay)).await.is_none() {
            return;
        }
        delay = (delay * 2).min(RESTART_DELAY_MAX);
    }
}

#[expect(clippy::disallowed_methods, reason = "the clock of the runtime's timers, which tests can pause")]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;
    use crate::tasks::Tasks;

    /// Spawns a task, and returns a list that receives the second at which each of its runs begins.
    fn spawn_recorded<F>(tasks: &Tasks, run: impl Fn(usize) -> F + Send + 'static) -> Arc<Mutex<Vec<u64>>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let starts = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&starts);
        let spawned_at = now();
        tasks.spawn_restarting(TaskName::Rollout, move |_stop| {
            let earlier_runs = recorded.lock().len();
            recorded.lock().push((now() - spawned_at).as_secs());
            run(earlier_runs)
        });
        starts
    }

    async fn panic_after(duration: Duration) {
        tokio::time::sleep(duration).await;
        panic!("a bad input");
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_doubles_up_to_its_limit() {
        let starts = spawn_recorded(&Tasks::new(), |_| panic_after(Duration::ZERO));
        tokio::time::sleep(Duration::from_secs(200)).await;
        assert_eq!(*starts.lock(), [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stable_run_resets_the_delay() {
        let run = |earlier_runs: usize| panic_after(if earlier_runs == 3 { STABLE_RUN } else { Duration::ZERO });
        let starts = spawn_recorded(&Tasks::new(), run);
        tokio::time::sleep(Duration::from_secs(612)).await;
        assert_eq!(*starts.lock(), [0, 1, 3, 7, 608, 610]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_returns_early_or_panics_before_its_first_poll_restarts() {
        let starts = spawn_recorded(&Tasks::new(), |earlier_runs| {
            assert_ne!(earlier_runs, 1, "a bad input");
            std::future::ready(())
        });
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(*starts.lock(), [0, 1, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn stopping_ends_the_delay_without_another_run() {
        let tasks = Tasks::new();
        let starts = spawn_recorded(&tasks, |_| panic_after(Duration::ZERO));
        tokio::time::sleep(Duration::from_secs(8)).await;
        tasks.stop();
        assert!(tasks.finished(Duration::from_secs(1)).await);
        assert_eq!(*starts.lock(), [0, 1, 3, 7]);
    }
}

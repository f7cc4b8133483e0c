//! Lets system tests make a task of a real node panic. Builds without debug assertions cannot enable this.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

static IS_ENABLED: AtomicBool = AtomicBool::new(false);

/// Makes the tasks that start afterwards watch for their trigger files.
pub fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// Runs `task`. If test panics are enabled, it panics once for each appearance of the file `trigger` in the working
/// directory.
pub(super) fn on_trigger(
    trigger: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, ()> {
    let task = task.boxed();
    if cfg!(debug_assertions) && IS_ENABLED.load(Ordering::Relaxed) {
        run_or_panic(trigger, task).boxed()
    } else {
        task
    }
}

async fn run_or_panic(trigger: &'static str, mut task: BoxFuture<'static, ()>) {
    while tokio::time::timeout(POLL_INTERVAL, &mut task).await.is_err() {
        let is_triggered = std::fs::remove_file(trigger).is_ok();
        assert!(!is_triggered, "a test has asked for this panic");
    }
}

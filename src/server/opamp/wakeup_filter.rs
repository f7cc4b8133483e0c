//! Skips the polls of futures that have not been woken.
//!
//! A task polls all the futures that it waits for whenever one of them wakes it. For a socket, that would mean polling
//! its timers after every message, which takes a lock that all sockets share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Tracks whether the futures that are polled through it have been woken.
#[derive(Debug, Default)]
pub(super) struct WakeupFilter(Option<Arc<FlaggingWaker>>);

#[derive(Debug)]
struct FlaggingWaker {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for FlaggingWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl WakeupFilter {
    /// Calls `poll`, unless it was pending the last time and has not been woken since. Every call must poll the same
    /// futures.
    pub(super) fn poll<T>(&mut self, cx: &Context<'_>, poll: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        self.0.take_if(|waker| !waker.task.will_wake(cx.waker()));
        let waker = self.0.get_or_insert_with(|| {
            Arc::new(FlaggingWaker { is_woken: AtomicBool::new(true), task: cx.waker().clone() })
        });
        if !waker.is_woken.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let polled = poll(&mut Context::from_waker(&Waker::from(waker.clone())));
        if polled.is_ready() {
            // A future that was ready has not registered the waker.
            waker.is_woken.store(true, Ordering::Release);
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_future_is_polled_again_only_after_a_wakeup() {
        let task = Arc::new(FlaggingWaker { is_woken: AtomicBool::new(false), task: Waker::noop().clone() });
        let task_waker = Waker::from(task.clone());
        let cx = Context::from_waker(&task_waker);
        let (mut filter, mut registered) = (WakeupFilter::default(), None);
        let first = filter.poll(&cx, |cx| {
            registered = Some(cx.waker().clone());
            Poll::<()>::Pending
        });
        assert!(first.is_pending());
        assert!(filter.poll(&cx, |_| Poll::Ready(())).is_pending());
        registered.unwrap().wake();
        assert!(task.is_woken.load(Ordering::Acquire));
        for _ in 0..2 {
            assert!(filter.poll(&cx, |_| Poll::Ready(())).is_ready());
        }
    }
}

//! Waits for conditions with a time limit.

use std::time::Duration;

use ampora_base::clock::SystemClock;

/// Time limit for conditions. It is longer than any delay of the server (5 s before the second report of an agent),
/// and allows for a busy machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Number of responses that even a stalled client receives: one before the stall, the stalled one, and one after it.
const RESPONSES_DESPITE_DELAY: u32 = 3;

/// Interval between checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Measures the time since its creation.
pub(crate) struct Stopwatch(u64);

impl Stopwatch {
    /// Starts a stopwatch.
    pub(crate) fn now() -> Stopwatch {
        Stopwatch(SystemClock.micros())
    }

    /// Returns the time since the start.
    pub(crate) fn elapsed(&self) -> Duration {
        SystemClock.elapsed(self.0)
    }
}

/// Calls `check` until it returns a value.
///
/// # Panics
/// Panics if there is no value within [`WAIT_TIMEOUT`].
pub(crate) fn until<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let stopwatch = Stopwatch::now();
    loop {
        if let Some(found) = check() {
            return found;
        }
        let waited = stopwatch.elapsed();
        assert!(waited < WAIT_TIMEOUT, "{what} did not happen in {waited:?}");
        pause();
    }
}

/// Waits until a condition is true.
pub(crate) fn until_true(what: &str, mut check: impl FnMut() -> bool) {
    until(what, || check().then_some(()));
}

/// Tracks response times. One slow response is tolerated, because a busy machine may stall.
#[derive(Default)]
pub(crate) struct Latencies {
    responses: u32,
    slowest: Duration,
    second_slowest: Duration,
}

impl Latencies {
    /// Adds the duration of a response.
    pub(crate) fn record(&mut self, took: Duration) {
        self.responses += 1;
        self.second_slowest = self.second_slowest.max(took.min(self.slowest));
        self.slowest = self.slowest.max(took);
    }

    /// Checks that at most one response took `bound` or longer.
    ///
    /// # Panics
    /// Panics if two or more responses took at least `bound`.
    pub(crate) fn assert_at_most_one_reaches(&self, bound: Duration) {
        let (slowest, second_slowest) = (self.slowest, self.second_slowest);
        assert!(second_slowest < bound, "{slowest:?}, {second_slowest:?}");
    }

    /// Checks that there were more than a few responses. Otherwise, a client that was delayed for the whole test
    /// would count as one late response.
    ///
    /// # Panics
    /// Panics if there were too few responses.
    pub(crate) fn assert_progress(&self) {
        assert!(self.responses > RESPONSES_DESPITE_DELAY, "only {} responses", self.responses);
    }
}

/// Pauses until the next check.
pub(crate) fn pause() {
    std::thread::park_timeout(POLL_INTERVAL);
}

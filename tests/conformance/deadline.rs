//! The time limit of this suite, and bounds on response times.

use std::time::Duration;

use ampora_test_kit::{Outcome, within};

/// Time limit for conditions. It is longer than the server's delay of 5 s before the second report of an agent, and
/// allows for a busy machine.
///
/// It is shorter than the server's default timers of 30 s, so a test notices if a condition only comes true by one of
/// them. A test that waits for a timer of more than 5 s uses [`ampora_test_kit::eventually`] instead.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Number of responses that even a stalled client receives: one before the stall, the stalled one, and one after it.
const RESPONSES_DESPITE_DELAY: u32 = 3;

/// Repeats `check` until its condition is met, and panics after [`WAIT_TIMEOUT`].
#[track_caller]
pub(crate) fn until<O: Outcome>(what: &str, check: impl FnMut() -> O) -> O::Value {
    within(WAIT_TIMEOUT).until(what, check)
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

//! Waits for conditions, and measures time.

use std::fmt::Display;
use std::thread;
use std::time::{Duration, Instant};

/// Time limit for things that normally take a moment. Even on a very busy machine, only a hang reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Time limit for the first write after a cluster has lost its leader or regained its quorum. After a kill of the
/// leader, it normally takes 0.9 to 1.7 s; the limit allows for a busy machine.
pub const NEXT_WRITE_WITHIN: Duration = Duration::from_secs(20);

/// The usual pause between two checks of a condition.
const INTERVAL: Duration = Duration::from_millis(20);

/// The result of one check of a condition: `bool`, `Option`, or `Result` with an error that describes the current
/// state.
pub trait Outcome {
    /// The result of the wait when the condition is met.
    type Value;

    /// Returns the value if the condition is met, and otherwise a description of the state, which may be empty.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Outcome for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Outcome for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|state| format!("; last state: {state}"))
    }
}

/// Repeats `check` until its condition is met, and panics after [`TIMEOUT`]. `what` names the condition.
#[track_caller]
pub fn eventually<O: Outcome>(what: &str, check: impl FnMut() -> O) -> O::Value {
    within(TIMEOUT).until(what, check)
}

/// Returns a wait with another time limit than [`TIMEOUT`].
pub const fn within(limit: Duration) -> Wait {
    Wait { limit, interval: INTERVAL }
}

/// Sleeps for the usual pause between two checks.
pub fn pause() {
    thread::sleep(INTERVAL);
}

/// How long and how often a condition is checked.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    limit: Duration,
    interval: Duration,
}

/// A condition was not met in time.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TimedOut(String);

impl Wait {
    /// Sets the pause between two checks, for a check that is expensive.
    pub const fn every(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    /// Repeats `check` until its condition is met, and panics at the time limit.
    #[track_caller]
    pub fn until<O: Outcome>(self, what: &str, check: impl FnMut() -> O) -> O::Value {
        match self.try_until(what, check) {
            Ok(value) => value,
            Err(error) => panic!("{error}"),
        }
    }

    /// Like [`Self::until`], but fails instead of panicking.
    pub fn try_until<O: Outcome>(self, what: &str, mut check: impl FnMut() -> O) -> Result<O::Value, TimedOut> {
        let began = Stopwatch::now();
        loop {
            match check().into_result() {
                Ok(value) => return Ok(value),
                Err(state) => thread::sleep(self.next_pause(began, what, &state)?),
            }
        }
    }

    /// Like [`Self::try_until`], for a check that is asynchronous.
    pub async fn until_async<O: Outcome>(
        self,
        what: &str,
        mut check: impl AsyncFnMut() -> O,
    ) -> Result<O::Value, TimedOut> {
        let began = Stopwatch::now();
        loop {
            match check().await.into_result() {
                Ok(value) => return Ok(value),
                Err(state) => tokio::time::sleep(self.next_pause(began, what, &state)?).await,
            }
        }
    }

    fn next_pause(self, began: Stopwatch, what: &str, state: &str) -> Result<Duration, TimedOut> {
        if began.elapsed() >= self.limit {
            return Err(TimedOut(format!("{what}: not reached within {:?}{state}", self.limit)));
        }
        Ok(self.interval)
    }
}

/// Measures the time since its creation.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts a stopwatch.
    pub fn now() -> Self {
        Self(Instant::now())
    }

    /// Returns the time since the start.
    pub fn elapsed(self) -> Duration {
        self.0.elapsed()
    }
}

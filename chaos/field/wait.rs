//! Measures time and waits for conditions.

use std::time::Duration;

use ampora_base::clock::SystemClock;
use anyhow::bail;

/// Interval between checks of a condition. It limits the precision of measured times.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// A point in time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch(u64);

impl Stopwatch {
    /// Returns the current time.
    pub(crate) fn now() -> Self {
        Self(SystemClock.micros())
    }

    /// Returns the time since this point.
    pub(crate) fn elapsed(self) -> Duration {
        SystemClock.elapsed(self.0)
    }
}

/// Formats a duration as seconds with two decimal places.
pub(crate) fn seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}

/// Calls `check` until it returns a value.
pub(crate) async fn until<T>(
    description: &str,
    timeout: Duration,
    mut check: impl AsyncFnMut() -> Option<T>,
) -> anyhow::Result<T> {
    let began = Stopwatch::now();
    loop {
        if let Some(value) = check().await {
            return Ok(value);
        }
        if began.elapsed() > timeout {
            bail!("{description}: not reached within {} s", timeout.as_secs());
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

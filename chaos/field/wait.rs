//! Waits for conditions, and formats how long that took.

use std::time::Duration;

use ampora_test_kit::within;

/// Interval between checks of a condition. It limits the precision of measured times.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// Formats a duration as seconds with two decimal places.
pub(crate) fn seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}

/// Repeats `check` until it returns a value.
pub(crate) async fn until<T>(what: &str, limit: Duration, check: impl AsyncFnMut() -> Option<T>) -> anyhow::Result<T> {
    Ok(within(limit).every(CHECK_INTERVAL).until_async(what, check).await?)
}

//! Polls a condition until it holds or a time limit expires.

use std::time::Duration;

/// Interval between checks of a condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Time limit for conditions that do not depend on a timer. It is generous, because the machine may be busy.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Time limit for conditions that depend on the next poll of a supervisor over HTTP, which comes every 30 s.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(105);

/// Calls `check` until it returns a value.
///
/// # Panics
/// Panics if there is no value within the time limit, and prints the last error.
pub(crate) async fn until<T>(what: &str, within: Duration, check: impl AsyncFn() -> Result<T, String>) -> T {
    let mut last_error = String::new();
    let polling = async {
        loop {
            match check().await {
                Ok(found) => return found,
                Err(error) => last_error = error,
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    match tokio::time::timeout(within, polling).await {
        Ok(found) => found,
        Err(_) => panic!("{what}: not reached within {within:?}; last state: {last_error}"),
    }
}

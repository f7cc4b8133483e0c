//! Prints a response once, or whenever it changes.

use std::time::Duration;

use ampora_raft::time::Clock;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use super::Session;
use super::args::WatchArgs;
use super::error::ClientError;
use super::output::{View, note};
use crate::cli::{CliError, print};
use crate::clock::SystemClock;

/// The polling interval of `--watch`.
const PERIOD: Duration = Duration::from_secs(2);
/// Clears a terminal.
const CLEAR: &str = "\u{1b}[H\u{1b}[2J";

/// Prints the result of `ask`, with `--watch` repeatedly until Ctrl-C. After the first success,
/// transient errors are reported but do not end the command.
pub(super) async fn show(
    session: &Session,
    watch: WatchArgs,
    view: View,
    ask: impl AsyncFn() -> Result<Value, ClientError>,
) -> Result<(), CliError> {
    if !watch.watch {
        return session.show_list(&ask().await?, view);
    }
    let mut interrupt = signal(SignalKind::interrupt()).map_err(CliError::Runtime)?;
    tokio::select! {
        ended = watch_loop(session, view, ask) => ended,
        _ = interrupt.recv() => Ok(()),
    }
}

/// Fields that change while nothing happens.
const VOLATILE: [&str; 8] = [
    "applied_index",
    "expires_in_ms",
    "lag",
    "last_log_index",
    "last_seen",
    "last_seen_exact",
    "leader_contact_ms",
    "snapshot_index",
];

/// Returns a response without its [`VOLATILE`] fields.
fn strip_volatile(answer: &Value) -> Value {
    match answer {
        Value::Object(fields) => {
            let lasting = fields
                .iter()
                .filter(|(name, _)| !VOLATILE.contains(&name.as_str()));
            lasting
                .map(|(name, value)| (name.clone(), strip_volatile(value)))
                .collect()
        }
        Value::Array(items) => items.iter().map(strip_volatile).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => answer.clone(),
    }
}

async fn watch_loop(
    session: &Session,
    view: View,
    ask: impl AsyncFn() -> Result<Value, ClientError>,
) -> Result<(), CliError> {
    let mut answer = ask().await?;
    let mut shown = None;
    let mut last_error = None;
    loop {
        let render = |answer, now_ms| session.output.render(answer, view, now_ms);
        let text = render(&answer, SystemClock.wall_ms())?;
        if session.output.is_terminal {
            if shown.as_ref() != Some(&text) {
                print(&format!("{CLEAR}{text}"))?;
                shown = Some(text);
            }
        } else {
            // In a pipe, print only changes other than the passing of time.
            let stable_text = render(&strip_volatile(&answer), 0)?;
            if shown.as_ref() != Some(&stable_text) {
                print(&text)?;
                shown = Some(stable_text);
            }
        }
        loop {
            tokio::time::sleep(PERIOD).await;
            match ask().await {
                Ok(fresh) => {
                    answer = fresh;
                    if last_error.take().is_some() {
                        shown = None;
                    }
                    break;
                }
                Err(error) if error.is_transient() => {
                    let text = error.to_string();
                    if last_error.as_ref() != Some(&text) {
                        note(&text);
                        last_error = Some(text);
                    }
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn volatile_fields_are_ignored() {
        let at = |index: u64, state: &str| json!({"applied_index": index, "items": [{"last_seen": index, "state": state}]});
        assert_eq!(
            strip_volatile(&at(1, "stale")),
            strip_volatile(&at(2, "stale"))
        );
        assert_ne!(
            strip_volatile(&at(1, "stale")),
            strip_volatile(&at(1, "connected"))
        );
    }
}

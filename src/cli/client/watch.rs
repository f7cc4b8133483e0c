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

/// How often a watched answer is asked for.
const PERIOD: Duration = Duration::from_secs(2);
/// Clears a terminal.
const CLEAR: &str = "\u{1b}[H\u{1b}[2J";

/// Shows what `ask` answers; with `--watch` until Ctrl-C, which is how a watch ends well. Once it has worked, a
/// failure that may pass is said and does not end it.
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
        ended = again_and_again(session, view, ask) => ended,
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

/// An answer without the fields that change all the time.
fn timeless(answer: &Value) -> Value {
    match answer {
        Value::Object(fields) => {
            let lasting = fields
                .iter()
                .filter(|(name, _)| !VOLATILE.contains(&name.as_str()));
            lasting
                .map(|(name, value)| (name.clone(), timeless(value)))
                .collect()
        }
        Value::Array(items) => items.iter().map(timeless).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => answer.clone(),
    }
}

async fn again_and_again(
    session: &Session,
    view: View,
    ask: impl AsyncFn() -> Result<Value, ClientError>,
) -> Result<(), CliError> {
    let mut answer = ask().await?;
    let mut shown = None;
    let mut said = None;
    loop {
        let render = |answer, now_ms| session.output.render(answer, view, now_ms);
        let text = render(&answer, SystemClock.wall_ms())?;
        if session.output.is_terminal {
            if shown.as_ref() != Some(&text) {
                print(&format!("{CLEAR}{text}"))?;
                shown = Some(text);
            }
        } else {
            // a log of changes: that time has passed is none
            let gist = render(&timeless(&answer), 0)?;
            if shown.as_ref() != Some(&gist) {
                print(&text)?;
                shown = Some(gist);
            }
        }
        loop {
            tokio::time::sleep(PERIOD).await;
            match ask().await {
                Ok(fresh) => {
                    answer = fresh;
                    if said.take().is_some() {
                        shown = None;
                    }
                    break;
                }
                Err(error) if error.is_transient() => {
                    let text = error.to_string();
                    if said.as_ref() != Some(&text) {
                        note(&text);
                        said = Some(text);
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
    fn what_changes_all_the_time_is_no_change() {
        let at = |index: u64, state: &str| json!({"applied_index": index, "items": [{"last_seen": index, "state": state}]});
        assert_eq!(timeless(&at(1, "stale")), timeless(&at(2, "stale")));
        assert_ne!(timeless(&at(1, "stale")), timeless(&at(1, "connected")));
    }
}

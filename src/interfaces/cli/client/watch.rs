//! Prints a response once or, with `--watch`, again whenever it changes.
//!
//! Events from the node's event stream serve only as a signal to fetch the response again. Their content is ignored,
//! so it is harmless to miss some during a reconnect.

use std::convert::Infallible;
use std::time::Duration;

use ampora_api_types::client::Reply;
use ampora_api_types::endpoint::Request;
use ampora_api_types::events::{EventsQuery, STREAM_EVENTS};
use ampora_base::clock::SystemClock;
use ampora_time::{Clock, WallTime};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use super::args::WatchArgs;
use super::error::ClientError;
use super::output::{Output, Renderers, print_note};
use super::{CommandContext, gaps};
use crate::{CliError, print};

/// The delay before the event stream is reopened. It is also the polling interval while the stream is unavailable.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// The shortest pause between two requests.
const PAUSE_MIN_MS: u64 = 250;
/// The pause after a request, as a multiple of the request's duration. Limits the cost of watching a large fleet.
const PAUSE_FACTOR: u64 = 4;
/// The event kinds that do not concern a single agent.
const NON_AGENT_EVENT_KINDS: &str = "configuration.*,group.*,rollout.*,dispatch.*,node.*,leader.*,summary.*";
/// The escape sequence that clears a terminal.
const CLEAR_SCREEN: &str = "\u{1b}[H\u{1b}[2J";

/// Prints the result of `fetch`; with `--watch`, repeats until Ctrl-C. After the first success,
/// transient errors are reported but do not end the command.
pub(super) async fn show<T: DeserializeOwned>(
    context: &CommandContext,
    watch: WatchArgs,
    renderers: Renderers<T>,
    fetch: impl AsyncFn() -> Result<Reply<T>, ClientError>,
) -> Result<(), CliError> {
    show_on_events(context, watch, events(NON_AGENT_EVENT_KINDS), renderers, fetch).await
}

/// Builds the request for the events of these kinds, which are separated by commas.
pub(super) fn events(kinds: &str) -> Request {
    STREAM_EVENTS.call().query(&EventsQuery { kinds: Some(kinds.to_owned()), ..EventsQuery::default() }).request
}

/// Builds the request for the events that can change how the agents with this filter or these uids are shown.
pub(super) fn agent_events(filter: Option<String>, uids: Option<String>) -> Request {
    let kinds = Some("agent.*,group.*,rollout.*".to_owned());
    STREAM_EVENTS.call().query(&EventsQuery { kinds, filter, uids, ..EventsQuery::default() }).request
}

/// Like [`show`], for a result that changes with the given events.
pub(super) async fn show_on_events<T: DeserializeOwned>(
    context: &CommandContext,
    watch: WatchArgs,
    events: Request,
    renderers: Renderers<T>,
    fetch: impl AsyncFn() -> Result<Reply<T>, ClientError>,
) -> Result<(), CliError> {
    if !watch.watch {
        return context.show_list(&fetch().await?, renderers);
    }
    repeat(context, events, WholeResponses::new(context, renderers), fetch, |_| false).await.map(drop)
}

/// Hands each result of `fetch` to `printer`, until one is final. Returns that result, or `None` after Ctrl-C.
pub(super) async fn show_until<T>(
    context: &CommandContext,
    printer: impl Printer<T>,
    fetch: impl AsyncFn() -> Result<Reply<T>, ClientError>,
    is_final: fn(&T) -> bool,
) -> Result<Option<T>, CliError> {
    repeat(context, events(NON_AGENT_EVENT_KINDS), printer, fetch, is_final).await
}

/// Prints what is new in each response of a watch.
pub(super) trait Printer<T> {
    /// `follows_error` is set for the first response after a transient error.
    fn print_news(&mut self, response: &Reply<T>, follows_error: bool) -> Result<(), CliError>;
}

/// Prints the whole response again whenever it changes.
pub(super) struct WholeResponses<T> {
    output: Output,
    renderers: Renderers<T>,
    last_shown: Option<String>,
}

impl<T> WholeResponses<T> {
    pub(super) fn new(context: &CommandContext, renderers: Renderers<T>) -> Self {
        Self { output: context.output, renderers, last_shown: None }
    }
}

impl<T: DeserializeOwned> Printer<T> for WholeResponses<T> {
    fn print_news(&mut self, response: &Reply<T>, follows_error: bool) -> Result<(), CliError> {
        if follows_error {
            // Print the response again even if it is unchanged, to show that the error is over.
            self.last_shown = None;
        }
        let text = self.output.render(response, self.renderers, SystemClock.wall_time())?;
        if self.output.is_terminal {
            if self.last_shown.as_ref() != Some(&text) {
                print(&format!("{CLEAR_SCREEN}{text}"))?;
                self.last_shown = Some(text);
            }
            return Ok(());
        }
        // In a pipe, print again only if something other than ages and volatile fields has changed.
        let json = blank_volatile(&response.json);
        let stable = T::deserialize(&json).ok().map(|body| Reply { status: response.status, body, json });
        let stable_text = self.output.render(stable.as_ref().unwrap_or(response), self.renderers, WallTime::ZERO)?;
        if self.last_shown.as_ref() != Some(&stable_text) {
            print(&text)?;
            self.last_shown = Some(stable_text);
        }
        Ok(())
    }
}

async fn repeat<T>(
    context: &CommandContext,
    events: Request,
    printer: impl Printer<T>,
    fetch: impl AsyncFn() -> Result<Reply<T>, ClientError>,
    is_final: fn(&T) -> bool,
) -> Result<Option<T>, CliError> {
    let mut interrupt = signal(SignalKind::interrupt()).map_err(CliError::Runtime)?;
    let changed = Notify::new();
    tokio::select! {
        result = watch_loop(context, &changed, printer, fetch, is_final) => result.map(Some),
        never = notify_on_events(context, events, &changed) => match never {},
        _ = interrupt.recv() => Ok(None),
    }
}

/// Notifies `changed` whenever the event stream sends data or ends. Keep-alive comments count as data, so displayed
/// ages such as `5m ago` are refreshed even without events.
async fn notify_on_events(context: &CommandContext, events: Request, changed: &Notify) -> Infallible {
    loop {
        let download = context.client.download(events.clone(), |_| {
            changed.notify_one();
            Ok(())
        });
        // Ignore the error. If it also affects other requests, the next fetch reports it.
        drop(download.await);
        changed.notify_one();
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

/// Fields that change even when the fleet is idle.
const VOLATILE_FIELDS: [&str; 9] = [
    "applied_index",
    "expires_in_ms",
    "lag",
    "last_contact",
    "last_log_index",
    "last_seen",
    "last_seen_exact",
    "leader_contact_ms",
    "snapshot_index",
];

/// Returns a copy of a response in which the [`VOLATILE_FIELDS`] have constant values of the same type.
fn blank_volatile(response: &Value) -> Value {
    match response {
        Value::Object(fields) => {
            let blank = |name: &str, value: &Value| match (VOLATILE_FIELDS.contains(&name), value) {
                (true, Value::Bool(_)) => Value::from(false),
                (true, Value::Number(_)) => Value::from(0),
                (true, Value::String(_)) => Value::from(""),
                _ => blank_volatile(value),
            };
            fields.iter().map(|(name, value)| (name.clone(), blank(name, value))).collect()
        }
        Value::Array(items) => items.iter().map(blank_volatile).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => response.clone(),
    }
}

async fn watch_loop<T>(
    context: &CommandContext,
    changed: &Notify,
    mut printer: impl Printer<T>,
    fetch: impl AsyncFn() -> Result<Reply<T>, ClientError>,
    is_final: fn(&T) -> bool,
) -> Result<T, CliError> {
    let mut response = fetch().await?;
    let mut last_error: Option<String> = None;
    let mut fetch_duration_ms = 0;
    let mut last_warnings = Vec::new();
    loop {
        let mut warnings = gaps::notes(&response.json);
        warnings.extend(context.client.take_stale_warning().map(str::to_owned));
        let has_recovered = warnings.is_empty() && !last_warnings.is_empty();
        printer.print_news(&response, last_error.take().is_some() || has_recovered)?;
        // A terminal may have been cleared.
        if warnings != last_warnings || context.output.is_terminal {
            warnings.iter().for_each(|warning| print_note(warning));
        }
        last_warnings = warnings;
        if is_final(&response.body) {
            return Ok(response.body);
        }
        loop {
            tokio::time::sleep(Duration::from_millis(PAUSE_MIN_MS.max(fetch_duration_ms * PAUSE_FACTOR))).await;
            changed.notified().await;
            let started_at = SystemClock.boot_time();
            let result = fetch().await;
            fetch_duration_ms = if result.is_ok() { SystemClock.boot_time().ms_since(started_at) } else { 0 };
            match result {
                Ok(fresh) => {
                    response = fresh;
                    break;
                }
                Err(error) if error.is_transient() => {
                    let text = error.to_string();
                    if last_error.as_ref() != Some(&text) {
                        print_note(&text);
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
        let response_at =
            |index: u64, state: &str| json!({"applied_index": index, "items": [{"last_seen": index, "state": state}]});
        assert_eq!(blank_volatile(&response_at(1, "stale")), blank_volatile(&response_at(2, "stale")));
        assert_ne!(blank_volatile(&response_at(1, "stale")), blank_volatile(&response_at(1, "connected")));
    }
}

//! `ampora dispatch`: shows and cancels dispatches.
//!
//! A dispatch is one instruction, such as a restart, for a set of agents. It has one delivery for each agent.

use clap::Subcommand;
use http::Method;
use serde_json::Value;

use super::CommandContext;
use super::args::{LimitArgs, WatchArgs};
use super::legacy::Call;
use super::output::Renderers;
use super::text::{RenderOptions, age, card, cell, counted, items, number, table, text_at};
use crate::CliError;

/// The subcommands of `ampora dispatch`.
#[derive(Debug, Subcommand)]
pub enum DispatchCommand {
    /// List dispatches, newest first
    List(ListArgs),
    /// Show one dispatch with its deliveries
    Show(ShowArgs),
    /// Cancel queued deliveries; those already sent continue
    Cancel {
        /// Dispatch
        id: u64,
    },
}

/// Arguments of `dispatch list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    limit: LimitArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

/// Arguments of `dispatch show`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    /// Dispatch
    id: u64,
    #[command(flatten)]
    limit: LimitArgs,
    #[command(flatten)]
    watch: WatchArgs,
}

const LIST: Renderers<serde_json::Value> = Renderers {
    text: list_text,
    names: |response| items(response, "items").iter().map(|item| cell(item, "/id")).collect(),
};

/// The renderers for a single dispatch.
pub(super) const DETAILS: Renderers<serde_json::Value> =
    Renderers { text: details_text, names: |response| vec![cell(response, "/id")] };

/// The number of deliveries in each state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DeliveryCounts {
    pub(super) queued: u64,
    pub(super) sent: u64,
    pub(super) succeeded: u64,
    failed: u64,
    expired: u64,
    cancelled: u64,
}

impl DeliveryCounts {
    /// Reads the counts from a dispatch in a REST response.
    pub(super) fn from_dispatch(dispatch: &Value) -> Self {
        let count = |state: &str| number(dispatch, &format!("/counts/{state}"));
        Self {
            queued: count("queued"),
            sent: count("sent"),
            succeeded: count("succeeded"),
            failed: count("failed"),
            expired: count("expired"),
            cancelled: count("cancelled"),
        }
    }

    /// Returns the number of deliveries in a final state.
    pub(super) fn ended(&self) -> u64 {
        self.succeeded + self.failed + self.expired + self.cancelled
    }

    /// Returns the total number of deliveries.
    pub(super) fn total(&self) -> u64 {
        self.queued + self.sent + self.ended()
    }

    /// Formats the non-zero counts.
    fn summary(&self) -> String {
        let counts = [
            (self.queued, "queued"),
            (self.sent, "sent"),
            (self.succeeded, "succeeded"),
            (self.failed, "failed"),
            (self.expired, "expired"),
            (self.cancelled, "cancelled"),
        ];
        let non_zero = counts.iter().filter(|(count, _)| *count > 0);
        let words: Vec<String> = non_zero.map(|(count, name)| format!("{count} {name}")).collect();
        if words.is_empty() { "no agent matched".to_owned() } else { words.join(", ") }
    }
}

/// Returns whether every delivery is in a final state.
pub(super) fn is_done(dispatch: &Value) -> bool {
    dispatch.get("state").and_then(Value::as_str) == Some("done")
}

pub(super) async fn run(context: &CommandContext, command: DispatchCommand) -> Result<(), CliError> {
    match command {
        DispatchCommand::List(args) => {
            let call = Call::get(&["dispatches"]);
            let fetch = async || {
                let call = call.clone();
                context.client.old_pages(call, "items", args.limit.limit).await
            };
            super::legacy::old_watch(context, args.watch, LIST, fetch).await
        }
        DispatchCommand::Show(args) => {
            let id = args.id.to_string();
            let call = Call::get(&["dispatches", &id]);
            let fetch = async || {
                let call = call.clone();
                context.client.old_pages(call, "deliveries", args.limit.limit).await
            };
            super::legacy::old_watch(context, args.watch, DETAILS, fetch).await
        }
        DispatchCommand::Cancel { id } => {
            let id = id.to_string();
            let call = Call::new(Method::DELETE, &["dispatches", &id]);
            let response = context.client.old_call(call).await?.body;
            context.old_show(&response, DETAILS)
        }
    }
}

fn list_text(response: &Value, options: &RenderOptions) -> String {
    let mut head = vec!["ID", "ACTION", "TARGET", "STATE", "DELIVERIES", "CREATED"];
    if options.is_wide {
        head.extend(["BY", "EXPIRES", "FINISHED"]);
    }
    let rows = items(response, "items").iter().map(|item| {
        let mut row = vec![
            cell(item, "/id"),
            action_text(item),
            target_text(item),
            cell(item, "/state"),
            deliveries_text(item),
            age(item, "/created_at", options.now_ms),
        ];
        if options.is_wide {
            row.extend([
                cell(item, "/created_by"),
                cell(item, "/expires_at"),
                age(item, "/finished_at", options.now_ms),
            ]);
        }
        row
    });
    table(&head, rows.collect(), "no dispatches: `ampora agents restart` and `ampora agents push` create them")
}

fn details_text(dispatch: &Value, options: &RenderOptions) -> String {
    let mut lines = vec![
        ("dispatch", cell(dispatch, "/id")),
        ("action", action_text(dispatch)),
        ("target", target_text(dispatch)),
        ("state", cell(dispatch, "/state")),
        ("deliveries", deliveries_text(dispatch)),
        ("created", format!("{} by {}", age(dispatch, "/created_at", options.now_ms), cell(dispatch, "/created_by"))),
    ];
    lines.extend(skipped_text(dispatch).map(|text| ("skipped", text)));
    lines.extend(text_at(dispatch, "/progress/batch").map(|batch| ("batch", batch)));
    lines.extend(stop_reason(dispatch).map(|text| ("stopped", text)));
    lines.push(match text_at(dispatch, "/finished_at") {
        Some(_) => ("finished", age(dispatch, "/finished_at", options.now_ms)),
        None => ("expires", cell(dispatch, "/expires_at")),
    });
    let deliveries = items(dispatch, "deliveries");
    if deliveries.is_empty() {
        return card(&lines);
    }
    let rows = deliveries.iter().map(|delivery| {
        vec![
            cell(delivery, "/agent"),
            cell(delivery, "/state"),
            cell(delivery, "/owner_node"),
            age(delivery, "/queued_at", options.now_ms),
            age(delivery, "/sent_at", options.now_ms),
            age(delivery, "/finished_at", options.now_ms),
            cell(delivery, "/error"),
        ]
    });
    let head = ["AGENT", "STATE", "NODE", "QUEUED", "SENT", "FINISHED", "ERROR"];
    format!("{}\n{}", card(&lines), table(&head, rows.collect(), ""))
}

/// Returns the name of a dispatch's action.
fn action_text(dispatch: &Value) -> String {
    // The action is an object whose only key is its name, such as `{"restart": {}}`.
    let action = dispatch.get("action").and_then(Value::as_object);
    let name = action.and_then(|action| action.keys().next());
    name.map_or_else(|| "-".to_owned(), |name| name.replace('_', " "))
}

/// Describes the agents that a dispatch is addressed to.
fn target_text(dispatch: &Value) -> String {
    let mut pointers = ["/target/agent", "/target/selector", "/target/filter"].into_iter();
    let agents_text = |count| counted(count, "agent", "agents");
    match (pointers.find_map(|pointer| text_at(dispatch, pointer)), number(dispatch, "/target/excepted")) {
        (None, _) => agents_text(number(dispatch, "/target/listed")),
        (Some(text), 0) => text,
        (Some(text), excepted) => format!("{text} except {}", agents_text(excepted)),
    }
}

/// Describes the agents that a dispatch or its dry run skips; `None` if there are none.
pub(super) fn skipped_text(response: &Value) -> Option<String> {
    let parts = items(response, "skipped").iter().map(|skipped| {
        let count = number(skipped, "/count");
        match cell(skipped, "/reason").as_str() {
            "offline" => format!("{count} not connected"),
            "lacks_capability" => format!("{count} without the capability"),
            other => format!("{count} {other}"),
        }
    });
    Some(parts.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}

/// Describes why a bulk action was stopped; `None` if it was not.
pub(super) fn stop_reason(dispatch: &Value) -> Option<String> {
    let reason = text_at(dispatch, "/progress/stopped")?;
    Some(match reason.as_str() {
        "unhealthy" => {
            let unhealthy = items(&dispatch["progress"], "unhealthy");
            let examples: Vec<_> = unhealthy.iter().take(3).filter_map(Value::as_str).collect();
            let agents = counted(unhealthy.len() as u64, "agent was", "agents were");
            format!("{agents} not healthy after the restart, such as {}", examples.join(", "))
        }
        "incomplete" => "the request was interrupted, and nothing was sent".to_owned(),
        _ => reason,
    })
}

/// Summarizes the deliveries. While the node is still creating them, only their number so far is shown.
fn deliveries_text(dispatch: &Value) -> String {
    let counts = DeliveryCounts::from_dispatch(dispatch);
    if dispatch.get("expanding").and_then(Value::as_bool) == Some(true) {
        return format!("{} so far", counts.total());
    }
    if counts.total() == 0 && skipped_text(dispatch).is_some() {
        return "none".to_owned();
    }
    counts.summary()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OPTIONS: RenderOptions = RenderOptions { is_wide: false, now_ms: 60_000 };

    fn restart_dispatch() -> Value {
        json!({
            "id": "7", "state": "done", "action": {"restart": {}}, "target": {"selector": "env=prod"},
            "expanding": false,
            "counts": {"queued": 0, "sent": 0, "succeeded": 1, "failed": 1, "expired": 0, "cancelled": 0},
            "created_at": "1970-01-01T00:00:00.000Z", "created_by": "admin",
            "expires_at": "1970-01-01T01:00:00.000Z", "finished_at": "1970-01-01T00:00:30.000Z",
            "deliveries": [
                {"agent": "u1", "state": "succeeded", "owner_node": 1, "queued_at": "1970-01-01T00:00:00.000Z",
                    "sent_at": "1970-01-01T00:00:10.000Z", "finished_at": "1970-01-01T00:00:20.000Z", "error": null},
                {"agent": "u2", "state": "failed", "owner_node": null, "queued_at": "1970-01-01T00:00:00.000Z",
                    "sent_at": null, "finished_at": "1970-01-01T00:00:30.000Z", "error": "lacks_capability"},
            ],
        })
    }

    #[test]
    fn details_precede_the_deliveries() {
        assert_eq!(
            details_text(&restart_dispatch(), &OPTIONS),
            "dispatch    7\n\
             action      restart\n\
             target      env=prod\n\
             state       done\n\
             deliveries  1 succeeded, 1 failed\n\
             created     60s ago by admin\n\
             finished    30s ago\n\
             \n\
             AGENT  STATE      NODE  QUEUED   SENT     FINISHED  ERROR\n\
             u1     succeeded  1     60s ago  50s ago  40s ago   -\n\
             u2     failed     -     60s ago  -        30s ago   lacks_capability\n"
        );
    }

    #[test]
    fn list_shows_action_target_and_counts() {
        let mut expanding = restart_dispatch();
        expanding["expanding"] = json!(true);
        expanding["action"] = json!({"push_config": {}});
        expanding["target"] = json!({"agent": "u1"});
        let text = list_text(&json!({"items": [expanding, restart_dispatch()]}), &OPTIONS);
        assert_eq!(
            text,
            "ID  ACTION       TARGET    STATE  DELIVERIES             CREATED\n\
             7   push config  u1        done   2 so far               60s ago\n\
             7   restart      env=prod  done   1 succeeded, 1 failed  60s ago\n"
        );
    }

    #[test]
    fn empty_dispatch_reports_that_no_agent_matched() {
        assert_eq!(DeliveryCounts::default().summary(), "no agent matched");
        assert!(is_done(&restart_dispatch()) && !is_done(&json!({"state": "active"})));
    }
}

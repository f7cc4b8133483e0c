//! `ampora agents history`: the events of one agent.

use ampora_api_types::agents::{HistoryItem, HistoryList, HistoryQuery, LIST_AGENT_HISTORY};
use clap::Args;

use super::list::health_text;
use crate::CliError;
use crate::client::args::TimeRangeArgs;
use crate::client::cells::{cell, optional, scalar, short_hash};
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::Renderers;
use crate::client::table::Table;
use crate::client::text::RenderOptions;
use crate::client::{CommandContext, print_note};

/// Arguments of `agents history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Agent name, uid or uid prefix
    #[arg(value_name = "AGENT", value_parser = parse_agent_name)]
    agent: AgentName,
    /// Only these kinds: connected, disconnected, health, description, `config_status`,
    /// `effective_config`, packages
    #[arg(long, value_name = "KIND,…")]
    kind: Option<String>,
    #[command(flatten)]
    span: TimeRangeArgs,
    /// Maximum number of events
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

const VIEW: Renderers<HistoryList> =
    Renderers { text, names: |list| list.items.iter().map(|item| cell(&item.at)).collect() };

pub(super) async fn run(context: &CommandContext, args: HistoryArgs) -> Result<(), CliError> {
    let uid = args.agent.uid(context).await?;
    let TimeRangeArgs { since, until } = args.span;
    let query = HistoryQuery { since, until, kind: args.kind, ..HistoryQuery::default() };
    let reply = context.client.list(LIST_AGENT_HISTORY.at([&uid]).query(&query), Some(args.limit)).await?;
    context.show_list(&reply, VIEW)?;
    if !reply.body.complete {
        print_note("the result may be incomplete: a node or Postgres did not respond");
    }
    Ok(())
}

fn text(list: &HistoryList, options: &RenderOptions) -> String {
    let rows = rows(&list.items, options);
    let table = Table::new(&rows, options)
        .column("AT", |(item, _)| &item.at)
        .wide("NODE", |(item, _)| item.node)
        .wide("SEQ", |(item, _)| item.seq)
        .column("KIND", |(item, _)| &item.kind);
    let table = if options.is_wide {
        table.column("BODY", |(item, _)| &item.body)
    } else {
        table.column("WHAT", |(_, summary)| summary)
    };
    table.render("no events: nothing happened in this period, or the events have expired (`history.retention_days`)")
}

/// Summarizes events, which are ordered newest first. A normal change or shutdown is one row, except in a wide table.
fn rows<'a>(mut items: &'a [HistoryItem], options: &RenderOptions) -> Vec<(&'a HistoryItem, String)> {
    let mut rows = Vec::new();
    while let Some((item, older)) = items.split_first() {
        let count = count_steps(item, older).filter(|_| !options.is_wide);
        let (steps, rest) = older.split_at(count.unwrap_or(0));
        let startup = steps.iter().find_map(|step| step.body["startup_ms"].as_u64());
        rows.push((item, summarize(item) + &startup.map(|ms| format!(", restarted in {ms} ms")).unwrap_or_default()));
        items = rest;
    }
    rows
}

/// Returns the number of older events that led to `item`, if it ends a change or shutdown in which nothing went wrong.
fn count_steps(item: &HistoryItem, older: &[HistoryItem]) -> Option<usize> {
    if item.body["reason"] == "goodbye" {
        let is_stopping = |step: &&HistoryItem| {
            let reason = scalar(&step.body["last_error"]).or_else(|| scalar(&step.body["status"]));
            matches!(reason.as_deref(), Some("StatusStopping" | "StatusStopped" | "Supervisor is shutdown"))
        };
        return Some(older.iter().take_while(is_stopping).count());
    }
    let has_status = |item: &HistoryItem, status: &str| item.kind == "config_status" && item.body["status"] == status;
    if !has_status(item, "applied") {
        return None;
    }
    let is_routine = |step: &HistoryItem| step.kind == "effective_config" || step.body["healthy"] == true;
    let (index, start) = older.iter().enumerate().find(|(_, step)| !is_routine(step))?;
    (has_status(start, "applying") && start.body["hash"] == item.body["hash"]).then_some(index + 1)
}

/// Summarizes an event in one line. Its body is a stored document, whose fields depend on its kind.
fn summarize(item: &HistoryItem) -> String {
    let body_field = |field: &str| scalar(&item.body[field]);
    let hash = short_hash(item.body["hash"].as_str().unwrap_or_default());
    let summary = match item.kind.as_str() {
        "connected" => body_field("transport"),
        "disconnected" => body_field("reason"),
        "health" => {
            let health = health_text(item.body["healthy"] == true);
            let reason = body_field("last_error").or_else(|| body_field("status"));
            let summary = reason.map_or_else(|| health.to_owned(), |reason| format!("{health}: {reason}"));
            let startup = body_field("startup_ms").map(|ms| format!(", started in {ms} ms"));
            Some(summary + &startup.unwrap_or_default())
        }
        "config_status" if item.body["status"] == "unset" => Some("no configuration from Ampora".to_owned()),
        "config_status" => {
            let status = body_field("status").unwrap_or_default();
            let version = item.version.as_ref().map_or(hash, cell);
            Some(match body_field("error") {
                Some(error) => format!("{status} {version}: {error}"),
                None => format!("{status} {version}"),
            })
        }
        "effective_config" => Some(hash),
        "description" => {
            let fields = ["name", "agent_type", "agent_version"].into_iter();
            Some(fields.filter_map(body_field).collect::<Vec<_>>().join(" "))
        }
        "packages" => {
            let packages = item.body["packages"].as_array();
            packages.map(|packages| format!("{} packages", packages.len()))
        }
        _ => None,
    };
    optional(summary)
}

#[cfg(test)]
mod tests {
    use ampora_time::WallTime;
    use serde_json::{Value, json};

    use super::*;

    fn summaries(is_healthy: bool, applying: &str, is_wide: bool) -> Vec<String> {
        let events = [
            ("config_status", json!({"status": "applied", "hash": "ab"})),
            ("health", json!({"healthy": is_healthy, "startup_ms": 900})),
            ("effective_config", json!({"hash": "ef"})),
            ("config_status", json!({"status": "applying", "hash": applying})),
            ("config_status", json!({"status": "unset", "hash": ""})),
        ];
        summaries_of(events, is_wide)
    }

    fn summaries_of<const N: usize>(events: [(&str, Value); N], is_wide: bool) -> Vec<String> {
        let items = events.map(|(kind, body)| {
            let (at, stream) = (String::new(), String::new());
            HistoryItem { at, node: 1, seq: 1, stream, kind: kind.to_owned(), body, version: None }
        });
        rows(&items, &RenderOptions { is_wide, now: WallTime::ZERO }).into_iter().map(|(_, summary)| summary).collect()
    }

    #[test]
    fn an_orderly_shutdown_hides_only_its_own_bad_health() {
        let stopping = |error| ("health", json!({"healthy": false, "status": "StatusStopping", "last_error": error}));
        let goodbye = ("disconnected", json!({"reason": "goodbye"}));
        let events = [goodbye, stopping("Supervisor is shutdown"), stopping(""), stopping("no space")];
        assert_eq!(summaries_of(events, false), ["goodbye", "unhealthy: no space"]);
    }

    #[test]
    fn only_a_change_that_went_well_is_one_row() {
        assert_eq!(summaries(true, "ab", false), ["applied ab, restarted in 900 ms", "no configuration from Ampora"]);
        assert_eq!(summaries(false, "ab", false).len(), 5);
        assert_eq!(summaries(true, "cd", false).len(), 5);
        assert_eq!(summaries(true, "ab", true).len(), 5);
    }
}

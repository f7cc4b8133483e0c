//! `ampora agents history`: the events of one agent.

use clap::Args;
use serde_json::Value;

use crate::CliError;
use crate::client::args::TimeRangeArgs;
use crate::client::legacy::Call;
use crate::client::naming::{AgentName, parse_agent_name};
use crate::client::output::Renderers;
use crate::client::text::{RenderOptions, cell, escape, items, short_hash, table, text_at};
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

const VIEW: Renderers<serde_json::Value> = Renderers {
    text,
    names: |response| {
        let items = items(response, "items").iter();
        items.map(|item| cell(item, "/at")).collect()
    },
};

pub(super) async fn run(context: &CommandContext, args: HistoryArgs) -> Result<(), CliError> {
    let uid = args.agent.uid(context).await?;
    let call = Call::get(&["agents", &uid, "history"]).with("kind", args.kind);
    let call = args.span.add_to_query(call);
    let response = context.client.old_pages(call, "items", Some(args.limit)).await?;
    context.old_show_list(&response, VIEW)?;
    if response["complete"] == false {
        print_note("the result may be incomplete: a node or Postgres did not respond");
    }
    Ok(())
}

fn text(response: &Value, options: &RenderOptions) -> String {
    let mut headers = vec!["AT", "KIND", "WHAT"];
    if options.is_wide {
        headers = vec!["AT", "NODE", "SEQ", "KIND", "BODY"];
    }
    let rows = items(response, "items").iter().map(|item| {
        if options.is_wide {
            let mut row: Vec<_> = ["/at", "/node", "/seq", "/kind"].map(|pointer| cell(item, pointer)).into();
            // JSON escapes ASCII control characters, but not those beyond ASCII.
            row.push(escape(&item["body"].to_string()).into_owned());
            return row;
        }
        vec![cell(item, "/at"), cell(item, "/kind"), summarize(item)]
    });
    table(
        &headers,
        rows.collect(),
        "no events: nothing happened in this period, or the events have expired \
         (`history.retention_days`)",
    )
}

/// Summarizes an event in one line.
fn summarize(item: &Value) -> String {
    let body_field = |field: &str| text_at(item, &format!("/body/{field}"));
    let summary = match item["kind"].as_str() {
        Some("connected") => body_field("transport"),
        Some("disconnected") => body_field("reason"),
        Some("health") => {
            let is_healthy = item.pointer("/body/healthy") == Some(&Value::Bool(true));
            let health = if is_healthy { "healthy" } else { "unhealthy" };
            let reason = body_field("last_error").or_else(|| body_field("status"));
            Some(reason.map_or_else(|| health.to_owned(), |reason| format!("{health}: {reason}")))
        }
        Some("config_status") => {
            let status = body_field("status").unwrap_or_default();
            let hash = short_hash(item, "/body/hash");
            Some(match body_field("error") {
                Some(error) => format!("{status} {hash}: {error}"),
                None => format!("{status} {hash}"),
            })
        }
        Some("effective_config") => Some(short_hash(item, "/body/hash")),
        Some("description") => {
            let fields = ["name", "agent_type", "agent_version"].into_iter();
            Some(fields.filter_map(body_field).collect::<Vec<_>>().join(" "))
        }
        Some("packages") => {
            let packages = item.pointer("/body/packages").and_then(Value::as_array);
            packages.map(|packages| format!("{} packages", packages.len()))
        }
        Some(_) | None => None,
    };
    summary.unwrap_or_else(|| "-".to_owned())
}

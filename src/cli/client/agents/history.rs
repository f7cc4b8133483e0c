//! `ampora agents history`: the events of one agent.

use ampora_rest::agents::{HistoryItem, HistoryList, HistoryQuery, LIST_AGENT_HISTORY};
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
    let table = Table::new(&list.items, options)
        .column("AT", |item| &item.at)
        .wide("NODE", |item| item.node)
        .wide("SEQ", |item| item.seq)
        .column("KIND", |item| &item.kind);
    let table = if options.is_wide { table.column("BODY", |item| &item.body) } else { table.column("WHAT", summarize) };
    table.render("no events: nothing happened in this period, or the events have expired (`history.retention_days`)")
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

//! `ampora audit`: lists, verifies and exports audit records.

mod change;
mod export;

use clap::Subcommand;
use serde_json::{Value, json};

use super::CommandContext;
use super::args::TimeRangeArgs;
use super::error::ClientError;
use super::legacy::Call;
use super::output::Renderers;
use super::text::{RenderOptions, card, cell, items, number, table, truncate};
use crate::CliError;

/// The subcommands of `ampora audit`.
#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    /// List records, newest first
    #[command(after_help = "\
Examples:
  ampora audit list --actor ann --since 24h
  ampora audit list --action group.put --target prod -o wide")]
    List(ListArgs),
    /// Verify the hash chain; if it is broken, name the record and exit with 1
    Verify,
    /// Print records as JSON lines, newest first, and verify their hashes locally
    #[command(after_help = "\
Examples:
  ampora audit export > audit.jsonl
  ampora audit export --since 2026-11-01 --until 2026-12-01")]
    Export(TimeRangeArgs),
}

/// Arguments of `audit list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only changes made with the token of this name
    #[arg(long, value_name = "NAME")]
    actor: Option<String>,
    /// Only this action, such as `group.put`
    #[arg(long, value_name = "ACTION")]
    action: Option<String>,
    /// Only changes to this target
    #[arg(long, value_name = "TARGET")]
    target: Option<String>,
    #[command(flatten)]
    span: TimeRangeArgs,
    /// Maximum number of records
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

/// Maximum width of the CHANGE column without `-o wide`.
const CHANGE_CHARS_MAX: usize = 48;

/// Builds the request for the records in a time range.
fn list_call(time_range: &TimeRangeArgs) -> Call<'static> {
    time_range.add_to_query(Call::get(&["audit"]))
}

const LIST: Renderers<serde_json::Value> = Renderers {
    text: list_text,
    names: |response| {
        let items = items(response, "items").iter();
        items.map(|item| cell(item, "/seq")).collect()
    },
};

const VERIFIED: Renderers<serde_json::Value> = Renderers {
    text: |response, _| {
        card(&[
            ("chain", if is_intact(response) { "intact" } else { "broken" }.to_owned()),
            ("records", cell(response, "/records")),
            ("first", cell(response, "/first")),
            ("last", cell(response, "/last")),
            ("hash", cell(response, "/hash")),
        ])
    },
    names: |response| vec![cell(response, "/hash")],
};

pub(super) async fn run(context: &CommandContext, command: AuditCommand) -> Result<(), CliError> {
    match command {
        AuditCommand::List(args) => {
            let call =
                list_call(&args.span).with("actor", args.actor).with("action", args.action).with("target", args.target);
            let response = context.client.old_pages(call, "items", Some(args.limit)).await?;
            context.old_show_list(&response, LIST)
        }
        AuditCommand::Verify => verify(context).await,
        AuditCommand::Export(time_range) => export::run(context, &time_range).await,
    }
}

fn list_text(response: &Value, options: &RenderOptions) -> String {
    let mut headers = vec!["SEQ", "AT", "ACTOR", "ACTION", "TARGET"];
    if options.is_wide {
        headers.extend(["FROM", "TOKEN", "REQUEST"]);
    }
    headers.push("CHANGE");
    let rows = items(response, "items").iter().map(|item| {
        if item.get("damaged").is_some() {
            let mut row = vec![cell(item, "/seq"), cell(item, "/damaged")];
            row.resize(headers.len(), "-".to_owned());
            return row;
        }
        let change = change::summarize(item);
        let mut row = vec![cell(item, "/seq"), strip_fraction(&cell(item, "/at"))];
        row.extend(["/actor", "/action", "/target"].map(|pointer| cell(item, pointer)));
        if options.is_wide {
            row.extend(["/from", "/token_id", "/request_id"].map(|pointer| cell(item, pointer)));
            row.push(change);
        } else {
            row.push(truncate(&change, CHANGE_CHARS_MAX));
        }
        row
    });
    let empty_message = "no records: nothing was changed yet, or nothing matches the filters";
    table(&headers, rows.collect(), empty_message)
}

/// Removes the fractional seconds from a timestamp.
fn strip_fraction(at: &str) -> String {
    match at.split_once('.') {
        Some((whole_seconds, _)) => format!("{whole_seconds}Z"),
        None => at.to_owned(),
    }
}

fn is_intact(response: &Value) -> bool {
    response.get("ok").and_then(Value::as_bool) == Some(true)
}

/// Asks the node to verify the chain page by page, and adds up the record counts.
async fn verify(context: &CommandContext) -> Result<(), CliError> {
    let mut record_count = 0;
    let mut continue_token: Option<String> = None;
    let response = loop {
        let call = Call::get(&["audit", "verify"]).with("continue", continue_token.as_ref());
        let mut response = context.client.get(call).await?;
        record_count += number(&response, "/records");
        match response.get("continue").and_then(Value::as_str) {
            Some(next) if continue_token.as_deref() != Some(next) => continue_token = Some(next.to_owned()),
            Some(_) | None => {
                response["records"] = json!(record_count);
                break response;
            }
        }
    };
    context.old_show(&response, VERIFIED)?;
    if is_intact(&response) {
        return Ok(());
    }
    let (broken_seq, reason) = (cell(&response, "/broken_at"), cell(&response, "/why"));
    Err(ClientError::Audit(format!("the audit chain is broken at record {broken_seq}: {reason}")).into())
}

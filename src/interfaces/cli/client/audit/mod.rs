//! `ampora admin audit`: lists, verifies and exports audit records.

mod export;

use ampora_api_types::audit::{
    AuditItem, AuditList, AuditQuery, AuditRecord, AuditVerification, LIST_AUDIT, VERIFY_AUDIT, VerifyQuery,
};
use ampora_api_types::audit_summary::summarize;
use clap::Subcommand;

use super::CommandContext;
use super::args::TimeRangeArgs;
use super::cells::{cell, optional};
use super::error::ClientError;
use super::output::Renderers;
use super::table::Table;
use super::text::{RenderOptions, card, truncate};
use crate::CliError;

/// The subcommands of `ampora admin audit`.
#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    /// List records, newest first
    #[command(after_help = "\
Examples:
  ampora admin audit list --actor ann --since 24h
  ampora admin audit list --action group.put --target prod -o wide")]
    List(ListArgs),
    /// Verify the hash chain; if it is broken, name the record and exit with 1
    Verify,
    /// Print records as JSON lines, newest first, and verify their hashes locally
    #[command(after_help = "\
Examples:
  ampora admin audit export > audit.jsonl
  ampora admin audit export --since 2026-11-01 --until 2026-12-01")]
    Export(TimeRangeArgs),
}

/// Arguments of `admin audit list`.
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

const LIST: Renderers<AuditList> =
    Renderers { text: list_text, names: |list| list.items.iter().map(|item| cell(seq(item))).collect() };

const VERIFIED: Renderers<AuditVerification> = Renderers {
    text: |result, _| {
        card(&[
            ("chain", if result.ok { "intact" } else { "broken" }.to_owned()),
            ("records", cell(result.records)),
            ("first", cell(result.first)),
            ("last", cell(result.last)),
            ("hash", cell(&result.hash)),
        ])
    },
    names: |result| vec![cell(&result.hash)],
};

pub(super) async fn run(context: &CommandContext, command: AuditCommand) -> Result<(), CliError> {
    match command {
        AuditCommand::List(ListArgs { actor, action, target, span: TimeRangeArgs { since, until }, limit }) => {
            let query = AuditQuery { actor, action, target, since, until, ..AuditQuery::default() };
            context.list(LIST_AUDIT.call().query(&query), Some(limit), LIST).await
        }
        AuditCommand::Verify => verify(context).await,
        AuditCommand::Export(time_range) => export::run(context, time_range).await,
    }
}

fn seq(item: &AuditItem) -> u64 {
    match item {
        AuditItem::Record(record) => record.seq,
        AuditItem::Damaged(damaged) => damaged.seq,
    }
}

/// Returns the record, unless it is damaged.
fn readable(item: &AuditItem) -> Option<&AuditRecord> {
    match item {
        AuditItem::Record(record) => Some(record),
        AuditItem::Damaged(_) => None,
    }
}

fn list_text(list: &AuditList, options: &RenderOptions) -> String {
    let change_chars_max = if options.is_wide { usize::MAX } else { CHANGE_CHARS_MAX };
    let change = |record: &AuditRecord| truncate(&summary(record), change_chars_max);
    Table::new(&list.items, options)
        .column("SEQ", seq)
        .column("AT", |item| match item {
            AuditItem::Record(record) => strip_fraction(&record.at),
            AuditItem::Damaged(damaged) => damaged.damaged.clone(),
        })
        .column("ACTOR", |item| optional(readable(item).map(|record| &record.actor)))
        .column("ACTION", |item| optional(readable(item).map(|record| &record.action)))
        .column("TARGET", |item| optional(readable(item).map(target)))
        .wide("FROM", |item| optional(readable(item).map(|record| &record.from)))
        .wide("TOKEN", |item| optional(readable(item).and_then(|record| record.token_id.as_ref())))
        .wide("REQUEST", |item| optional(readable(item).map(|record| &record.request_id)))
        .column("CHANGE", |item| optional(readable(item).map(change)))
        .render("no records: nothing was changed yet, or nothing matches the filters")
}

fn summary(record: &AuditRecord) -> String {
    cell(summarize(&record.before, &record.after))
}

/// Formats the target of a record. An agent chooses its own name, so the name is shown only in addition to the recorded
/// target, never instead of it.
fn target(record: &AuditRecord) -> String {
    record.agent_name.as_ref().map_or_else(|| record.target.to_string(), |name| format!("{} ({name})", record.target))
}

/// Removes the fractional seconds from a timestamp.
fn strip_fraction(at: &str) -> String {
    match at.split_once('.') {
        Some((whole_seconds, _)) => format!("{whole_seconds}Z"),
        None => at.to_owned(),
    }
}

/// Asks the node to verify the chain page by page, and adds up the record counts.
async fn verify(context: &CommandContext) -> Result<(), CliError> {
    let mut record_count = 0;
    let mut query = VerifyQuery::default();
    let mut reply = loop {
        let reply = context.client.call(VERIFY_AUDIT.call().query(&query)).await?;
        record_count += reply.body.records;
        if reply.body.r#continue.is_none() || reply.body.r#continue == query.r#continue {
            break reply;
        }
        query.r#continue = reply.body.r#continue;
    };
    reply.body.records = record_count;
    reply.json["records"] = record_count.into();
    context.show(&reply, VERIFIED)?;
    if reply.body.ok {
        return Ok(());
    }
    let broken_seq = optional(reply.body.broken_at);
    let reason = optional(reply.body.reason);
    Err(ClientError::Audit(format!("the audit chain is broken at record {broken_seq}: {reason}")).into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_summary_is_escaped() {
        let record = json!({
            "seq": 1, "index": 9, "at": "", "at_ms": 0, "deadline_ms": 0, "actor": "", "from": "", "request_id": "",
            "action": "", "target": "", "before": null, "after": {"a": "\u{9b}"}, "previous": "", "hash": "",
        });
        let record: AuditRecord = serde_json::from_value(record).unwrap();
        assert_eq!(summary(&record), r"a \u{9b}");
    }
}

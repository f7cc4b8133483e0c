//! `ampora backup`: saves, inspects and restores backups. Only `save` connects to a node.

mod inspect;
mod restore;
mod save;

use std::path::PathBuf;

use ampora_base::timestamp::rfc3339;
use ampora_storage::backup::{Header, Summary};
use clap::Subcommand;
use serde_json::{Map, Value, json};

use super::CommandContext;
use super::output::{Output, Renderers};
use super::text::{card, cell};
use crate::args::SourceArgs;
use crate::{CliError, ProcessContext};

/// The subcommands of `ampora backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Save a running cluster to a file
    ///
    /// The file contains every configuration and the hashes of tokens. Only its owner can read it.
    #[command(after_help = "\
Examples:
  ampora backup save fleet.backup
  ampora backup save /backups/$(date +%F).backup --url http://10.0.0.5:4321")]
    Save(SaveArgs),
    /// Create a new cluster of one node from a file, in an empty data directory
    #[command(after_help = "\
Examples:
  ampora backup restore fleet.backup --data-dir ./ampora-data
  ampora backup restore fleet.backup --config /etc/ampora/ampora.yaml")]
    Restore(BackupFileArgs),
    /// Verify a backup file and summarize its contents
    Inspect(BackupFileArgs),
}

impl BackupCommand {
    /// Returns whether the command reads the data directory of a stopped node instead of connecting to a running node.
    pub(super) fn reads_data_dir(&self) -> bool {
        matches!(self, Self::Save(args) if args.offline)
    }
}

/// Arguments of `backup save`.
#[derive(Debug, clap::Args)]
pub struct SaveArgs {
    /// The file to write
    file: PathBuf,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
    /// Read the data directory of a stopped node, which needs no quorum
    #[arg(long)]
    offline: bool,
}

/// An existing backup file.
#[derive(Debug, clap::Args)]
pub struct BackupFileArgs {
    /// The file
    file: PathBuf,
}

/// Runs `backup save` against a running node. [`run_offline`] has already handled the other subcommands.
pub(super) async fn run(context: &CommandContext, command: BackupCommand) -> Result<(), CliError> {
    match command {
        BackupCommand::Save(args) => save::run(context, &args).await,
        BackupCommand::Restore(_) | BackupCommand::Inspect(_) => Ok(()),
    }
}

/// Runs the subcommands that do not need a running node. Returns `None` for the others.
pub(super) fn run_offline(
    command: &BackupCommand,
    source: &SourceArgs,
    output: Output,
    process: &ProcessContext,
) -> Option<Result<(), CliError>> {
    match command {
        BackupCommand::Save(args) if args.offline => Some(save::run_offline(args, source, output, process)),
        BackupCommand::Save(_) => None,
        BackupCommand::Inspect(args) => Some(inspect::run(args, output)),
        BackupCommand::Restore(args) => Some(restore::run(args, source, output, process)),
    }
}

/// Describes a backup as JSON.
fn backup_json(file: &std::path::Path, header: &Header, summary: &Summary) -> Value {
    let rows = summary.rows.iter();
    let rows: Map<String, Value> = rows.map(|(name, count)| ((*name).to_owned(), json!(count))).collect();
    json!({
        "file": file.display().to_string(),
        "id": header.id,
        "lineage": format!("{:032x}", header.lineage),
        "applied_index": header.applied_index,
        "fleet_time_ms": header.fleet_time_ms,
        "created_at": rfc3339(header.created_ms),
        "node_id": header.node.0,
        "version": header.version,
        "format": ampora_storage::backup::FORMAT,
        "feature_level": header.feature_level,
        "rows": rows,
        "size_bytes": summary.bytes,
        "sha256": hex::encode(summary.sha256),
    })
}

const BACKUP_VIEW: Renderers<serde_json::Value> =
    Renderers { text: |response, _| card(&detail_lines(response)), names: |response| vec![cell(response, "/id")] };

/// Returns the lines of a backup's detail view.
fn detail_lines(response: &Value) -> Vec<(&'static str, String)> {
    vec![
        ("backup", cell(response, "/file")),
        ("created", cell(response, "/created_at")),
        ("lineage", cell(response, "/lineage")),
        ("index", cell(response, "/applied_index")),
        ("by", format!("node {}, ampora {}", cell(response, "/node_id"), cell(response, "/version"))),
        ("rows", format_row_counts(response)),
        ("bytes", cell(response, "/size_bytes")),
        ("sha256", cell(response, "/sha256")),
    ]
}

/// Formats how many agents, groups and other objects a backup contains. Internal rows are omitted.
fn format_row_counts(response: &Value) -> String {
    let kinds = ["agents", "configurations", "groups", "dispatches", "tokens", "audit_records"];
    let counts = kinds.map(|name| {
        let count = response["rows"].get(name).and_then(Value::as_u64);
        format!("{} {}", count.unwrap_or_default(), name.replace('_', " "))
    });
    counts.join(", ")
}

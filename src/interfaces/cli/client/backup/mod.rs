//! `ampora cluster backup`: saves, inspects and restores backups. Only `save` connects to a node.

mod inspect;
mod restore;
mod save;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ampora_storage::backup::{Header, Summary};
use ampora_time::FleetTime;
use ampora_time::timestamp::rfc3339;
use clap::Subcommand;
use serde::Serialize;

use super::CommandContext;
use super::cells::cell;
use super::output::{Output, Renderers};
use super::text::card;
use crate::args::SourceArgs;
use crate::{CliError, ProcessContext};

/// The subcommands of `ampora cluster backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Save a running cluster to a file
    ///
    /// The file contains every configuration and the hashes of tokens. Only its owner can read it.
    #[command(after_help = "\
Examples:
  ampora cluster backup save fleet.backup
  ampora cluster backup save /backups/$(date +%F).backup --url http://10.0.0.5:4321
  kubectl exec ampora-0 -- ampora cluster backup save - > fleet.backup")]
    Save(SaveArgs),
    /// Create a new cluster of one node from a file, in an empty data directory
    #[command(after_help = "\
Examples:
  ampora cluster backup restore fleet.backup --data-dir ./ampora-data
  ampora cluster backup restore fleet.backup --config /etc/ampora/ampora.yaml")]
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

/// Arguments of `cluster backup save`.
#[derive(Debug, clap::Args)]
pub struct SaveArgs {
    /// The file to write, or `-` for standard output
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
    /// The file, or `-` for standard input
    file: PathBuf,
}

/// Runs `cluster backup save` against a running node. [`run_offline`] has already handled the other subcommands.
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

/// The contents of a backup file.
#[derive(Serialize)]
struct Backup {
    file: String,
    id: String,
    /// The random ID of the cluster's Raft log, which changes with each restore.
    cluster_id: String,
    applied_index: u64,
    #[serde(rename = "fleet_time_ms")]
    fleet_time: FleetTime,
    created_at: String,
    node_id: u64,
    version: String,
    format: u32,
    feature_level: u16,
    /// The number of rows of each kind.
    rows: BTreeMap<&'static str, u64>,
    size_bytes: u64,
    sha256: String,
    /// The id of the secrets key that a restored node needs.
    secrets_key: Option<String>,
}

impl Backup {
    fn new(file: &Path, header: &Header, summary: &Summary) -> Self {
        Self {
            file: file.display().to_string(),
            id: header.id.clone(),
            cluster_id: format!("{:032x}", header.lineage),
            applied_index: header.applied_index,
            fleet_time: header.fleet_time,
            created_at: rfc3339(header.created_at),
            node_id: header.node.0,
            version: header.version.clone(),
            format: ampora_storage::backup::FORMAT,
            feature_level: header.feature_level,
            rows: summary.rows.iter().copied().collect(),
            size_bytes: summary.bytes,
            sha256: hex::encode(summary.sha256),
            secrets_key: summary.secrets_key.map(|id| id.to_string()),
        }
    }

    /// Formats how many agents, groups and other objects the backup contains. Internal rows are omitted.
    fn row_counts(&self) -> String {
        let kinds = ["agents", "configurations", "groups", "dispatches", "tokens", "audit_records"];
        kinds.map(|kind| format!("{} {}", self.rows.get(kind).unwrap_or(&0), kind.replace('_', " "))).join(", ")
    }
}

const BACKUP_VIEW: Renderers<Backup> = Renderers {
    text: |backup, _| {
        card(&[
            ("backup", cell(&backup.file)),
            ("created", cell(&backup.created_at)),
            ("cluster", cell(&backup.cluster_id)),
            ("index", cell(backup.applied_index)),
            ("by", format!("node {}, ampora {}", backup.node_id, cell(&backup.version))),
            ("rows", backup.row_counts()),
            ("bytes", cell(backup.size_bytes)),
            ("sha256", cell(&backup.sha256)),
            ("needs key", backup.secrets_key.as_ref().map_or_else(|| "none".to_owned(), cell)),
        ])
    },
    names: |backup| vec![cell(&backup.id)],
};

//! `ampora backup restore`: creates a single-node cluster in the data directory that `serve` would
//! use with the same options.

use std::fs::File;

use ampora_base::clock::SystemClock;
use ampora_base::config;
use ampora_base::process::restrict_umask;
use ampora_raft::time::Clock;
use serde_json::json;

use super::{BackupFileArgs, backup_json, format_row_counts};
use crate::args::SourceArgs;
use crate::client::error::ClientError;
use crate::client::output::{Output, Renderers};
use crate::client::text::{card, cell};
use crate::{CliError, ProcessContext, sources};

const RESTORED: Renderers<serde_json::Value> = Renderers {
    text: |description, _| {
        let details = card(&[
            ("restored", format_row_counts(description)),
            ("created", cell(description, "/created_at")),
            ("index", cell(description, "/applied_index")),
            ("lineage", format!("{}, was {}", cell(description, "/lineage"), cell(description, "/previous_lineage"))),
            ("node", cell(description, "/node_id")),
            ("into", cell(description, "/data_dir")),
        ]);
        let dir = cell(description, "/data_dir");
        format!(
            "{details}\n\
             Next:\n\
             1. Make sure that no node of the old cluster is running: agents would get conflicting instructions.\n\
             2. To keep the previous admin token, write it to {dir}/admin.token;\n   \
                without that file the next start creates a new one and revokes the old one.\n\
             3. Start the node with the same options: ampora serve --data-dir {dir}\n\
             4. Check: ampora audit verify, ampora agents list. Restarts and messages that were queued have\n   \
                failed (outcome_unknown): send them again if they are still needed.\n\
             5. Tokens that were revoked after the backup work again: ampora tokens list\n"
        )
    },
    names: |description| vec![cell(description, "/lineage")],
};

pub(super) fn run(
    args: &BackupFileArgs,
    source: &SourceArgs,
    output: Output,
    process: &ProcessContext,
) -> Result<(), CliError> {
    restrict_umask();
    let config = config::load(&sources(source.clone(), process))?.config;
    let path = &args.file;
    let file = File::open(path).map_err(|source| ClientError::File { path: path.clone(), source })?;
    let restored = ampora_cluster::restore(file, &config.node.data_dir, config.node.id, &SystemClock)
        .map_err(|error| ClientError::backup("restore", path, error))?;
    let mut description = backup_json(path, &restored.header, &restored.summary);
    description["previous_lineage"] = description["lineage"].take();
    description["lineage"] = json!(format!("{:032x}", restored.lineage));
    description["node_id"] = json!(restored.node.0);
    description["data_dir"] = json!(config.node.data_dir.display().to_string());
    output.old_show(&description, RESTORED, SystemClock.wall_ms())
}

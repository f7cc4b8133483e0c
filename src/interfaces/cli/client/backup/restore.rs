//! `ampora cluster backup restore`: creates a single-node cluster in the data directory that `serve` would
//! use with the same options.

use std::fs::File;
use std::io::{self, Seek};
use std::path::Path;
use std::sync::Arc;

use ampora_base::clock::SystemClock;
use ampora_base::config;
use ampora_base::process::restrict_umask;
use ampora_secrets::KeyFile;
use ampora_time::Clock;
use serde::Serialize;

use super::{Backup, BackupFileArgs};
use crate::args::SourceArgs;
use crate::client::cells::{cell, joined};
use crate::client::error::ClientError;
use crate::client::input;
use crate::client::output::{Output, Renderers};
use crate::client::text::card;
use crate::{CliError, ProcessContext, sources};

/// A restored backup. Its cluster ID and node are those of the new cluster.
#[derive(Serialize)]
struct Restored {
    #[serde(flatten)]
    backup: Backup,
    previous_cluster_id: String,
    data_dir: String,
    /// The secrets that the node cannot read, because its key file lacks the key of the backup.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unreadable_secrets: Vec<Arc<str>>,
    /// The path of the node's key file, if that file lacks the key of the backup.
    #[serde(skip)]
    key_file: Option<String>,
}

const RESTORED: Renderers<Restored> = Renderers {
    text: |Restored { backup, previous_cluster_id, data_dir, unreadable_secrets, key_file }, _| {
        let dir = cell(data_dir);
        let details = card(&[
            ("restored", backup.row_counts()),
            ("created", cell(&backup.created_at)),
            ("index", cell(backup.applied_index)),
            ("cluster", format!("{}, was {previous_cluster_id}", backup.cluster_id)),
            ("node", cell(backup.node_id)),
            ("into", dir.clone()),
        ]);
        let secrets = backup.secrets_key.as_ref().zip(key_file.as_ref()).map(|(id, key_file)| {
            let names = joined(unreadable_secrets, ", ");
            format!(
                "9. Backups do not contain the secrets key. Write the exported key {id} to {}.\n   \
                 If it is lost, run `ampora secrets key rotate --discard-values`{}{names}\n",
                cell(key_file),
                if names.is_empty() { "." } else { ", and set these secrets again: " },
            )
        });
        let packages = backup.rows.get("packages").filter(|count| **count > 0).map(|_| {
            format!(
                "{}. Backups do not contain the files of packages, so new hosts cannot get their collector. Upload the\n   \
                 files again: ampora admin packages list, ampora admin packages put FILE --key KEY\n",
                9 + usize::from(secrets.is_some())
            )
        });
        format!(
            "{details}\n\
             Next:\n\
             1. Make sure that no node of the old cluster is running: agents would get conflicting instructions.\n\
             2. To keep the previous admin token, write it to {dir}/admin.token;\n   \
                without that file the next start creates a new one and revokes the old one.\n\
             3. Start the node with the same options: ampora serve --data-dir {dir}\n\
             4. Check: ampora admin audit verify, ampora agents list. Restarts and messages that were queued have\n   \
                failed (outcome_unknown): send them again if they are still needed.\n\
             5. Tokens and agents that were revoked after the backup work again, and agents are back in their teams of\n   \
                that time. Repeat such changes first, and check the approval of groups: ampora admin tokens list\n\
             6. Open rollouts are paused. Resume or roll back each one: ampora rollouts list --state paused\n\
             7. Agents that run a version which the backup does not know are held: they keep it until you start a\n   \
                rollout in their group: ampora groups put GROUP --config NAME@V --once\n\
             8. Secrets have the values of the backup, and agents get them even if they were revoked since. Store the\n   \
                current values again before you resume or start a rollout: ampora secrets put NAME --revoke-old\n   \
                That is a rollout too, so held agents return to the versions of the backup.\n{}{}",
            secrets.unwrap_or_default(),
            packages.unwrap_or_default(),
        )
    },
    names: |restored| vec![cell(&restored.backup.cluster_id)],
};

pub(super) fn run(
    args: &BackupFileArgs,
    source: &SourceArgs,
    output: Output,
    process: &ProcessContext,
) -> Result<(), CliError> {
    restrict_umask();
    let config = config::load_without_listeners(&sources(source.clone(), process))?.config;
    let path = &args.file;
    let file = open_rewindable(path, &config.node.data_dir)?;
    let restored = ampora_cluster::restore(file, &config.node.data_dir, config.node.id, &SystemClock)
        .map_err(|error| ClientError::backup("restore", path, error))?;
    let original = Backup::new(path, &restored.header, &restored.summary);
    let key_file = KeyFile::of(&config);
    let has_key =
        key_file.read().is_ok_and(|keys| keys.iter().any(|key| Some(key.id()) == restored.summary.secrets_key));
    let description = Restored {
        backup: Backup { cluster_id: format!("{:032x}", restored.lineage), node_id: restored.node.0, ..original },
        previous_cluster_id: original.cluster_id,
        data_dir: config.node.data_dir.display().to_string(),
        unreadable_secrets: if has_key { Vec::new() } else { restored.secrets },
        key_file: (!has_key).then(|| key_file.path.display().to_string()),
    };
    output.show(&description.into(), RESTORED, SystemClock.wall_time())
}

/// Opens a backup so that it can be read several times. A stream is first copied to a file without a name, on the disk
/// of the data directory, because a container may have no other place to write to.
fn open_rewindable(path: &Path, data_dir: &Path) -> Result<File, ClientError> {
    let mut source = input::open(path)?;
    if source.metadata().map_err(input::read_error(path))?.is_file() {
        return Ok(source);
    }
    let folder = data_dir.ancestors().find(|folder| folder.is_dir()).unwrap_or(Path::new("."));
    let copy = tempfile::tempfile_in(folder).and_then(|mut copy| {
        io::copy(&mut source, &mut copy)?;
        copy.rewind()?;
        Ok(copy)
    });
    copy.map_err(|error| ClientError::backup("make a temporary copy of", path, error))
}

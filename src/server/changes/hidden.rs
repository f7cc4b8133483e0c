//! Replaces secrets and the values of variables with placeholders for the dry run of a viewer. The result must not let
//! the viewer confirm a guessed value.

use ampora_base::tasks::heavy;
use ampora_fleet::records::Variables;
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_proto::config::{self, File, Files};

use crate::ChangeError;
use crate::versions::collect_files;

/// The note in the effect of a change whose files or variables were replaced.
pub(crate) const NOTE: &str = "secrets and the values of variables are hidden from viewers, and were not compared";

/// The value of every variable. It needs no quotes in YAML.
const PLACEHOLDER: &str = "hidden";

/// Returns the same variables without their values.
pub(crate) fn variables(values: &Variables) -> Variables {
    values.keys().map(|name| (name.clone(), PLACEHOLDER.into())).collect()
}

/// Returns the files as a viewer reads them.
pub(crate) async fn files(files: Files) -> Result<Files, ChangeError> {
    let redact_all = move || {
        files.iter().map(|file| File { body: ampora_redact::body(&file.body).into(), ..file.clone() }).collect()
    };
    collect_files(heavy(redact_all).await.map_err(ChangeError::check_failed)?)
}

/// Returns a hash for files that a viewer has submitted. It differs from the hash of all real files, because a viewer
/// could otherwise compare a guess with the rendered files of a revision.
pub(crate) fn preview_hash(fleet: &Fleet, files: &Files) -> ConfigHash {
    fleet.meta().hash_key.config_hash(config::hash(files).map(|byte| !byte))
}

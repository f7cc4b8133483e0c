//! Warns before an unnamed file is assigned to agents that use named files. Some agents ignore the
//! unnamed file but still report the configuration as applied.

use std::time::Duration;

use ampora_changes::scan::STRIDE;
use ampora_fleet::records::{Group, RevisionSpecRef};
use ampora_fleet::state::Fleet;

use crate::Api;
use crate::http::backend::ReportedBodyRef;

/// Maximum number of effective configurations that are read for the warning.
const SAMPLE_SIZE: usize = 4;
/// Total timeout for reading the effective configurations, some of which are stored on other nodes.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum length of a reported file name that a warning repeats.
const NAME_BYTES_MAX: usize = 64;

/// Returns a warning if members may ignore an unnamed file in the group's version.
pub(super) async fn warning(api: &Api, fleet: &Fleet, group: &Group) -> Option<String> {
    let spec = target_with_unnamed_file(fleet, group)?;
    let lookup = tokio::time::timeout(READ_TIMEOUT, reported_file_name(api, fleet, group, spec)).await;
    let name = lookup.ok().flatten()?;
    let configuration = &spec.configuration;
    let number = spec.version;
    let name = if is_suggestible(&name) { &name } else { "NAME" };
    Some(format!(
        "agents of this group use named files, and may ignore the file without a name in {configuration}@{number}: \
         name it with `ampora configs put {configuration} FILE --as {name}`"
    ))
}

/// Returns whether a name that an agent reported may appear in a command.
///
/// The name must mean nothing to a shell. It must also be that of a configuration file: SDKs report under names such
/// as `environment`, which they do not accept in an offer.
fn is_suggestible(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && !name.starts_with('-')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte))
        && name.rsplit_once('.').is_some_and(|(_, extension)| matches!(extension, "yaml" | "yml" | "json"))
}

/// Returns the group's target revision if it contains an unnamed file.
fn target_with_unnamed_file<'a>(fleet: &Fleet, group: &'a Group) -> Option<&'a RevisionSpecRef> {
    let spec = fleet.target_spec(group)?;
    let configuration = fleet.configuration(&spec.configuration)?;
    let mut versions = configuration.versions.iter();
    let stored = versions.find(|stored| stored.number == spec.version)?;
    let mut files = stored.files.iter();
    files.any(|file| file.name.is_empty()).then_some(spec)
}

/// Looks among a few members for an effective configuration with only named files, and returns its first file name.
async fn reported_file_name(api: &Api, fleet: &Fleet, group: &Group, spec: &RevisionSpecRef) -> Option<String> {
    let step = fleet.search(Some(&group.selector)).step(None, STRIDE);
    let mut read_hashes = Vec::new();
    for record in step.agents {
        let Some(hash) = record.effective.filter(|hash| !read_hashes.contains(hash)) else {
            continue;
        };
        if fleet.group_of(record).is_none_or(|actual| actual.name != group.name) || !record.can_run(spec) {
            continue;
        }
        if read_hashes.len() == SAMPLE_SIZE {
            break;
        }
        read_hashes.push(hash);
        let files = api.backend.reported_files(ReportedBodyRef { hash, body_node: record.body_node }).await;
        let files = files.ok().flatten().unwrap_or_default();
        if files.iter().all(|file| !file.name.is_empty())
            && let Some(file) = files.first()
        {
            return Some(ampora_redact::text(&file.name).into_owned());
        }
    }
    None
}

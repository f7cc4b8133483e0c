//! The API representation of configurations and versions.

use std::sync::Arc;

use ampora_api_types::checks::Finding;
use ampora_api_types::configurations::{
    self as rest, ConfigurationSummary, ConfigurationUser, CreatedVersion, FileWithBody, VersionWithFiles,
};
use ampora_changes::revisions::version_failures;
use ampora_changes::sources::source_ownership;
use ampora_fleet::records::{Configuration, ObjectKind, Role, UsedVersion, Version};
use ampora_fleet::state::Fleet;
use ampora_proto::config;
use ampora_time::timestamp::rfc3339;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The maximum number of failures that a configuration or a version lists. These are the failures that still block a
/// version in some group.
const FAILURES_MAX: usize = 20;

/// Returns a configuration as an item of a list. `used_by` has the groups that use it.
pub(crate) fn configuration_summary(
    fleet: &Fleet,
    configuration: &Configuration,
    used_by: Vec<ConfigurationUser>,
) -> ConfigurationSummary {
    let newest = configuration
        .versions
        .iter()
        .find(|version| version.number == configuration.newest)
        .or(configuration.versions.last());
    ConfigurationSummary {
        comment: newest.map_or_else(|| "".into(), |version| ampora_redact::arc_str(&version.comment)),
        failures: version_failures(fleet, Some(&configuration.name)).take(FAILURES_MAX).collect(),
        hash: newest.map(|version| version.hash.to_string()),
        matches: Vec::new(),
        name: configuration.name.clone(),
        newest: configuration.newest,
        updated_at: newest.map(|version| rfc3339(version.created_at)),
        updated_by: newest.map(|version| version.created_by.clone()),
        team: configuration.team.clone(),
        used_by,
        versions_count: configuration.versions.len(),
    }
}

/// Returns a configuration with a page of its versions.
pub(super) fn configuration_body(
    fleet: &Fleet,
    configuration: &Configuration,
    versions: Vec<rest::Version>,
    r#continue: Option<String>,
    applied_index: u64,
) -> rest::Configuration {
    let ConfigurationSummary { failures, hash, name, newest, team, updated_at, updated_by, versions_count, .. } =
        configuration_summary(fleet, configuration, Vec::new());
    rest::Configuration {
        // The directory of `ampora apply` that manages the configuration, if any.
        source: source_ownership(fleet, &ObjectKind::Configuration.named(configuration.name.clone())),
        applied_index,
        r#continue,
        failures,
        hash,
        name,
        newest,
        team,
        updated_at,
        updated_by,
        versions,
        versions_count,
    }
}

/// Returns a version as `role` may see it. The size of a file would tell a viewer the length of its secrets.
pub(super) fn version_body(name: &Arc<str>, version: &Version, role: Role) -> rest::Version {
    let files = version.files.iter().map(|file| rest::FileMeta {
        content_type: file.content_type.clone(),
        name: file.name.clone(),
        size: (role > Role::Viewer).then_some(file.size),
    });
    rest::Version {
        comment: ampora_redact::arc_str(&version.comment),
        created_at: rfc3339(version.created_at),
        created_by: version.created_by.clone(),
        files: files.collect(),
        hash: version.hash.to_string(),
        name: name.clone(),
        version: version.number,
    }
}

/// Adds the file contents.
pub(super) fn with_files(
    fleet: &Fleet,
    version: rest::Version,
    files: &config::Files,
    is_raw: bool,
) -> VersionWithFiles {
    let failures = version_failures(fleet, Some(&version.name)).filter(|failure| failure.version == version.version);
    VersionWithFiles {
        failures: failures.take(FAILURES_MAX).collect(),
        comment: version.comment,
        created_at: version.created_at,
        created_by: version.created_by,
        files: files.iter().map(|file| file_with_body(file, is_raw)).collect(),
        hash: version.hash,
        name: version.name,
        redacted: !is_raw,
        version: version.version,
    }
}

pub(super) fn created_version(
    fleet: &Fleet,
    configuration: &Configuration,
    version: &Version,
    findings: Vec<Finding>,
) -> CreatedVersion {
    let mut newest_first = configuration.versions.iter().rev();
    let earlier = newest_first.find(|other| other.number < version.number && other.hash == version.hash);
    let assigned_revisions = fleet.groups(None).filter_map(|group| group.assigned.as_ref());
    let is_other_version = |used: UsedVersion<'_>| *used.name == configuration.name && used.number != version.number;
    CreatedVersion {
        version: version_body(&configuration.name, version, Role::Operator),
        same_bytes_as: earlier.map(|earlier| earlier.number),
        findings,
        groups_behind: assigned_revisions.filter(|spec| spec.versions().any(is_other_version)).count(),
    }
}

fn file_with_body(file: &config::File, is_raw: bool) -> FileWithBody {
    let (body, body_base64) = match (is_raw, std::str::from_utf8(&file.body)) {
        (false, _) => (Some(ampora_redact::body(&file.body)), None),
        (true, Ok(text)) => (Some(text.to_owned()), None),
        (true, Err(_)) => (None, Some(STANDARD.encode(&file.body))),
    };
    let size = body.as_ref().map_or(file.body.len(), String::len);
    FileWithBody { body, body_base64, content_type: file.content_type.clone(), name: file.name.clone(), size }
}

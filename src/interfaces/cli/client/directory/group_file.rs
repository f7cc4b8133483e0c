//! Reads the file that defines a group. It contains the body of `PUT /groups/{name}` as YAML.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use ampora_api_types::change_requests::Approval;
use ampora_api_types::data_gate::ExpectedDrop;
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{Assignment, Group, Part, PutGroup, default_silence_after_seconds};
use ampora_api_types::packages::PackageVersion;
use ampora_api_types::rollout_plans::GroupPlan;
use ampora_collector::yaml::{self, SyntaxError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{TextPosition, error_at, invalid};
use crate::client::error::ClientError;
use crate::client::input;
use crate::client::plan::without_defaults;

/// The maximum file size, which is enough for the longest selector, all parts and all variables. It also bounds the
/// expansion of YAML aliases.
const FILE_BYTES_MAX: u64 = 32 * 1024;

/// The definition of a group. The client parses the YAML, so that errors have a line number and a variable value
/// such as `1.10` stays a string instead of becoming the number 1.1.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupFile {
    selector: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    admitted_teams: Vec<Arc<str>>,
    #[serde(default)]
    priority: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    configuration: Option<AssignedVersion>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    parts: Vec<Part>,
    #[serde(skip_serializing_if = "Option::is_none")]
    collector: Option<PackageVersion>,
    #[serde(skip_serializing_if = "Option::is_none")]
    plan: Option<GroupPlan>,
    #[serde(skip_serializing_if = "Option::is_none")]
    approval: Option<Approval>,
    #[serde(default, skip_serializing_if = "is_off")]
    flow: Switch,
    #[serde(default, skip_serializing_if = "is_off")]
    volume: Switch,
    #[serde(default, skip_serializing_if = "is_off")]
    samples: Switch,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    addresses: Vec<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    silence_after_seconds: Option<u32>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    // A value is optional only so that `read` can report a missing one with a helpful message.
    variables: BTreeMap<String, Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_affected: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    allow_missing: Option<bool>,
    /// The revision to which `expected_drop` and `one_way` apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    for_revision: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expected_drop: Option<ExpectedDrop>,
    #[serde(skip_serializing_if = "Option::is_none")]
    one_way: Option<bool>,
}

/// The configuration version that a group assigns. If `version` is omitted, the newest version is used.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a map such as {name: edge}")]
struct AssignedVersion {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u32>,
}

fn is_off(switch: &Switch) -> bool {
    *switch == Switch::Off
}

/// Reads a small YAML file. `what` describes the content in error messages, such as "a group".
pub(in crate::client) fn read_yaml<T: DeserializeOwned>(path: &Path, what: &str) -> Result<T, ClientError> {
    let text = ampora_files::read_text(input::open(path)?, FILE_BYTES_MAX).map_err(|error| {
        let is_too_large = error.kind() == ErrorKind::FileTooLarge;
        invalid(
            path,
            if is_too_large { format!("{what} must not exceed {FILE_BYTES_MAX} bytes") } else { error.to_string() },
        )
    })?;
    let to_client_error = |error: SyntaxError| {
        let position = TextPosition { line: error.line as u64, column: error.column as u64 };
        ClientError::InvalidFiles(error_at(path, Some(position), error.message))
    };
    // This first pass only validates: it limits nesting and aliases, and rejects repeated keys.
    yaml::read(text.as_bytes()).map_err(to_client_error)?;
    yaml_serde::from_str(&text).map_err(|error| to_client_error(yaml::syntax_error(&error)))
}

impl GroupFile {
    pub(super) fn read(path: &Path) -> Result<GroupFile, ClientError> {
        let file: GroupFile = read_yaml(path, "a group")?;
        if let Some((name, _)) = file.variables.iter().find(|(_, value)| value.is_none()) {
            let message = format!("the variable {name} has no value: write \"\" for an empty one");
            return Err(ClientError::InvalidFiles(error_at(path, Some(position(path, name)), message)));
        }
        let approval = file.approval.filter(|approval| *approval != Approval::None);
        let silence_after_seconds =
            file.silence_after_seconds.filter(|seconds| *seconds != default_silence_after_seconds());
        let plan = Some(without_defaults(file.plan.unwrap_or_default()));
        Ok(GroupFile { plan, approval, silence_after_seconds, ..file })
    }

    /// Builds the file for a group. `old` is its previous file. A version is *pinned* (written with its number) if
    /// `old` pins that configuration, or if it is not the newest version. Temporary parts are left out.
    pub(super) fn of(group: &Group, old: Option<&GroupFile>, is_newest: impl Fn(&str, u32) -> bool) -> GroupFile {
        let pin = |name: &str, number: u32| {
            let was_pinned = old.is_some_and(|old| old.pinned().any(|(pinned, _)| pinned == name));
            (was_pinned || !is_newest(name, number)).then_some(number)
        };
        let parts = group.parts.iter().filter(|part| part.until.is_none());
        let parts = parts
            .map(|part| Part { version: part.version.and_then(|version| pin(&part.name, version)), ..part.clone() });
        GroupFile {
            selector: group.selector.to_string(),
            admitted_teams: group.admitted_teams.clone(),
            priority: group.priority,
            configuration: group.configuration.as_ref().map(|assigned| AssignedVersion {
                name: assigned.name.to_string(),
                version: pin(&assigned.name, assigned.version),
            }),
            parts: parts.collect(),
            collector: group.collector.clone(),
            plan: Some(without_defaults(group.plan.clone())),
            approval: Some(group.approval.clone()).filter(|approval| *approval != Approval::None),
            flow: group.flow,
            volume: group.volume,
            samples: group.samples,
            addresses: group.addresses.clone(),
            silence_after_seconds: Some(group.silence_after_seconds)
                .filter(|seconds| *seconds != default_silence_after_seconds()),
            variables: group
                .variables
                .iter()
                .map(|(name, value)| (name.to_string(), Some(value.to_string())))
                .collect(),
            // The cluster does not store these settings.
            max_affected: old.and_then(|old| old.max_affected),
            allow_missing: old.and_then(|old| old.allow_missing),
            for_revision: old.and_then(|old| old.for_revision),
            expected_drop: old.and_then(|old| old.expected_drop),
            one_way: old.and_then(|old| old.one_way),
        }
    }

    /// Returns the versions that the file names by number. It refers to the newest versions of all others.
    pub(super) fn pinned(&self) -> impl Iterator<Item = (&str, u32)> {
        let own = self.configuration.iter().map(|assigned| (&assigned.name, assigned.version));
        let parts = self.parts.iter().map(|part| (&part.name, part.version));
        own.chain(parts).filter_map(|(name, version)| Some((name.as_str(), version?)))
    }

    /// Converts the file into a part of the request of `apply`.
    pub(super) fn into_request(self, team: Option<Arc<str>>) -> PutGroup {
        let variables = self.variables.into_iter().map(|(name, value)| (name.into(), value.unwrap_or_default().into()));
        PutGroup {
            selector: Some(self.selector),
            priority: Some(self.priority),
            configuration: Some(
                self.configuration.map(|AssignedVersion { name, version }| Assignment { name, version }),
            ),
            parts: Some(self.parts),
            plan: Some(self.plan),
            approval: self.approval,
            flow: Some(self.flow),
            volume: Some(self.volume),
            samples: Some(self.samples),
            collector: self.collector.map(Some),
            addresses: Some(self.addresses),
            silence_after_seconds: self.silence_after_seconds,
            team,
            admitted_teams: Some(self.admitted_teams),
            variables: Some(variables.collect()),
            max_affected: self.max_affected,
            allow_missing: self.allow_missing.unwrap_or(false),
            for_revision: self.for_revision,
            expected_drop: self.expected_drop,
            one_way: self.one_way.unwrap_or(false),
            ..PutGroup::default()
        }
    }
}

/// Returns the position of the first key named `field`, or the start of the file if there is none.
pub(super) fn position(path: &Path, field: &str) -> TextPosition {
    let text = input::read_text(path, FILE_BYTES_MAX).unwrap_or_default();
    let found = (1..).zip(text.lines()).find_map(|(number, line)| {
        let (key, _) = line.split_once(':')?;
        let indent = key.len() - key.trim_start().len();
        (key.trim().trim_matches(['"', '\'']) == field)
            .then_some(TextPosition { line: number, column: indent as u64 + 1 })
    });
    found.unwrap_or(TextPosition { line: 1, column: 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_for_one_revision_reach_the_request() {
        let text = "{selector: env=prod, for_revision: 8, expected_drop: {logs: 30}, one_way: true}";
        let request = yaml_serde::from_str::<GroupFile>(text).unwrap().into_request(None);
        let logs = request.expected_drop.and_then(|drop| drop.logs);
        assert_eq!((request.for_revision, logs, request.one_way), (Some(8), Some(30), true));
    }
}

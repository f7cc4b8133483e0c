//! The API representation of a plan. It is printed in the logs of CI jobs, so it must not contain secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_proto::config::Files;
use ampora_raft::fleet::Fleet;
use ampora_raft::records::Group;
use ampora_view::redact;
use serde::Serialize;
use utoipa::ToSchema;

use crate::resources::findings::Finding;
use crate::resources::groups::pace_name;

/// The changes that a request makes.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct ApplyResult {
    /// The number of connected agents that get another configuration.
    pub(super) affected: usize,
    /// The changes, in the order in which they are made.
    pub(super) changes: Vec<PlannedChange>,
    /// The number of disconnected agents that get another configuration when they reconnect.
    pub(super) disconnected: usize,
    pub(super) dry_run: bool,
    /// The number of listed configurations and groups that already match.
    pub(super) unchanged: usize,
    /// Reasons why agents might not run the requested configurations.
    pub(super) warnings: Vec<String>,
}

/// The change of one configuration or group.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct PlannedChange {
    pub(super) action: PlannedAction,
    /// For a group, the number of its connected members that get another configuration.
    pub(super) affected: usize,
    /// A human-readable list of the differences.
    pub(super) details: Vec<String>,
    /// For a configuration, the result of its check.
    pub(super) findings: Vec<Finding>,
    /// Identifies the object and its revision before the change.
    pub(super) id: String,
    pub(super) kind: PlannedKind,
    pub(super) name: Arc<str>,
}

/// The effect of a change on its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum PlannedAction {
    Create,
    Update,
    Delete,
}

/// The type of the changed object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum PlannedKind {
    Configuration,
    Group,
}

impl PlannedKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Configuration => "configuration",
            Self::Group => "group",
        }
    }

    /// Returns the location of an object in the request.
    pub(super) fn pointer(self, name: &str) -> String {
        format!("/{}s/{name}", self.name())
    }
}

impl PlannedChange {
    /// Describes the creation or update of an object. `revision` is its current revision, or 0 for a new object.
    pub(super) fn put(kind: PlannedKind, name: &Arc<str>, revision: u64) -> Self {
        Self {
            action: if revision == 0 { PlannedAction::Create } else { PlannedAction::Update },
            affected: 0,
            details: Vec::new(),
            findings: Vec::new(),
            id: format!("{}/{name}/{revision}", kind.name()),
            kind,
            name: Arc::clone(name),
        }
    }

    pub(super) fn delete(kind: PlannedKind, name: &Arc<str>, revision: u64) -> Self {
        Self { action: PlannedAction::Delete, ..Self::put(kind, name, revision) }
    }
}

/// Lists the files whose name or content differs.
pub(super) fn file_differences(before: &Files, after: &Files) -> Vec<String> {
    let [before, after] = [before, after].map(|files| {
        let bodies = files.iter().map(|file| match &*file.name {
            "" => ("unnamed file".to_owned(), &file.body),
            name => (format!("file {name}"), &file.body),
        });
        bodies.collect()
    });
    differences(&before, &after).map(|(file, how)| format!("{file} {how}")).collect()
}

/// Lists the settings of a group that differ between two states of the fleet.
pub(super) fn group_differences(before: &Fleet, after: &Fleet, group: &Group) -> Vec<String> {
    let old = before.group(&group.name).map(|old| group_settings(old));
    let mut lines = Vec::new();
    for (index, (field, new)) in group_settings(group).into_iter().enumerate() {
        match old.as_ref().map(|old| &old[index].1) {
            None => lines.push(format!("{field}: {new}")),
            Some(old) if *old != new => lines.push(format!("{field}: {old} -> {new}")),
            Some(_) => {}
        }
    }
    let variables = differences(before.variables(&group.name), after.variables(&group.name));
    lines.extend(variables.map(|(name, how)| format!("variable {name} {how}")));
    lines
}

fn group_settings(group: &Group) -> [(&'static str, String); 4] {
    let version = group.assigned().map(|version_ref| format!("{}@{}", version_ref.configuration, version_ref.version));
    [
        ("selector", redact::selector(&group.selector.source).to_string()),
        ("priority", group.priority.to_string()),
        ("configuration", version.unwrap_or_else(|| "none".to_owned())),
        ("pace", pace_name(group.pace).to_owned()),
    ]
}

/// Lists the keys that differ between two maps, each with the word `added`, `changed` or `removed`.
fn differences<'a, K: Ord, V: PartialEq>(
    before: &'a BTreeMap<K, V>,
    after: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (&'a K, &'static str)> {
    let added_or_changed = after.iter().filter_map(|(key, new)| match before.get(key) {
        None => Some((key, "added")),
        Some(old) => (old != new).then_some((key, "changed")),
    });
    let removed = before.keys().filter(|key| !after.contains_key(key));
    added_or_changed.chain(removed.map(|key| (key, "removed")))
}

//! Describes the changes of a plan. The descriptions are printed in the logs of CI jobs, so they must not contain
//! secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::apply::{PlannedAction, PlannedChange, PlannedKind};
use ampora_fleet::records::Group;
use ampora_proto::config::Files;

use crate::approval::approval_name;
use crate::groups::{preset_name, switch_name};

/// Describes the creation or update of an object. `resource_version` is its current one, or 0 for a new object.
pub fn planned_put(kind: PlannedKind, name: &Arc<str>, resource_version: u64) -> PlannedChange {
    PlannedChange {
        action: if resource_version == 0 { PlannedAction::Create } else { PlannedAction::Update },
        changed: 0,
        details: Vec::new(),
        findings: Vec::new(),
        id: format!("{kind}/{name}/{resource_version}"),
        kind,
        name: Arc::clone(name),
    }
}

/// Describes the deletion of an object.
pub fn planned_deletion(kind: PlannedKind, name: &Arc<str>, resource_version: u64) -> PlannedChange {
    PlannedChange { action: PlannedAction::Delete, ..planned_put(kind, name, resource_version) }
}

/// Lists the files whose name, type or content differs.
pub(super) fn file_differences(before: &Files, after: &Files) -> Vec<String> {
    let [before, after] = [before, after].map(|files| {
        let bodies = files.iter().map(|file| match &*file.name {
            "" => ("unnamed file".to_owned(), (&file.content_type, &file.body)),
            name => (format!("file {name}"), (&file.content_type, &file.body)),
        });
        bodies.collect()
    });
    differences(&before, &after).map(|(file, how)| format!("{file} {how}")).collect()
}

/// Lists the settings in which a group differs from the `old` one. With `hides_values`, only the names of variables are
/// compared.
pub(crate) fn group_differences(old: Option<&Group>, group: &Group, hides_values: bool) -> Vec<String> {
    let old_settings = old.map(group_settings);
    let mut lines = Vec::new();
    for (index, (field, new)) in group_settings(group).into_iter().enumerate() {
        match old_settings.as_ref().map(|old| &old[index].1) {
            None => lines.push(format!("{field}: {new}")),
            Some(old) if *old != new => lines.push(format!("{field}: {old} -> {new}")),
            Some(_) => {}
        }
    }
    let [old_parts, parts] = [old, Some(group)].map(part_list);
    lines.extend((old_parts != parts).then(|| format!("parts: {old_parts} -> {parts}")));
    // A new group mentions these settings only if they differ from the defaults.
    let [old_optional, optional] = [old, Some(group)].map(optional_settings);
    let changed = old_optional.into_iter().zip(optional).filter(|(old, new)| old != new);
    lines.extend(changed.map(|((field, old), (_, new))| format!("{field}: {old} -> {new}")));
    let staged_plans = old.and_then(|old| old.plan.as_ref()).zip(group.plan.as_ref());
    if staged_plans.is_some_and(|(old, new)| old != new) {
        lines.push("plan changed".to_owned());
    }
    let [old_values, values] = [old, Some(group)].map(|group| {
        let variables = group.into_iter().flat_map(|group| &group.variables);
        variables.map(|(name, value)| (name, (!hides_values).then_some(value))).collect()
    });
    lines.extend(differences(&old_values, &values).map(|(name, how)| format!("variable {name} {how}")));
    lines
}

fn group_settings(group: &Group) -> [(&'static str, String); 4] {
    let version = group.assigned.as_ref().map(|spec| format!("{}@{}", spec.configuration, spec.version));
    [
        ("selector", ampora_redact::selector(&group.selector.source).to_string()),
        ("priority", group.priority.to_string()),
        ("configuration", version.unwrap_or_else(|| "none".to_owned())),
        ("plan", if group.plan.is_some() { "staged".to_owned() } else { preset_name(group.plan_preset).to_string() }),
    ]
}

/// Lists the parts of a group's revision.
fn part_list(group: Option<&Group>) -> String {
    let parts = group.and_then(|group| group.assigned.as_ref()).into_iter().flat_map(|spec| spec.parts());
    let parts = parts.map(|part| {
        let selector =
            part.selector.as_ref().map(|selector| format!(" for {}", ampora_redact::selector(&selector.source)));
        let overrides = if part.overrides { " with override" } else { "" };
        format!("{}@{}{overrides}{}", part.configuration, part.version, selector.unwrap_or_default())
    });
    parts.reduce(|list, part| format!("{list}; {part}")).unwrap_or_else(|| "none".to_owned())
}

fn optional_settings(group: Option<&Group>) -> [(&'static str, String); 8] {
    let list = |items: Option<&[Arc<str>]>| {
        items.filter(|items| !items.is_empty()).map_or_else(|| "none".to_owned(), |items| items.join(", "))
    };
    [
        ("approval", approval_name(group.map(|group| group.approval).unwrap_or_default()).to_string()),
        ("collector", crate::collectors::text(group.and_then(Group::collector))),
        ("flow", switch_name(group.is_none_or(|group| group.flow)).to_string()),
        ("volume", switch_name(group.is_some_and(|group| group.volume)).to_string()),
        ("samples", switch_name(group.is_some_and(|group| group.samples)).to_string()),
        ("silence_after_seconds", group.map_or(Group::SILENCE_AFTER_SECONDS, Group::silence_after_seconds).to_string()),
        ("addresses", list(group.map(|group| &*group.addresses))),
        ("admitted_teams", list(group.map(|group| &*group.admitted_teams))),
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

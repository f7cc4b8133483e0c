//! Writes the numbers, lists and quotations in the texts of alerts.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::sentences::enumerated;
use ampora_fleet::records::{RevisionSpecRef, Role, UsedVersion};
use ampora_fleet::state::Fleet;
use ampora_flow::Signal;
use ampora_text::truncate_bytes;

use crate::index::{AgentIndex, IndexedAgent};

/// The maximum size of a quotation, and of a label that is named.
const QUOTED_BYTES_MAX: usize = 200;

/// The maximum size of the reason of a gate.
const REASON_BYTES_MAX: usize = 500;

/// The most groups that a filter names.
const FILTER_GROUPS_MAX: usize = 32;

/// The most sources or destinations that a text names.
pub(super) const NAMED_MAX: usize = 3;

/// The most affected agents in which a shared label is looked for.
const AFFECTED_MAX: usize = 20_000;

/// The number of affected agents in which a label is looked up before it is compared with other agents.
const PRETESTED: usize = 16;

/// The number of other agents that must lack a shared label. They are a sample of a larger group.
const COMPARED_MAX: usize = 2000;

/// Returns a sentence that begins with some groups. The verb is given in the singular and in the plural.
pub(super) fn about(groups: &BTreeSet<Option<&Arc<str>>>, singular: &str, plural: &str, rest: &str) -> Arc<str> {
    let names: Vec<_> = groups.iter().map(|group| group.map_or("agents without a group", |name| &**name)).collect();
    match names[..] {
        _ if groups.iter().all(Option::is_none) => format!("Agents without a group {plural} {rest}"),
        [only] => format!("{only} {singular} {rest}"),
        [first, second] => format!("{first} and {second} {plural} {rest}"),
        _ => format!("{} groups {plural} {rest}", names.len()),
    }
    .into()
}

/// Returns a filter for the members of some groups that also meet `condition`. If the groups are too many to name, it
/// has only the condition.
pub(super) fn filter(condition: &str, groups: &BTreeSet<Option<&Arc<str>>>) -> Arc<str> {
    let names: Vec<&str> = groups.iter().copied().flatten().map(|name| &**name).collect();
    if names.len() > FILTER_GROUPS_MAX || groups.contains(&None) {
        return condition.into();
    }
    format!("{condition}, group in ({})", names.join(",")).into()
}

pub(super) fn signals(signals: &BTreeSet<Signal>) -> String {
    if matches!(signals.len(), 1 | 2) { enumerated(&Vec::from_iter(signals)) } else { "data".to_owned() }
}

/// Writes items per second, such as `4.8 k/s`.
pub(super) fn rate(value: f64) -> String {
    let units = [(1e6, " M"), (1e3, " k")];
    let (divisor, unit) = units.into_iter().find(|(divisor, _)| value >= *divisor).unwrap_or((1.0, ""));
    let scaled = value / divisor;
    if scaled < 10.0 { format!("{scaled:.1}{unit}/s") } else { format!("{scaled:.0}{unit}/s") }
}

/// Returns `revision 7`, or its versions if the revision has been removed.
pub(super) fn revision_name(fleet: &Fleet, group: &str, spec: &RevisionSpecRef) -> String {
    fleet.revision_of(group, spec.id).map_or_else(
        || {
            spec.versions()
                .map(|UsedVersion { name, number, .. }| format!("{name}@{number}"))
                .collect::<Vec<_>>()
                .join("+")
        },
        |revision| format!("revision {}", revision.number),
    )
}

/// Turns a text of an agent or a gate into one redacted line of limited length.
pub(super) fn quoted(text: &str) -> String {
    line_of(text, QUOTED_BYTES_MAX)
}

/// Like `quoted`, for the reason of a gate. The limit is higher, so that the advice at its end is not cut off.
pub(super) fn quoted_reason(reason: &str) -> String {
    line_of(reason, REASON_BYTES_MAX)
}

fn line_of(text: &str, bytes_max: usize) -> String {
    let line = ampora_redact::text(text).split_whitespace().collect::<Vec<_>>().join(" ");
    if line.len() > bytes_max { format!("{}…", truncate_bytes(&line, bytes_max)) } else { line }
}

/// Joins sentences, and ends each with a full stop.
pub(super) fn sentences(all: impl IntoIterator<Item = Option<String>>) -> Arc<str> {
    let all = all.into_iter().flatten().filter(|text| !text.is_empty());
    all.map(|text| format!("{}.", text.trim_end_matches('.'))).collect::<Vec<_>>().join(" ").into()
}

/// Names the only affected agent, or a label that all have and that the other members of their groups lack.
pub(super) fn describe_affected(index: &AgentIndex, affected: &[&IndexedAgent]) -> Option<String> {
    let first = affected.first()?.visible_to(Role::Viewer);
    if affected.len() == 1 {
        let name = first.description.name();
        return (!name.is_empty()).then(|| format!("The agent is {}", quoted(name)));
    }
    if affected.len() > AFFECTED_MAX {
        return None;
    }
    let has_label = |agent: &IndexedAgent, (key, value): (&str, &str)| {
        agent.visible_to(Role::Viewer).label(key) == Some(Some(value))
    };
    let reported = first.description.labels().map(|label| (label.key, label.value));
    let given = first.profile.server_labels.iter().map(|(key, value)| (&**key, &**value));
    let mut shared: Vec<_> = given.chain(reported).collect();
    shared.retain(|(key, value)| key.len() + value.len() <= QUOTED_BYTES_MAX);
    // Most shared labels are those of the whole fleet. Only the few that the others lack are looked up in all agents.
    shared.retain(|label| affected.iter().take(PRETESTED).all(|agent| has_label(agent, *label)));
    if shared.is_empty() {
        return None;
    }

    let groups: BTreeSet<_> = affected.iter().map(|agent| &agent.assignment.group).collect();
    let member_count: usize = groups.iter().copied().flatten().map(|group| index.count_members(group)).sum();
    if affected.len() == index.total() || affected.len() == member_count && !groups.contains(&None) {
        return None;
    }
    let uids: BTreeSet<_> = affected.iter().map(|agent| agent.uid()).collect();
    let members = index.unordered().filter(|agent| groups.contains(&agent.assignment.group));
    let sample = members.step_by(member_count / COMPARED_MAX + 1);
    let mut has_others = false;
    for other in sample.filter(|agent| !uids.contains(&agent.uid()) && agent.record.team() == first.team()) {
        has_others = true;
        shared.retain(|label| !has_label(other, *label));
        if shared.is_empty() {
            return None;
        }
    }
    if !has_others {
        return None;
    }
    let (key, value) = shared.into_iter().find(|label| affected.iter().all(|agent| has_label(agent, *label)))?;
    Some(format!("All have {key}={value}"))
}

//! Writes the numbers, lists and quotations in the texts of symptoms.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::sentences::enumerated;
use ampora_fleet::records::{AgentRecord, ReleaseRef, Role};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::NOTICE_GROUPS_MAX;
use ampora_flow::Signal;

use crate::flow::NO_GROUP;
use crate::index::{AgentIndex, IndexedAgent};

/// The maximum size of a quotation, and of a label that is named.
const QUOTED_BYTES_MAX: usize = 200;

/// The maximum size of the reason of a gate.
const REASON_BYTES_MAX: usize = 500;

/// The most affected agents in which a shared label is looked for.
const AFFECTED_MAX: usize = 20_000;

/// The number of other agents that must lack that label. They are a sample of a larger group.
const COMPARED_MAX: usize = 2000;

/// Returns the groups that a symptom lists.
pub(super) fn listed<'a>(groups: impl IntoIterator<Item = &'a Arc<str>>) -> Vec<Arc<str>> {
    let sorted: BTreeSet<_> = groups.into_iter().filter(|name| &***name != NO_GROUP).collect();
    sorted.into_iter().take(NOTICE_GROUPS_MAX).cloned().collect()
}

/// Returns a sentence that begins with some groups. `verb` has the forms for one and for several.
pub(super) fn about(groups: &BTreeSet<&Arc<str>>, [singular, plural]: [&str; 2], rest: &str) -> Arc<str> {
    let names: Vec<_> =
        groups.iter().map(|name| if &***name == NO_GROUP { "agents without a group" } else { name }).collect();
    match names[..] {
        _ if groups.iter().all(|name| &***name == NO_GROUP) => format!("Agents without a group {plural} {rest}"),
        [only] => format!("{only} {singular} {rest}"),
        [first, second] => format!("{first} and {second} {plural} {rest}"),
        _ => format!("{} groups {plural} {rest}", names.len()),
    }
    .into()
}

/// Returns a filter for the members of some groups that also meet `condition`.
pub(super) fn filter(condition: &str, groups: &BTreeSet<&Arc<str>>) -> Arc<str> {
    let named = listed(groups.iter().copied());
    let is_complete = named.len() == groups.len();
    if is_complete { format!("{condition}, group in ({})", named.join(",")) } else { condition.to_owned() }.into()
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

/// Returns `revision 7`, or the version if the release has no number.
pub(super) fn release_name(fleet: &Fleet, group: &str, release: &ReleaseRef) -> String {
    fleet.revision_of(group, release.id).map_or_else(
        || release.versions().map(|(name, number, _)| format!("{name}@{number}")).collect::<Vec<_>>().join("+"),
        |revision| format!("revision {}", revision.number),
    )
}

/// Turns a text of an agent or a gate into one redacted line of limited length.
pub(super) fn quoted(text: &str) -> String {
    line_of(text, QUOTED_BYTES_MAX)
}

/// Does the same with the reason of a gate, which ends with its advice.
pub(super) fn quoted_reason(reason: &str) -> String {
    line_of(reason, REASON_BYTES_MAX)
}

fn line_of(text: &str, bytes_max: usize) -> String {
    let mut line = ampora_redact::text(text).split_whitespace().collect::<Vec<_>>().join(" ");
    if line.len() > bytes_max {
        line.truncate(line.floor_char_boundary(bytes_max));
        line.push('…');
    }
    line
}

/// Joins sentences, and ends each with a stop.
pub(super) fn sentences(all: impl IntoIterator<Item = Option<String>>) -> Arc<str> {
    let all = all.into_iter().flatten().filter(|text| !text.is_empty());
    all.map(|text| format!("{}.", text.trim_end_matches('.'))).collect::<Vec<_>>().join(" ").into()
}

/// Names the only affected agent, or a label that all have and that the other members of their groups lack.
pub(super) fn who(index: &AgentIndex, affected: &[&IndexedAgent]) -> Option<String> {
    let first = affected.first()?.visible_to(Role::Viewer);
    if affected.len() == 1 {
        return (!first.description.name().is_empty())
            .then(|| format!("The agent is {}", quoted(first.description.name())));
    }
    if affected.len() > AFFECTED_MAX {
        return None;
    }
    let reported = first.description.labels().map(|label| (label.key, label.value));
    let mut shared: Vec<_> =
        first.profile.server_labels.iter().map(|(key, value)| (&**key, &**value)).chain(reported).collect();
    let has = |agent: &AgentRecord, (key, value): (&str, &str)| agent.label(key) == Some(Some(value));
    for agent in affected {
        shared.retain(|label| has(agent.visible_to(Role::Viewer), *label));
    }
    shared.retain(|(key, value)| key.len() + value.len() <= QUOTED_BYTES_MAX);
    let groups: BTreeSet<_> = affected.iter().map(|agent| &agent.assignment.group).collect();
    let uids: BTreeSet<_> = affected.iter().filter(|_| !shared.is_empty()).map(|agent| agent.uid()).collect();
    let members: usize = groups.iter().copied().flatten().map(|group| index.count_members(group)).sum();
    let peers = index.unordered().filter(|it| groups.contains(&it.assignment.group));
    let mut has_peers = false;
    for peer in peers.step_by(members / COMPARED_MAX + 1).filter(|it| !uids.contains(&it.uid())) {
        if shared.is_empty() {
            break;
        } else if peer.record.team() == first.team() {
            has_peers = true;
            shared.retain(|label| !has(peer.visible_to(Role::Viewer), *label));
        }
    }
    shared.first().filter(|_| has_peers).map(|(key, value)| format!("All have {key}={value}"))
}

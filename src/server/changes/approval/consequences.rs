//! Tells an approver what a requested change risks, the most important first.
//!
//! Unlike the sentences of an effect, these sentences cannot be rebuilt without the fleet and the files, so they are
//! stored with the request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::change_requests::{ApprovalCause, Consequence, ConsequenceKind};
use ampora_api_types::changes::{Effect, MovedAgents};
use ampora_api_types::sentences::{agents, enumerated, number};
use ampora_collector::destinations::Route;
use ampora_fleet::proposal::Edit;
use ampora_fleet::records::{Approval, RevisionSpecRef};
use ampora_text::pluralize;

use super::label_hosts::LabelHosts;
use super::{NewRoutes, approval_name};
use crate::content::Additions;
use crate::effect::Comparison;

/// The [`Route::setting`] of files that could not be analyzed.
const WHOLE_FILES: &str = "";

/// The maximum number of sentences of one kind.
const SENTENCES_MAX: usize = 20;

/// The maximum number of names in one sentence.
const NAMES_MAX: usize = 3;

/// The maximum number of hosts that are named for an address that contains `${ampora:label.KEY}`.
const HOSTS_MAX: usize = 50;

/// The detail of a consequence if the setting that causes a new route cannot be named.
const READ_THE_DIFF: &str = "The files cannot be compared setting by setting, so check the diff and the variables.";

/// Returns the title of a request, and its consequences.
pub(super) fn of(
    comparison: &Comparison<'_>,
    effect: &Effect,
    additions: &Additions,
    routes: &NewRoutes,
    label_hosts: &LabelHosts,
) -> (String, Vec<Consequence>) {
    let mut all = Vec::new();
    let tapped = comparison.after.starts_samples(comparison.before);
    let kinds = [
        (ConsequenceKind::Destination, label_hosts.iter().map(hosts_from_labels).collect()),
        (ConsequenceKind::Destination, tapped.iter().map(taps).collect()),
        (ConsequenceKind::Destination, destinations(effect, additions, routes, &tapped)),
        (
            ConsequenceKind::Destination,
            comparison.groups.iter().filter_map(|name| collector(comparison, name)).collect(),
        ),
        (ConsequenceKind::Protection, protections(comparison, effect)),
        (ConsequenceKind::Secret, secrets(comparison, routes)),
        (ConsequenceKind::Move, moves(effect)),
        (ConsequenceKind::Restart, restarts(effect)),
    ];
    for (kind, sentences) in kinds {
        let omitted = sentences.len().saturating_sub(SENTENCES_MAX);
        let rest = (omitted > 0)
            .then(|| Sentence { text: format!("{omitted} more of this kind are not listed"), detail: String::new() });
        let sentences = sentences.into_iter().take(SENTENCES_MAX).chain(rest);
        all.extend(sentences.map(|Sentence { text, detail }| Consequence {
            kind: kind.clone(),
            text: text + ".",
            detail,
        }));
    }
    let title = match (&effect.destinations.added[..], all.first()) {
        ([], Some(first)) => first.text.trim_end_matches('.').to_owned(),
        ([], None) => format!("The change edits {}", short_list(comparison.groups.iter().map(|name| &**name))),
        (hosts, _) => {
            let signals = additions.by_address.values().flat_map(|(_, signals)| signals).copied().collect();
            let place = pluralize(hosts.len(), "a new host", "new hosts");
            let hosts = short_list(hosts.iter().map(String::as_str));
            format!("{} will send {} to {place}: {hosts}", senders(additions.agents), signal_names(&signals))
        }
    };
    if effect.changed + effect.offline == 0 {
        let text = "No agent gets another configuration now.".to_owned();
        all.push(Consequence { kind: ConsequenceKind::Unchanged, text, detail: String::new() });
    }
    (title, all)
}

/// The wording of one consequence.
struct Sentence {
    /// The sentence without its full stop.
    text: String,
    /// May be empty.
    detail: String,
}

fn taps(group: &Arc<str>) -> Sentence {
    let detail = "Up to three agents get taps. The operators of the group can then read their records, masked.";
    Sentence { text: format!("Agents of {group} may send records to Ampora"), detail: detail.to_owned() }
}

fn collector(comparison: &Comparison<'_>, group: &str) -> Option<Sentence> {
    let old = comparison.before.group(group).and_then(|group| group.collector());
    let new = comparison.after.group(group)?;
    let files = new.collector().into_iter().flat_map(|collector| &collector.files);
    let files: Vec<_> = files.map(|file| format!("{} for {}", file.sha256, file.platform)).collect();
    let hashes = if files.is_empty() { String::new() } else { format!(" Its SHA-256 is {}.", enumerated(&files)) };
    let text = format!("Agents of {group} will run another collector: {}", crate::collectors::text(new.collector()));
    (new.assigned.is_some() && old != new.collector())
        .then(|| Sentence { text, detail: format!("A program can send data anywhere.{hashes}") })
}

fn destinations(effect: &Effect, additions: &Additions, routes: &NewRoutes, tapped: &[Arc<str>]) -> Vec<Sentence> {
    let added = effect.destinations.added.iter().map(|address| {
        let (agents, signals) = additions.by_address.get(address).cloned().unwrap_or_default();
        let text = format!("{} will send {} to {address}", senders(agents), signal_names(&signals));
        Sentence { text, detail: "The host is new to them.".into() }
    });
    let unread = groups_with_cause(effect, &ApprovalCause::Destination).filter(|group| !routes.contains_key(*group));
    let unread = unread.filter(|group| {
        effect.starts.iter().any(|started| *started.group == ***group) || !tapped.iter().any(|name| **name == ***group)
    });
    let unread = unread.map(|group| Sentence {
        text: format!("Agents of {group} may send data to a new place"),
        detail: READ_THE_DIFF.to_owned(),
    });
    let rerouted = routes.iter().flat_map(|(group, routes)| other_routes(group, routes, &effect.destinations.added));
    let removed = effect.destinations.removed.iter();
    let removed = removed
        .map(|address| Sentence { text: format!("Agents will stop sending data to {address}"), detail: String::new() });
    // The effect also lists the added hosts, so they are the first to be left out.
    unread.chain(rerouted).chain(added).chain(removed).collect()
}

/// Names the hosts to which an address resolves once the agents' labels are filled in. The rarest come first, because
/// an outlier is what an approver must notice.
fn hosts_from_labels((address, hosts): (&String, &BTreeMap<String, usize>)) -> Sentence {
    let mut hosts: Vec<_> = hosts.iter().collect();
    hosts.sort_by_key(|(_, agents)| **agents);
    let mut items: Vec<_> =
        hosts.iter().take(HOSTS_MAX).map(|(host, count)| format!("{host} ({})", agents(**count))).collect();
    items.extend((hosts.len() > HOSTS_MAX).then(|| format!("{} more", hosts.len() - HOSTS_MAX)));
    let detail = if items.is_empty() {
        "No member has them yet.".to_owned()
    } else {
        format!("They yield {}.", enumerated(&items))
    };
    Sentence { text: format!("Labels decide the host in {address}"), detail }
}

/// Describes the new routes of a group that the `added` hosts do not explain. A diff does not show them if they come from
/// a variable.
fn other_routes(group: &str, routes: &BTreeSet<Route>, added: &[String]) -> Vec<Sentence> {
    let is_added = |address: &str| {
        added.iter().any(|known| known == address || known.rsplit_once(':').is_some_and(|(host, _)| host == address))
    };
    let mut settings = BTreeMap::<_, BTreeSet<_>>::new();
    // Report only the most specific route. Skip a component if one of its settings is listed, and a pipeline if a route
    // outside the pipelines has the same address.
    let is_pipeline = |route: &Route| route.setting.starts_with("service::pipelines");
    let is_explained = |route: &Route| {
        let inside = format!("{}::", route.setting);
        let next = routes.range(Route { setting: inside.clone(), address: None }..).next();
        let has_address =
            |other: &Route| !is_pipeline(other) && (route.address.is_none() || other.address == route.address);
        route.address.as_deref().is_some_and(is_added)
            || next.is_some_and(|following| following.setting.starts_with(&inside))
            || is_pipeline(route) && routes.iter().any(has_address)
    };
    for Route { setting, address } in routes.iter().filter(|route| !is_explained(route)) {
        settings.entry(address.as_deref().unwrap_or("a new place")).or_default().insert(&**setting);
    }
    let sentence = |(place, settings): (&str, BTreeSet<&str>)| {
        let detail = if settings.contains(WHOLE_FILES) {
            READ_THE_DIFF.to_owned()
        } else {
            format!("The change alters {}.", short_list(settings.into_iter()))
        };
        Sentence { text: format!("Agents of {group} may send data to {place}"), detail }
    };
    settings.into_iter().map(sentence).collect()
}

fn protections(comparison: &Comparison<'_>, effect: &Effect) -> Vec<Sentence> {
    let weakened = groups_with_cause(effect, &ApprovalCause::Weakening).map(|name| {
        let text = match comparison.after.group(name).map(|group| group.approval) {
            None => format!("The group {name} will be deleted, and with it the need for approval"),
            Some(Approval::None) => format!("Changes of {name} will no longer need approval"),
            Some(less) => format!("Changes of {name} will need approval only for {}", approval_name(less)),
        };
        Sentence { text, detail: String::new() }
    });
    let is_protected =
        |name: &Arc<str>| comparison.after.group(name).is_some_and(|group| group.approval != Approval::None);
    let was_protected =
        |name: &Arc<str>| comparison.before.group(name).is_some_and(|group| group.approval != Approval::None);
    let released =
        effect.moved.iter().filter(|moved| !moved.to.as_ref().is_some_and(is_protected)).filter_map(|moved| {
            let from = moved.from.as_ref().filter(|from| was_protected(from))?;
            let text = format!("{} will leave {from} for {}", agents(moved.agents), target(moved));
            Some(Sentence { text, detail: "Their changes will then need no approval.".to_owned() })
        });
    let has_moves = |name: &str| {
        effect.moved.iter().any(|moved| [&moved.from, &moved.to].iter().any(|group| group.as_deref() == Some(name)))
    };
    let later = groups_with_cause(effect, &ApprovalCause::Members).filter(|name| !has_moves(name));
    let later = later.map(|name| Sentence {
        text: format!("Future agents may enter or miss {name}"),
        detail: "No agent moves now.".to_owned(),
    });
    weakened.chain(released).chain(later).collect()
}

fn secrets(comparison: &Comparison<'_>, routes: &NewRoutes) -> Vec<Sentence> {
    let mut sentences = Vec::new();
    for name in &comparison.groups {
        let [old, new] = [comparison.before, comparison.after].map(|fleet| {
            let assigned = fleet.group(name).and_then(|group| group.assigned.as_ref());
            assigned.into_iter().flat_map(RevisionSpecRef::secrets).collect::<BTreeSet<_>>()
        });
        for (secret, id) in new.difference(&old) {
            let is_renewed = old.iter().any(|(known, _)| known == secret);
            let what = if is_renewed { "a new value of the secret" } else { "the secret" };
            let hosts = id.and_then(|id| comparison.after.secret_value(id)).map_or(&[][..], |value| &value.hosts);
            sentences.push(Sentence {
                text: format!("Agents of {name} will get {what} {secret}"),
                detail: allowed_hosts(hosts),
            });
        }
        if routes.get(name).is_some_and(|added| !added.is_empty()) {
            for (secret, id) in new.intersection(&old) {
                if id.and_then(|id| comparison.after.secret_value(id)).is_some_and(|value| value.hosts.is_empty()) {
                    sentences.push(Sentence {
                        text: format!("The secret {secret} of {name} may reach the new place"),
                        detail: allowed_hosts(&[]),
                    });
                }
            }
        }
    }
    for edit in &comparison.change.edits {
        if let Edit::PutSecret(put) = edit
            && let Some(value) = comparison.after.widened_value(comparison.before, &put.name)
        {
            sentences.push(Sentence {
                text: format!("The secret {} may go to further hosts", put.name),
                detail: allowed_hosts(&value.hosts),
            });
        }
    }
    sentences
}

fn allowed_hosts(hosts: &[Arc<str>]) -> String {
    let hosts = if hosts.is_empty() { "any host".to_owned() } else { short_list(hosts.iter().map(|host| &**host)) };
    format!("It may go to {hosts}.")
}

fn moves(effect: &Effect) -> Vec<Sentence> {
    let sentence = |moved: &MovedAgents| {
        let from = moved.from.as_ref().map(|from| format!(" from {from}")).unwrap_or_default();
        Sentence {
            text: format!("{} will move{from} to {}", agents(moved.agents), target(moved)),
            detail: String::new(),
        }
    };
    effect.moved.iter().map(sentence).collect()
}

fn restarts(effect: &Effect) -> Vec<Sentence> {
    let Effect { changed, offline, unmanaged, .. } = *effect;
    let detail = match offline {
        0 => String::new(),
        1 => "1 of them is offline, and follows when it returns.".to_owned(),
        _ => format!("{} of them are offline, and follow when they return.", number(offline)),
    };
    let groups = short_list(effect.starts.iter().map(|started| &*started.group));
    let place = if groups.is_empty() { groups } else { format!(" of {groups}") };
    let text = format!("{}{place} will restart with another configuration", agents(changed + offline));
    let restarted = (changed + offline > 0).then_some(Sentence { text, detail });
    let left = (unmanaged > 0)
        .then(|| Sentence { text: format!("{} will become unmanaged", agents(unmanaged)), detail: String::new() });
    restarted.into_iter().chain(left).collect()
}

fn groups_with_cause<'a>(effect: &'a Effect, cause: &'a ApprovalCause) -> impl Iterator<Item = &'a Arc<str>> {
    effect.approval.iter().filter(move |reason| reason.cause == *cause).map(|reason| &reason.group)
}

fn target(moved: &MovedAgents) -> &str {
    moved.to.as_deref().unwrap_or("no group")
}

/// Returns the subject of a sentence about the agents that get a new address. `count` is 0 for a temporary part, and
/// for a group that has no such agents yet.
fn senders(count: usize) -> String {
    if count == 0 { "Agents".to_owned() } else { agents(count) }
}

fn signal_names(signals: &BTreeSet<&str>) -> String {
    if signals.is_empty() || signals.contains("") { "data".to_owned() } else { short_list(signals.iter().copied()) }
}

/// Enumerates the first names, and counts the others.
fn short_list<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let mut items: Vec<_> = names.by_ref().take(NAMES_MAX).map(str::to_owned).collect();
    items.extend(Some(names.count()).filter(|others| *others > 0).map(|others| format!("{others} more")));
    enumerated(&items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_read_like_prose() {
        assert_eq!([1, 2200, 1_000_005].map(agents), ["1 agent", "2 200 agents", "1 000 005 agents"]);
        let list = |count| short_list(["a", "b", "c", "d", "e"].into_iter().take(count));
        assert_eq!([1, 2, 3, 5].map(list), ["a", "a and b", "a, b and c", "a, b, c and 2 more"]);
    }
}

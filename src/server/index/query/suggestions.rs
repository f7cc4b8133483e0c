//! Suggests keys and values that complete a filter.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use ampora_api_types::agents::Suggestion;
use ampora_fleet::records::Role;
use ampora_fleet::selector::{Key, Relation};

use super::counts::Histogram;
use super::{AgentFilter, Column, contains_ignoring_case};
use crate::index::{AgentIndex, IndexedAgent};

/// The maximum number of suggested values. The same limit applies separately to keys.
const ITEMS_MAX: usize = 12;
/// The maximum number of label keys that are examined.
const KEYS_MAX: usize = 256;
/// The maximum number of distinct values that are examined for each key.
const VALUES_MAX: usize = 1000;
/// A key is assumed to identify individual agents if it has at least this many values and no two agents share one.
const IDENTIFYING_VALUES_MIN: usize = 5;

/// The suggested keys that are not labels.
const BUILT_IN_KEYS: [&str; 8] =
    ["state", "config_state", "config_reason", "group", "configuration", "agent_version", "agent_type", "name"];
/// Keys that always count as identifying, even with fewer than [`IDENTIFYING_VALUES_MIN`] values.
const IDENTIFYING_KEYS: [&str; 3] = ["name", "host.name", "service.instance.id"];

/// Suggests completions for `text`, which is a partial key, a partial value, or a key and an operator followed by a
/// partial value.
pub fn suggest(index: &AgentIndex, filter: &AgentFilter, text: &str) -> Vec<Suggestion> {
    let agents = index.unordered().filter(|agent| filter.matches(agent));
    if let Some(PartialComparison { key, relation, bound: part }) = split_at_relation(text) {
        let column = Column::named(key);
        let mut histogram = Histogram::new();
        for value in agents.filter_map(|agent| column.value(agent, filter.role)) {
            count_value(&mut histogram, value);
        }
        // A key that reached `VALUES_MAX` has incomplete counts, and reserved keys never hold versions.
        let is_comparable = histogram.len() < VALUES_MAX && matches!(column, Column::Attribute(_));
        return if is_comparable { version_bounds(key, relation, &histogram, part) } else { Vec::new() };
    }
    if let Some((key, part)) = text.split_once('=') {
        let key = key.trim_end_matches('!').trim();
        let column = Column::named(key);
        let part = part.trim_matches([' ', '"', '=', '~']).to_lowercase();
        let values = agents.filter_map(|agent| column.value(agent, filter.role));
        let mut histogram = Histogram::new();
        for value in values.filter(|value| contains_ignoring_case(value, &part)) {
            *histogram.entry(value).or_default() += 1;
        }
        let any_part = "";
        return most_frequent_values(&[(key.to_owned(), histogram)], any_part);
    }
    let part = text.trim().to_lowercase();
    let mut keys = histograms(agents, filter.role);
    keys.retain(|(key, values)| {
        let matches_input = !part.is_empty() && contains_ignoring_case(key, &part);
        !values.is_empty() && (matches_input || !is_identifying(key, values))
    });
    let matching_keys = keys.iter().filter(|(key, _)| contains_ignoring_case(key, &part));
    let mut matching_keys: Vec<_> = matching_keys.map(|(key, values)| (key.clone(), values.len())).collect();
    // A key with a single value rarely narrows the list.
    matching_keys.sort_by_key(|(_, values)| *values == 1);
    // Keys that reached `VALUES_MAX` have incomplete counts, so their values are not suggested.
    keys.retain(|(_, values)| !part.is_empty() && values.len() < VALUES_MAX);
    let mut items = most_frequent_values(&keys, &part);
    items.extend(matching_keys.into_iter().take(ITEMS_MAX).map(|(key, values)| Suggestion::Key { key, values }));
    items
}

/// A comparison whose bound is still being typed.
struct PartialComparison<'a> {
    key: &'a str,
    relation: Relation,
    bound: &'a str,
}

/// Splits a text such as `agent_version<=0.1` into the key, the relation and the partial bound.
fn split_at_relation(text: &str) -> Option<PartialComparison<'_>> {
    let (key, rest) = text.split_at(text.find(['<', '>', '='])?);
    let part = rest.trim_start_matches(['<', '>', '=']);
    let relation = rest.strip_suffix(part)?.parse().ok()?;
    Some(PartialComparison { key: key.trim(), relation, bound: part.trim_matches([' ', '"']) })
}

/// Suggests the most frequent versions that contain `part` as bounds, each with the number of agents that the
/// comparison matches. Omits comparisons that match no agent.
#[expect(clippy::disallowed_methods, reason = "the bounds are sorted afterwards")]
fn version_bounds(key: &str, relation: Relation, versions: &Histogram<'_>, part: &str) -> Vec<Suggestion> {
    let mut bounds: Vec<_> = versions.iter().filter(|(version, _)| version.contains(part)).collect();
    bounds.sort_unstable_by_key(|(version, count)| (Reverse(**count), *version));
    let suggestions = bounds.into_iter().filter_map(|(bound, _)| {
        let matching = versions.iter().filter(|(version, _)| relation.holds(version, bound));
        let count: usize = matching.map(|(_, count)| count).sum();
        let key = key.to_owned();
        let operator = Some(relation.to_string());
        let value = bound.to_string();
        (count > 0).then_some(Suggestion::Value { key, operator, value, count })
    });
    suggestions.take(ITEMS_MAX).collect()
}

/// Counts the values of all keys that the role may use in a filter.
fn histograms<'a>(agents: impl Iterator<Item = &'a IndexedAgent>, role: Role) -> Vec<(String, Histogram<'a>)> {
    let mut built_in = BUILT_IN_KEYS.map(|key| (key, Column::named(key), Histogram::new()));
    let mut labels: BTreeMap<&str, Histogram<'_>> = BTreeMap::new();
    for agent in agents {
        for (_, column, histogram) in &mut built_in {
            if let Some(value) = column.value(agent, role) {
                count_value(histogram, value);
            }
        }
        let record = agent.visible_to(role);
        let server_labels = record.profile.server_labels.iter().map(|(key, value)| (&**key, &**value));
        let reported_labels = record.description.labels();
        let reported_labels =
            reported_labels.filter(|label| label.scalar && server_labels.clone().all(|(key, _)| key != label.key));
        for (key, value) in reported_labels.map(|label| (label.key, label.value)).chain(server_labels.clone()) {
            if labels.len() < KEYS_MAX || labels.contains_key(key) {
                count_value(labels.entry(key).or_default(), Cow::Borrowed(value));
            }
        }
    }
    let labels = labels.into_iter().filter_map(|(name, histogram)| {
        let key = Key::Label(name.into());
        let is_allowed = role > Role::Viewer || !ampora_redact::is_sensitive_selector(name);
        (is_allowed && key.reserved().is_none()).then(|| (key.to_string(), histogram))
    });
    let built_in = built_in.map(|(key, _, histogram)| (key.to_owned(), histogram));
    built_in.into_iter().chain(labels).collect()
}

fn count_value<'a>(histogram: &mut Histogram<'a>, value: Cow<'a, str>) {
    if histogram.len() < VALUES_MAX {
        *histogram.entry(value).or_default() += 1;
    }
}

/// Returns `true` if the values of a key identify individual agents.
#[expect(clippy::disallowed_methods, reason = "the order does not matter")]
fn is_identifying(key: &str, values: &Histogram<'_>) -> bool {
    let is_distinct = || values.values().all(|count| *count == 1);
    IDENTIFYING_KEYS.contains(&key)
        || values.len() >= VALUES_MAX
        || values.len() >= IDENTIFYING_VALUES_MIN && is_distinct()
}

/// Returns the most frequent values that contain `part`.
#[expect(clippy::disallowed_methods, reason = "the values are sorted afterwards")]
fn most_frequent_values(keys: &[(String, Histogram<'_>)], part: &str) -> Vec<Suggestion> {
    let mut found = Vec::new();
    for (key, histogram) in keys {
        let values = histogram.iter().filter(|(value, _)| contains_ignoring_case(value, part));
        found.extend(values.map(|(value, count)| (Reverse(*count), value, key)));
    }
    if found.len() > ITEMS_MAX {
        found.select_nth_unstable(ITEMS_MAX);
        found.truncate(ITEMS_MAX);
    }
    found.sort_unstable();
    let found = found.into_iter().map(|(Reverse(count), value, key)| Suggestion::Value {
        key: key.clone(),
        operator: None,
        value: value.to_string(),
        count,
    });
    found.collect()
}

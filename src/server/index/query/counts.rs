//! Counts agents by the values of keys.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use ampora_api_types::agents::{Condition, ConfigCondition};
use ampora_fleet::selector::ReservedKey;

use super::{AgentFilter, Column};
use crate::index::AgentIndex;

/// The maximum number of values that are listed for a key.
const VALUES_MAX: usize = 50;

/// The name under which the remaining values are counted together.
const OTHERS: &str = "others";

/// Numbers of agents by value.
pub(super) type Histogram<'a> = HashMap<Cow<'a, str>, usize>;

/// Counts the matching agents, in total and by the values of each column.
///
/// If `is_faceted` is set, the counts for a column ignore the filter conditions that test only that column. They then
/// show how many agents each alternative value would match.
pub fn count(
    index: &AgentIndex,
    mut filter: AgentFilter,
    columns: &[Column],
    is_faceted: bool,
) -> (usize, Vec<BTreeMap<String, usize>>) {
    if filter.is_all()
        && let Some(counts) = columns.iter().map(|column| precomputed_counts(index, column)).collect()
    {
        return (index.total(), counts);
    }
    let facet_filters: Vec<_> =
        if is_faceted { columns.iter().map(|column| filter.split_off(column)).collect() } else { Vec::new() };
    let mut histograms = vec![Histogram::new(); columns.len()];
    let mut total = 0;
    for agent in index.unordered().filter(|agent| filter.matches(agent)) {
        let mut unmatched_facets = (0..facet_filters.len()).filter(|at| !facet_filters[*at].matches(agent));
        // An agent that fails the filter of exactly one column is counted in that column only.
        let counted_columns = match (unmatched_facets.next(), unmatched_facets.next()) {
            (None, _) => {
                total += 1;
                0..columns.len()
            }
            (Some(only), None) => only..only + 1,
            (Some(_), Some(_)) => continue,
        };
        for at in counted_columns {
            if let Some(value) = columns[at].value(agent, filter.role) {
                *histograms[at].entry(value).or_default() += 1;
            }
        }
    }
    (total, histograms.into_iter().map(most_frequent).collect())
}

/// Returns the counts for the whole fleet if the index maintains them for this column.
fn precomputed_counts(index: &AgentIndex, column: &Column) -> Option<BTreeMap<String, usize>> {
    let mut counts: BTreeMap<_, _> = if *column == Column::Reserved(ReservedKey::State) {
        Condition::ALL.iter().map(|condition| (condition.as_str().to_owned(), index.count(*condition))).collect()
    } else if *column == Column::Reserved(ReservedKey::ConfigReason) {
        ConfigCondition::ALL
            .iter()
            .map(|condition| (condition.as_str().to_owned(), index.count_config(*condition)))
            .collect()
    } else {
        return None;
    };
    counts.retain(|_, count| *count > 0);
    Some(counts)
}

/// Keeps the [`VALUES_MAX`] most frequent values, and sums the rest under [`OTHERS`].
fn most_frequent(histogram: Histogram<'_>) -> BTreeMap<String, usize> {
    let mut values: Vec<_> = histogram.into_iter().map(|(value, count)| (Reverse(count), value)).collect();
    let mut counts = BTreeMap::new();
    if values.len() > VALUES_MAX {
        values.select_nth_unstable(VALUES_MAX);
        let others = values.drain(VALUES_MAX..).map(|(count, _)| count.0);
        counts.insert(OTHERS.to_owned(), others.sum());
    }
    for (Reverse(count), value) in values {
        *counts.entry(value.into_owned()).or_default() += count;
    }
    counts
}

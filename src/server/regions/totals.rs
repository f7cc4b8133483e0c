//! Adds up the counts and the summaries of several regions (Ampora clusters).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The maximum number of listed problems, and of listed values per key. A single cluster's answers have the same limit.
const LISTED_MAX: usize = 50;
/// The name under which the unlisted values are counted together.
const OTHERS: &str = "others";

type Counts = BTreeMap<String, u64>;

/// An incident or a warning, with the fields that this version does not know.
type Problem = Map<String, Value>;

fn add_counts(sum: &mut Counts, numbers: impl IntoIterator<Item = (String, u64)>) {
    for (key, number) in numbers {
        let total = sum.entry(key).or_default();
        *total = total.saturating_add(number);
    }
}

/// The answer of `GET /agents/counts`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CountTotals {
    total: u64,
    /// For each key by which agents are counted, the number of agents per value.
    by: BTreeMap<String, Counts>,
}

impl CountTotals {
    /// Adds up counts. Agents that a region counted under `others` stay there, even if another region lists their
    /// value.
    pub fn sum(parts: impl Iterator<Item = Self>) -> Self {
        let mut sum = Self::default();
        for part in parts {
            sum.total = sum.total.saturating_add(part.total);
            for (key, numbers) in part.by {
                add_counts(sum.by.entry(key).or_default(), numbers);
            }
        }
        for numbers in sum.by.values_mut() {
            let mut ranked: Vec<_> = std::mem::take(numbers).into_iter().collect();
            ranked.sort_by_key(|(value, number)| (value == OTHERS, Reverse(*number)));
            for (value, _) in ranked.iter_mut().skip(LISTED_MAX) {
                OTHERS.clone_into(value);
            }
            add_counts(numbers, ranked);
        }
        sum
    }
}

/// The answer of `GET /summary`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SummaryTotals {
    agents: Counts,
    config_reasons: Counts,
    #[serde(default)]
    config_states: Counts,
    rollouts: Counts,
    #[serde(default)]
    change_requests: u64,
    cluster: Map<String, Value>,
    incidents: Vec<Problem>,
    warnings: Vec<Problem>,
    trend: Vec<Value>,
}

impl SummaryTotals {
    /// Adds up summaries.
    ///
    /// `cluster` is taken from the first summary. The trend is omitted if there are several summaries, because their
    /// sample times differ.
    pub fn sum(parts: impl Iterator<Item = (impl AsRef<str>, Self)>) -> Self {
        let mut sum = Self::default();
        for (index, (region, part)) in parts.enumerate() {
            add_counts(&mut sum.agents, part.agents);
            add_counts(&mut sum.config_reasons, part.config_reasons);
            add_counts(&mut sum.config_states, part.config_states);
            add_counts(&mut sum.rollouts, part.rollouts);
            sum.change_requests = sum.change_requests.saturating_add(part.change_requests);
            add_problems(&mut sum.incidents, part.incidents, region.as_ref());
            add_problems(&mut sum.warnings, part.warnings, region.as_ref());
            if index == 0 {
                sum.cluster = part.cluster;
                sum.trend = part.trend;
            } else {
                sum.trend.clear();
            }
        }
        keep_most_urgent(&mut sum.incidents);
        keep_most_urgent(&mut sum.warnings);
        sum
    }
}

/// Appends the incidents or the warnings of a region, each with the region's name.
fn add_problems(sum: &mut Vec<Problem>, problems: Vec<Problem>, region: &str) {
    for mut problem in problems.into_iter().take(LISTED_MAX) {
        problem.insert("region".to_owned(), region.into());
        sum.push(problem);
    }
}

/// Errors come first. Within a severity, cluster-wide problems (without agents) come first, then the others by
/// descending number of agents.
fn keep_most_urgent(problems: &mut Vec<Problem>) {
    problems.sort_by_key(|problem| {
        let agents = problem.get("agents").and_then(Value::as_u64).filter(|agents| *agents > 0);
        (problem.get("severity").is_none_or(|severity| severity != "error"), agents.map(Reverse))
    });
    problems.truncate(LISTED_MAX);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_rarest_values_become_others() {
        let part = |values: std::ops::Range<u64>| {
            let numbers = values.map(|value| (value.to_string(), value)).chain([(OTHERS.to_owned(), 100)]);
            CountTotals { total: u64::MAX, by: [("site".to_owned(), numbers.collect())].into() }
        };
        let sum = CountTotals::sum([part(1..41), part(30..53)].into_iter());
        // Each value has itself as its count. Value 30 is in both parts, so its count is 60. Of 52 values, the rarest
        // two (1 and 2) are added to the 200 others.
        let sites = &sum.by["site"];
        assert_eq!((sum.total, sites.len(), sites["30"], sites[OTHERS]), (u64::MAX, 51, 60, 203));
    }

    #[test]
    fn the_incidents_and_warnings_of_all_regions_are_listed_by_urgency() {
        let part = |severity: &str, agents: u64| {
            let summary = json!({"agents": {}, "config_reasons": {}, "rollouts": {}, "cluster": {}, "trend": [],
                "incidents": [{"severity": severity, "agents": agents}], "warnings": [{"severity": severity}]});
            serde_json::from_value::<SummaryTotals>(summary).unwrap()
        };
        let parts = [("eu", part("warning", 9)), ("us", part("error", 1)), ("asia", part("error", 2))];
        let sum = SummaryTotals::sum(parts.into_iter());
        let regions =
            |problems: &[Problem]| -> Value { problems.iter().map(|problem| problem["region"].clone()).collect() };
        assert_eq!(regions(&sum.incidents), json!(["asia", "us", "eu"]));
        assert_eq!(regions(&sum.warnings), json!(["us", "asia", "eu"]));
    }
}

//! The observations that incidents need from every node: the rates of *sources* (signals and their receivers), and the
//! agents that were refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_flow::Signal;
use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// The maximum number of receivers of one group that have a rate of their own.
const RECEIVERS_MAX: usize = 32;

/// A signal, and one of its receivers. Without a receiver, it stands for all of them.
pub type SourceKey = (Signal, Option<Arc<str>>);

/// The observations of one node, or of several. Nodes exchange them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Observations {
    /// The sources of each group that has a reporting agent. A source that is configured has a rate, which may be 0.
    pub sources: BTreeMap<Arc<str>, BTreeMap<SourceKey, SourceRate>>,
    /// The recent refusals, by team and reason.
    pub refusals: BTreeMap<(Option<Arc<str>>, Arc<str>), Refusal>,
}

/// The current rate of a source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SourceRate {
    /// The items per second that arrive, accepted or not.
    pub rate: f64,
    /// The age of the newest export that had any items.
    pub age_ms: u64,
}

/// An unbroken series of refusals for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The time of the first refusal.
    pub since: WallTime,
    /// The time from the first refusal to the latest.
    pub lasted_ms: u64,
    /// The number of refusals.
    pub count: u32,
    /// The agent that was refused last, if its uid is known.
    pub agent: Option<InstanceUid>,
}

impl Observations {
    /// Adds the rates of some sources of a group.
    pub fn add_sources(&mut self, group: &Arc<str>, rates: impl IntoIterator<Item = (SourceKey, SourceRate)>) {
        let known = self.sources.entry(Arc::clone(group)).or_default();
        for (source, new) in rates {
            if source.1.is_none() || known.len() < RECEIVERS_MAX || known.contains_key(&source) {
                let sum = known.entry(source).or_default();
                if new.rate > 0.0 {
                    sum.age_ms = if sum.rate > 0.0 { sum.age_ms.min(new.age_ms) } else { new.age_ms };
                    sum.rate += new.rate;
                }
            }
        }
    }

    /// Adds the observations of another node.
    pub fn merge(&mut self, other: &Self) {
        other.sources.iter().for_each(|(group, rates)| self.add_sources(group, rates.clone()));
        for (key, new) in &other.refusals {
            let sum = self.refusals.entry(key.clone()).or_insert(Refusal { count: 0, ..new.clone() });
            let end = (sum.since + sum.lasted_ms).max(new.since + new.lasted_ms);
            sum.since = sum.since.min(new.since);
            sum.count = sum.count.saturating_add(new.count);
            sum.lasted_ms = end.ms_since(sum.since);
        }
    }
}

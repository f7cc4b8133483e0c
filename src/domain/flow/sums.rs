//! The current rates of groups and of the destinations to which they send.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    report::{Delivery, Delta},
    signal::{PerSignal, Rates, Signal},
};

/// The most destinations that one node counts separately. Traffic to further ones counts under [`OTHER_DESTINATIONS`].
pub const MAX_DESTINATIONS: usize = 256;
/// The name under which destinations beyond the limit count. No host has this name.
pub const OTHER_DESTINATIONS: &str = "(other)";
/// The most destinations of one agent that are counted separately, so that one agent cannot use up the node's limit.
const MAX_DESTINATIONS_PER_AGENT: usize = 16;

/// The name of a group, or `None` for the agents without one.
pub type GroupKey = Option<Arc<str>>;

/// The sum over some agents, for one signal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sum {
    /// Items per second. A destination has `sent` and `failed`, and as `accepted` the items that exporters have
    /// taken for it without confirming their delivery.
    pub rates: Rates,
    /// The agents that have traffic or an exporter for the signal. A destination counts those with an exporter to it.
    pub agents: u32,
    /// The agents among them that lose items.
    pub losing: u32,
    /// The share of the fullest queue that is in use, from 0 to 1.
    pub queue_share: f64,
}

impl Sum {
    /// Adds the sum over other agents.
    pub fn merge(&mut self, other: &Self) {
        self.rates += other.rates;
        self.agents = self.agents.saturating_add(other.agents);
        self.losing = self.losing.saturating_add(other.losing);
        self.queue_share = self.queue_share.max(other.queue_share);
    }
}

impl PerSignal<Sum> {
    /// Adds the sums over other agents.
    pub fn merge(&mut self, other: &Self) {
        for signal in Signal::ALL {
            self[signal].merge(&other[signal]);
        }
    }

    /// Returns the rates alone, as a [`Series`](crate::Series) records them.
    pub fn rates(&self) -> PerSignal<Rates> {
        PerSignal::from_fn(|signal| self[signal].rates)
    }
}

/// The sums over the agents of one group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GroupSums {
    /// The agents that were added.
    pub reporting: u32,
    /// The agents among them that lose items of any signal.
    pub losing: u32,
    /// The sums over all components.
    pub signals: PerSignal<Sum>,
    /// The sums over the exporters to each destination. Exporters without one, such as `debug`, are in none.
    pub destinations: BTreeMap<Arc<str>, PerSignal<Sum>>,
}

/// The rates of some agents at one moment. Each node adds its own agents, and the sums of all nodes are merged.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sums {
    groups: BTreeMap<GroupKey, GroupSums>,
    destinations: BTreeMap<Arc<str>, PerSignal<Sum>>,
}

impl Sums {
    /// Returns the sums of each group.
    pub fn groups(&self) -> &BTreeMap<GroupKey, GroupSums> {
        &self.groups
    }

    /// Returns the sums of each destination, over all groups.
    pub fn destinations(&self) -> &BTreeMap<Arc<str>, PerSignal<Sum>> {
        &self.destinations
    }

    /// Returns the sums over all groups. An item that passes two tiers of collectors counts in both.
    pub fn total(&self) -> PerSignal<Sum> {
        let mut total = PerSignal::<Sum>::default();
        self.groups.values().for_each(|group| total.merge(&group.signals));
        total
    }

    /// Adds the rates of one agent, from [`Track::delta`](crate::Track::delta). Add each agent once.
    pub fn add(&mut self, group: Option<&Arc<str>>, delta: &Delta) {
        let mut agent = GroupSums {
            reporting: 1,
            losing: delta.losing.iter().any(|(_, losing)| *losing).into(),
            signals: PerSignal::from_fn(|signal| Sum {
                rates: delta.signals[signal].per_second(delta.elapsed_ms),
                agents: (delta.signals[signal].traffic() > 0).into(),
                losing: delta.losing[signal].into(),
                queue_share: 0.0,
            }),
            destinations: BTreeMap::new(),
        };
        for exporter in &delta.exporters {
            let count = |sum: &mut Sum| {
                sum.agents = 1;
                sum.losing |= u32::from(exporter.delivery == Delivery::Losing);
                sum.queue_share = sum.queue_share.max(exporter.queue_share.unwrap_or(0.0));
            };
            count(&mut agent.signals[exporter.signal]);
            let is_unconfirmed = exporter.delivery == Delivery::Unconfirmed;
            let unnamed = (is_unconfirmed && exporter.destination.is_none()).then(|| OTHER_DESTINATIONS.into());
            if let Some(destination) = exporter.destination.as_ref().or(unnamed.as_ref()) {
                let name = name_within_limit(&agent.destinations, destination, MAX_DESTINATIONS_PER_AGENT);
                let sum = &mut agent.destinations.entry(name).or_default()[exporter.signal];
                *(if is_unconfirmed { &mut sum.rates.accepted } else { &mut sum.rates.sent }) += exporter.sent;
                sum.rates.failed += exporter.failed;
                count(sum);
            }
        }
        self.merge_group(group, &agent, MAX_DESTINATIONS);
    }

    /// Adds the sums over other agents, such as those of another node. Their destinations keep their names.
    pub fn merge(&mut self, other: &Self) {
        for (name, group) in &other.groups {
            self.merge_group(name.as_ref(), group, usize::MAX);
        }
    }

    /// Returns the sums of the groups that `is_kept` accepts.
    #[must_use]
    pub fn of_groups(&self, is_kept: impl Fn(Option<&str>) -> bool) -> Self {
        let mut sums = Self::default();
        self.groups
            .iter()
            .filter(|(name, _)| is_kept(name.as_deref()))
            .for_each(|(name, group)| sums.merge_group(name.as_ref(), group, usize::MAX));
        sums
    }

    fn merge_group(&mut self, name: Option<&Arc<str>>, other: &GroupSums, names_max: usize) {
        let group = self.groups.entry(name.cloned()).or_default();
        group.reporting = group.reporting.saturating_add(other.reporting);
        group.losing = group.losing.saturating_add(other.losing);
        group.signals.merge(&other.signals);
        for (destination, sums) in &other.destinations {
            let name = name_within_limit(&self.destinations, destination, names_max);
            group.destinations.entry(Arc::clone(&name)).or_default().merge(sums);
            self.destinations.entry(name).or_default().merge(sums);
        }
    }
}

/// Returns the destination's own name, or `OTHER_DESTINATIONS` if it is new and `known` has reached `limit`.
fn name_within_limit<T>(known: &BTreeMap<Arc<str>, T>, destination: &Arc<str>, limit: usize) -> Arc<str> {
    if known.len() < limit || known.contains_key(destination) {
        Arc::clone(destination)
    } else {
        OTHER_DESTINATIONS.into()
    }
}

#[cfg(test)]
mod tests;

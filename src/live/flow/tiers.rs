//! Links the groups that send to each other, by the `addresses` of groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_flow::{PerSignal, Rates, Signal};
use ampora_raft::fleet::Fleet;

use super::Traffic;

/// The highest tier. Groups that send to each other in a circle all reach it.
const TIER_MAX: u32 = 8;

/// The groups by the addresses at which they receive data, in lower case.
#[derive(Debug, Default)]
pub struct Tiers(BTreeMap<String, Arc<str>>);

impl Tiers {
    /// Reads the addresses of all groups.
    pub fn of(fleet: &Fleet) -> Self {
        let addresses = fleet.groups(None).flat_map(|group| {
            group.addresses.iter().map(|address| (address.to_ascii_lowercase(), Arc::clone(&group.name)))
        });
        Self(addresses.collect())
    }

    /// Returns the group that receives the data for `HOST:PORT`. An address with the port precedes one without.
    pub fn group_at(&self, destination: &str) -> Option<&Arc<str>> {
        let destination = destination.to_ascii_lowercase();
        self.0.get(&destination).or_else(|| self.0.get(destination.rsplit_once(':')?.0))
    }

    /// Returns the tier of each group to which another one sends.
    pub fn depths(&self, traffic: &Traffic) -> BTreeMap<Arc<str>, u32> {
        let links = traffic.edges.keys().filter_map(|(from, to)| Some((from, self.group_at(to)?)));
        let links: Vec<_> = links.filter(|(from, to)| from != to).collect();
        let mut depths = BTreeMap::new();
        for _ in 0..TIER_MAX {
            for (from, to) in &links {
                let depth = TIER_MAX.min(depths.get(*from).unwrap_or(&0) + 1);
                let known = depths.entry(Arc::clone(to)).or_default();
                *known = depth.max(*known);
            }
        }
        depths
    }

    /// Returns the rates from end to end: items that one group sends to another are accepted once, and count as sent
    /// when they leave the last group that reports.
    pub fn end_to_end(&self, traffic: &Traffic) -> PerSignal<Rates> {
        let mut inflows = BTreeMap::<&Arc<str>, PerSignal<f64>>::new();
        for ((_, destination), sums) in &traffic.edges {
            if let Some(group) = self.group_at(destination) {
                let inflow = inflows.entry(group).or_default();
                Signal::ALL.into_iter().for_each(|signal| inflow[signal] += sums[signal].rates.sent);
            }
        }
        PerSignal::from_fn(|signal| {
            let mut total = Rates::default();
            for (name, sums) in &traffic.groups {
                let (rates, inflow) = (sums[signal].rates, inflows.get(name).map_or(0.0, |inflow| inflow[signal]));
                total += Rates { accepted: (rates.accepted - inflow).max(0.0), sent: rates.sent - inflow, ..rates };
            }
            Rates { sent: total.sent.max(0.0), ..total }
        })
    }
}

#[cfg(test)]
mod tests {
    use ampora_flow::Sum;

    use super::*;

    fn logs(accepted: f64, sent: f64) -> PerSignal<Sum> {
        let rates = Rates { accepted, sent, ..Rates::default() };
        PerSignal { logs: Sum { rates, ..Sum::default() }, ..PerSignal::default() }
    }

    #[test]
    fn items_that_pass_a_gateway_count_once() {
        let tiers = Tiers([("gateway.example.com".to_owned(), "gateways".into())].into());
        let mut traffic = Traffic {
            groups: [("edge".into(), logs(100.0, 80.0)), ("gateways".into(), logs(90.0, 60.0))].into(),
            edges: [
                (("edge".into(), "Gateway.example.com:4317".into()), logs(0.0, 80.0)),
                (("gateways".into(), "backend:443".into()), logs(0.0, 60.0)),
            ]
            .into(),
        };
        assert_eq!(tiers.end_to_end(&traffic).logs, logs(110.0, 60.0).logs.rates);
        assert_eq!(tiers.depths(&traffic), [("gateways".into(), 1)].into());

        traffic.groups.remove("gateways");
        assert_eq!(tiers.end_to_end(&traffic).logs, logs(100.0, 80.0).logs.rates);
    }
}

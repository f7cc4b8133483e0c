//! Links the groups that send to each other, by the `addresses` of groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::state::Fleet;
use ampora_flow::{PerSignal, Rates, Signal};

use super::Traffic;

/// The highest tier. Groups that send to each other in a circle all reach it.
const TIER_MAX: u32 = 8;

/// The name of a team, or `None` for no team.
type Team = Option<Arc<str>>;

/// The groups that receive data from others. The addresses of a team's group count only for the senders of that team,
/// so that no team can hide the destinations of another.
#[derive(Debug, Default)]
pub struct Tiers {
    /// The groups of each team by their addresses, in lower case.
    receivers: BTreeMap<Team, BTreeMap<String, Arc<str>>>,
    /// The team of each group that has one.
    teams: BTreeMap<Arc<str>, Arc<str>>,
    /// The team whose view this is. All senders are its agents, also those in groups that it does not see.
    scope: Team,
}

impl Tiers {
    /// Reads the addresses of all groups.
    pub fn of(fleet: &Fleet) -> Self {
        let mut tiers = Self { scope: fleet.scope().cloned(), ..Self::default() };
        for group in fleet.groups(None) {
            let addresses = group.addresses.iter().map(|it| (it.to_ascii_lowercase(), Arc::clone(&group.name)));
            tiers.receivers.entry(group.team.clone()).or_default().extend(addresses);
            tiers.teams.extend(group.team.clone().map(|team| (Arc::clone(&group.name), team)));
        }
        tiers
    }

    /// Returns the group that receives the data which the group `from` sends to `HOST:PORT`. A group of the same team
    /// precedes one without a team, and an address with the port precedes one without.
    pub fn group_at(&self, from: &str, destination: &str) -> Option<&Arc<str>> {
        let destination = destination.to_ascii_lowercase();
        [self.teams.get(from).or(self.scope.as_ref()).cloned(), None].iter().find_map(|team| {
            let groups = self.receivers.get(team)?;
            groups.get(&destination).or_else(|| groups.get(destination.rsplit_once(':')?.0))
        })
    }

    /// Returns the tier of each group to which another one sends.
    pub fn depths(&self, traffic: &Traffic) -> BTreeMap<Arc<str>, u32> {
        let links = traffic.edges.keys().filter_map(|(from, to)| Some((from, self.group_at(from, to)?)));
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
        for ((from, destination), sums) in &traffic.edges {
            if let Some(group) = self.group_at(from, destination) {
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
        let gateways = [("gateway.example.com".to_owned(), "gateways".into())].into();
        let tiers = Tiers { receivers: [(None, gateways)].into(), ..Tiers::default() };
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

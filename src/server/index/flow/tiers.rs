//! Links the groups that send to each other, by the `addresses` of groups.
//!
//! The *tier* of a group is its depth in such a chain: a gateway that receives from edge collectors has tier 1. Items
//! are *unconfirmed* if their exporter does not report whether it has delivered them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::net::limits::QuotaKey;
use ampora_fleet::state::Fleet;
use ampora_flow::{PerSignal, Rates, Signal};

use super::Traffic;

/// The highest tier. Groups that send to each other in a circle all reach it.
const TIER_MAX: u32 = 8;

/// If a group accepts at least this share of what is sent to it, all of it counts as delivered. The margin is needed
/// because the two rates are measured at different moments.
const CONFIRMING_SHARE: f64 = 0.9;

/// The name of a team, or `None` for no team.
type Team = Option<Arc<str>>;

/// The groups that receive data from others. The addresses of a team's group count only for the senders of that team,
/// so that no team can hide the destinations of another.
#[derive(Debug, Default)]
pub struct Tiers {
    /// The groups of each team by their addresses, in lower case.
    receivers: BTreeMap<Team, BTreeMap<String, Arc<str>>>,
    /// The team of each group that has one.
    pub(super) teams: BTreeMap<Arc<str>, Arc<str>>,
    /// The team whose view this is. All senders are its agents, also those in groups that it does not see.
    scope: Team,
}

impl Tiers {
    /// Reads the addresses of all groups.
    pub fn of(fleet: &Fleet) -> Self {
        let mut tiers = Self { scope: fleet.scope().cloned(), ..Self::default() };
        for group in fleet.groups(None) {
            let addresses =
                group.addresses.iter().map(|address| (address.to_ascii_lowercase(), Arc::clone(&group.name)));
            tiers.receivers.entry(group.team.clone()).or_default().extend(addresses);
            tiers.teams.extend(group.team.clone().map(|team| (Arc::clone(&group.name), team)));
        }
        tiers
    }

    /// Returns the group that receives the data which the group `from` sends to `HOST:PORT`. A group of the same team
    /// precedes one without a team, and an address with the port precedes one without.
    pub fn group_at(&self, from: Option<&str>, destination: &str) -> Option<&Arc<str>> {
        let destination = destination.to_ascii_lowercase();
        [from.and_then(|from| self.teams.get(from)).or(self.scope.as_ref()).cloned(), None].iter().find_map(|team| {
            let groups = self.receivers.get(team)?;
            groups.get(&destination).or_else(|| groups.get(destination.rsplit_once(':')?.0))
        })
    }

    /// Returns the quota key that is charged for the series of a group, or `None` if no group has a team. All groups
    /// without a team count like one team, because the agents of any team may be in them.
    pub(super) fn quota_key(&self, group: Option<&Arc<str>>) -> Option<QuotaKey> {
        let team = group.and_then(|group| self.teams.get(group)).cloned().unwrap_or_default();
        (!self.teams.is_empty()).then(|| QuotaKey::of(group.cloned(), None).in_team(Some(team)))
    }

    /// Returns the tier of each group to which another one sends.
    pub fn depths(&self, traffic: &Traffic) -> BTreeMap<Arc<str>, u32> {
        let links =
            traffic.edges.keys().filter_map(|(from, to)| Some((from.as_ref(), self.group_at(from.as_deref(), to)?)));
        let links: Vec<_> = links.filter(|(from, to)| *from != Some(*to)).collect();
        let mut depths = BTreeMap::<Arc<str>, u32>::new();
        for _ in 0..TIER_MAX {
            for (from, to) in &links {
                let depth_of_sender = from.and_then(|from| depths.get(from)).copied().unwrap_or(0);
                let depth = TIER_MAX.min(depth_of_sender + 1);
                let known = depths.entry(Arc::clone(to)).or_default();
                *known = depth.max(*known);
            }
        }
        depths
    }

    /// Counts the unconfirmed items that go to another group as sent, as far as that group accepts them.
    pub(super) fn confirm(&self, traffic: &mut Traffic) {
        let inflows = self.inflows(traffic);
        let shares: BTreeMap<_, _> = (inflows.iter())
            .filter_map(|(group, inflow)| {
                let sums = traffic.groups.get(&Some(Arc::clone(*group)))?;
                let share = |signal| (sums[signal].rates.accepted - inflow[signal].sent) / inflow[signal].accepted;
                Some((*group, PerSignal::from_fn(share)))
            })
            .collect();
        for ((from, destination), sums) in &mut traffic.edges {
            let Some(shares) = self.group_at(from.as_deref(), destination).and_then(|group| shares.get(group)) else {
                continue;
            };
            for (signal, share) in shares.iter().filter(|(_, share)| share.is_finite()) {
                let rates = &mut sums[signal].rates;
                let confirmed = rates.accepted * if *share >= CONFIRMING_SHARE { 1.0 } else { share.max(0.0) };
                rates.accepted -= confirmed;
                rates.sent += confirmed;
                if let Some(group) = traffic.groups.get_mut(from) {
                    group[signal].rates.sent += confirmed;
                }
            }
        }
    }

    /// Returns the sums of the edges that lead to each group.
    fn inflows(&self, traffic: &Traffic) -> BTreeMap<&Arc<str>, PerSignal<Rates>> {
        let mut inflows = BTreeMap::<_, PerSignal<Rates>>::new();
        for ((from, destination), sums) in &traffic.edges {
            if let Some(group) = self.group_at(from.as_deref(), destination) {
                let inflow = inflows.entry(group).or_default();
                Signal::ALL.into_iter().for_each(|signal| inflow[signal] += sums[signal].rates);
            }
        }
        inflows
    }

    /// Returns the rates from end to end: items that one group sends to another are accepted once, and count as sent
    /// when they leave the last group that reports.
    pub fn end_to_end(&self, traffic: &Traffic) -> PerSignal<Rates> {
        let inflows = self.inflows(traffic);
        PerSignal::from_fn(|signal| {
            let mut total = Rates::default();
            for (name, sums) in &traffic.groups {
                let rates = sums[signal].rates;
                let inflow = name.as_ref().and_then(|name| inflows.get(name)).map_or(0.0, |inflow| inflow[signal].sent);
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
    fn unconfirmed_items_are_sent_as_far_as_the_next_tier_accepts_them() {
        let tiers = Tiers {
            receivers: [(None, [("gateway".to_owned(), "gateways".into())].into())].into(),
            ..Tiers::default()
        };
        for (accepted, expected) in [(Some(95.0), 100.0), (Some(40.0), 40.0), (Some(0.0), 0.0), (None, 0.0)] {
            let edges = [((Some("edge".into()), "gateway:4317".into()), logs(100.0, 0.0))].into();
            let mut traffic = Traffic { groups: [(Some("edge".into()), logs(100.0, 0.0))].into(), edges };
            traffic.groups.extend(accepted.map(|accepted| (Some("gateways".into()), logs(accepted, accepted))));
            tiers.confirm(&mut traffic);
            assert_eq!(traffic.groups[&Some("edge".into())], logs(100.0, expected));
            assert_eq!(Vec::from_iter(traffic.edges.into_values()), [logs(100.0 - expected, expected)]);
        }
    }

    #[test]
    fn items_that_pass_a_gateway_count_once() {
        let gateways = [("gateway.example.com".to_owned(), "gateways".into())].into();
        let tiers = Tiers { receivers: [(None, gateways)].into(), ..Tiers::default() };
        let mut traffic = Traffic {
            groups: [(Some("edge".into()), logs(100.0, 80.0)), (Some("gateways".into()), logs(90.0, 60.0))].into(),
            edges: [
                ((Some("edge".into()), "Gateway.example.com:4317".into()), logs(0.0, 80.0)),
                ((Some("gateways".into()), "backend:443".into()), logs(0.0, 60.0)),
            ]
            .into(),
        };
        assert_eq!(tiers.end_to_end(&traffic).logs, logs(110.0, 60.0).logs.rates);
        assert_eq!(tiers.depths(&traffic), [("gateways".into(), 1)].into());

        traffic.groups.remove(&Some("gateways".into()));
        assert_eq!(tiers.end_to_end(&traffic).logs, logs(100.0, 80.0).logs.rates);
    }
}

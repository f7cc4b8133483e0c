//! Resolves the new addresses of a requested change that contain `${ampora:label.KEY}`, by filling in the labels of
//! each agent.

use std::collections::{BTreeMap, BTreeSet};

use ampora_collector::destinations::with_labels;
use ampora_fleet::records::AgentRecord;

use super::NewRoutes;
use crate::content::Additions;
use crate::effect::Comparison;
use crate::scan::AgentScan;

/// The maximum number of addresses with labels that are resolved.
const ADDRESSES_MAX: usize = 20;

/// The maximum number of different hosts that are counted for one address.
const HOSTS_MAX: usize = 10_000;

/// For each new address that has a label: the hosts to which it resolves, each with its number of agents.
pub(crate) type LabelHosts = BTreeMap<String, BTreeMap<String, usize>>;

/// Resolves the new addresses for each member of the changed groups, and for each agent that may return to one of these
/// groups.
pub(crate) async fn of(comparison: &Comparison<'_>, additions: &Additions, routes: &NewRoutes) -> LabelHosts {
    let routed = routes.values().flatten().flat_map(|route| &route.address);
    let with_label = additions.by_address.keys().chain(routed).filter(|address| address.contains("${ampora:label."));
    let addresses: BTreeSet<_> = with_label.collect();
    let mut found: LabelHosts =
        addresses.into_iter().take(ADDRESSES_MAX).map(|address| (address.clone(), BTreeMap::new())).collect();
    if found.is_empty() {
        return found;
    }
    let fleet = comparison.after;
    let groups: Vec<_> = comparison.groups.iter().filter_map(|name| fleet.group(name)).collect();
    let mut count = |agent: &AgentRecord| {
        let is_member = fleet.group_of(agent).is_some_and(|own| groups.iter().any(|group| group.name == own.name));
        let may_get_files = is_member || groups.iter().any(|group| agent.may_return_to(group));
        if !may_get_files {
            return;
        }
        for (address, hosts) in &mut found {
            let host = with_labels(address, |key| agent.label(key).flatten());
            if let Some(host) = host.filter(|host| hosts.len() < HOSTS_MAX || hosts.contains_key(host)) {
                *hosts.entry(host).or_default() += 1;
            }
        }
    };
    let mut scan = AgentScan::in_uid_order(fleet.search(None));
    while let Some(agents) = scan.next().await {
        agents.into_iter().for_each(|agent| count(agent));
    }
    for agent in fleet.forgotten_agents() {
        count(&agent);
        tokio::task::consume_budget().await;
    }
    found
}

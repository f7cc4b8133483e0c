//! The current rates of some agents, with the places at which they lose data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::state::Fleet;
use ampora_flow::{
    Delivery, Delta, GroupKey, MAX_DESTINATIONS, OTHER_DESTINATIONS, PerSignal, Rates, Signal, Sum, Sums,
};
use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::Tiers;

/// A *place* in the flow of data: a group, a destination and a signal. Without a destination, it stands for receivers,
/// and for exporters whose destination is unknown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FlowKey {
    pub destination: Option<Arc<str>>,
    pub signal: Signal,
    /// The group of the agents.
    pub group: GroupKey,
}

/// The agents that lose data at one place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedLoss {
    /// The number of these agents.
    pub agents: usize,
    /// The time since which the first of them has been losing data.
    pub since: WallTime,
}

impl SharedLoss {
    /// Adds other agents.
    pub fn merge(&mut self, other: Self) {
        *self = Self { agents: self.agents + other.agents, since: self.since.min(other.since) };
    }
}

/// The current rates of some agents. The figures of different agents can be merged.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Figures {
    sums: Sums,
    /// The team that each group had when it was summed. Another team may have taken the name since.
    teams: BTreeMap<Arc<str>, Option<Arc<str>>>,
    /// The arrival of the newest export, which may be too old to count in the rates.
    pub at: Option<WallTime>,
    /// The places at which data is lost.
    pub losses: BTreeMap<FlowKey, SharedLoss>,
    /// The fill level of the fullest queue at each place, with its agent.
    pub queues: BTreeMap<FlowKey, (f64, InstanceUid)>,
}

/// The rates of groups, and of the edges from groups to destinations.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// The sums of the groups that have reporting agents.
    pub groups: BTreeMap<GroupKey, PerSignal<Sum>>,
    /// The sums by group and destination.
    pub edges: BTreeMap<(GroupKey, Arc<str>), PerSignal<Sum>>,
}

impl Traffic {
    /// Returns the sums of each destination, over all groups.
    pub fn destinations(&self) -> BTreeMap<Arc<str>, PerSignal<Sum>> {
        let mut destinations = BTreeMap::<_, PerSignal<Sum>>::new();
        for ((_, destination), sums) in &self.edges {
            destinations.entry(Arc::clone(destination)).or_default().merge(sums);
        }
        destinations
    }
}

impl Figures {
    /// Adds the current rates of one agent. `losing_since` counts only if it loses data.
    pub fn add(&mut self, uid: InstanceUid, group: Option<&Arc<str>>, delta: &Delta, losing_since: WallTime) {
        self.sums.add(group, delta);
        let mut lost_at = BTreeSet::new();
        for exporter in &delta.exporters {
            let place = self.place(group, exporter.destination.as_ref(), exporter.signal);
            lost_at.extend((exporter.delivery == Delivery::Losing).then(|| place.clone()));
            if let Some(share) = exporter.queue_share {
                self.add_queue(place, (share, uid));
            }
        }
        for (signal, _) in delta.losing.iter().filter(|(_, is_losing)| **is_losing) {
            if lost_at.iter().all(|place| place.signal != signal) {
                lost_at.insert(self.place(group, None, signal));
            }
        }
        for place in lost_at {
            self.add_loss(place, SharedLoss { agents: 1, since: losing_since });
        }
    }

    /// Returns the sums of one group, if it has reporting agents.
    pub(crate) fn of_group(&self, group: Option<&Arc<str>>) -> Option<&PerSignal<Sum>> {
        self.sums.groups().get(&group.cloned()).map(|sums| &sums.signals)
    }

    /// Returns `true` if agents of a group report an exporter to a destination, and that exporter has neither traffic
    /// nor queued data.
    pub fn is_idle(&self, group: &str, destination: &str) -> bool {
        let sums = self.sums.groups().get(&Some(Arc::from(group))).and_then(|sums| sums.destinations.get(destination));
        sums.is_some_and(|sums| sums.iter().all(|(_, sum)| sum.rates == Rates::default() && sum.queue_share <= 0.0))
    }

    /// Returns whether the limit of distinct destinations is reached. Further ones are summed under
    /// `OTHER_DESTINATIONS`.
    pub fn is_at_destination_limit(&self) -> bool {
        self.sums.destinations().len() >= MAX_DESTINATIONS
    }

    /// Adds the figures of other agents.
    pub fn merge(&mut self, other: &Self) {
        self.sums.merge(&other.sums);
        self.teams.extend(other.teams.clone());
        self.at = self.at.max(other.at);
        for (FlowKey { destination, signal, group }, loss) in &other.losses {
            self.add_loss(self.place(group.as_ref(), destination.as_ref(), *signal), *loss);
        }
        for (FlowKey { destination, signal, group }, queue) in &other.queues {
            self.add_queue(self.place(group.as_ref(), destination.as_ref(), *signal), *queue);
        }
    }

    /// Notes the teams of the groups in `fleet`, from which the figures were summed.
    pub fn note_teams(&mut self, fleet: &Fleet) {
        let names = self.sums.groups().keys().chain(self.losses.keys().map(|place| &place.group)).flatten();
        self.teams = names.filter_map(|name| Some((Arc::clone(name), fleet.group(name)?.team.clone()))).collect();
    }

    /// Returns the figures that belong to `fleet`, which may be narrowed to a team. A group must still have the team
    /// that was noted.
    #[must_use]
    pub fn within(&self, fleet: &Fleet) -> Self {
        let is_kept = |name: Option<&str>| match name.and_then(|name| fleet.group(name)) {
            Some(group) => self.teams.get(&group.name).is_none_or(|team| *team == group.team),
            None => fleet.scope().is_none(),
        };
        let teams = self.teams.iter().filter(|&(name, _)| is_kept(Some(&**name)));
        let losses = self.losses.iter().filter(|(place, _)| is_kept(place.group.as_deref()));
        let queues = self.queues.iter().filter(|(place, _)| is_kept(place.group.as_deref()));
        Self {
            sums: self.sums.of_groups(is_kept),
            teams: teams.map(|(name, team)| (Arc::clone(name), team.clone())).collect(),
            at: self.at,
            losses: losses.map(|(place, loss)| (place.clone(), *loss)).collect(),
            queues: queues.map(|(place, queue)| (place.clone(), *queue)).collect(),
        }
    }

    /// Returns the rates of all groups, or of only one. Items whose delivery an exporter does not confirm count as sent
    /// if the receiving group accepts them.
    pub fn traffic(&self, tiers: &Tiers, only: Option<&str>) -> Traffic {
        let mut traffic = Traffic::default();
        for (name, group) in self.sums.groups() {
            traffic.groups.insert(name.clone(), group.signals);
            let edges = group.destinations.iter().map(|(to, sums)| ((name.clone(), Arc::clone(to)), *sums));
            traffic.edges.extend(edges);
        }
        tiers.confirm(&mut traffic);
        traffic.groups.retain(|name, _| only.is_none() || only == name.as_deref());
        traffic.edges.retain(|(name, _), _| only.is_none() || only == name.as_deref());
        traffic
    }

    /// Returns the key of a place. A destination that has no entry in the sums becomes `OTHER_DESTINATIONS`, so that
    /// the number of places is limited too.
    fn place(&self, group: Option<&Arc<str>>, destination: Option<&Arc<str>>, signal: Signal) -> FlowKey {
        let named = |name: &Arc<str>| match self.sums.destinations().get_key_value(name) {
            Some((name, _)) => Arc::clone(name),
            None => OTHER_DESTINATIONS.into(),
        };
        FlowKey { destination: destination.map(named), signal, group: group.cloned() }
    }

    fn add_loss(&mut self, place: FlowKey, loss: SharedLoss) {
        self.losses.entry(place).and_modify(|known| known.merge(loss)).or_insert(loss);
    }

    fn add_queue(&mut self, place: FlowKey, queue: (f64, InstanceUid)) {
        let fullest = self.queues.entry(place).or_insert(queue);
        if queue.0 > fullest.0 {
            *fullest = queue;
        }
    }
}

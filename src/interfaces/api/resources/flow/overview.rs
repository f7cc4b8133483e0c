//! Builds the answer of `GET /flow` from the figures of some agents.
//!
//! An *edge* is the traffic from one group to one destination. `Tiers` knows which destinations are other groups, such
//! as gateways.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::flow::{
    self as rest, DestinationFlow, FleetFlow, FlowAgents, FlowEdge, FlowPoint, FlowSeries, FlowState, FullestQueue,
    GroupFlow, NotReportingAgents, NotReportingCause, RevisionMarker,
};
use ampora_changes::groups::switch_name;
use ampora_fleet::records::Role;
use ampora_fleet::state::Fleet;
use ampora_flow::{PerSignal, Rates, Signal, Sum};
use ampora_ids::NodeId;
use ampora_index::flow::{Figures, FlowKey, FlowStatus, SharedLoss, Tiers, Traffic};
use ampora_index::index::AgentIndex;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;

use super::values::{self, rounded, signal_name};

/// The maximum number of groups that are named for a cause of missing reports, or for a loss.
pub(super) const NAMED_GROUPS_MAX: usize = 10;

/// The maximum number of rollouts that are marked in a series.
const MARKED_ROLLOUTS_MAX: usize = 50;

/// Numbers of agents by their status.
#[derive(Debug, Default)]
pub(super) struct FlowAgentCounts {
    all: FlowAgents,
    groups: BTreeMap<Arc<str>, FlowAgents>,
    silent: BTreeMap<NotReportingCause, (usize, BTreeSet<Arc<str>>)>,
}

impl FlowAgentCounts {
    pub(super) fn add(&mut self, group: Option<&Arc<str>>, status: FlowStatus, agents: usize) {
        let of_group = group.map(|name| self.groups.entry(Arc::clone(name)).or_default());
        for counts in of_group.into_iter().chain([&mut self.all]) {
            counts.total += agents;
            counts.reporting += agents * usize::from(status.is_reporting());
            counts.losing += agents * usize::from(status.state() == FlowState::Losing);
            counts.cannot_be_judged += agents * usize::from(status == FlowStatus::CannotBeJudged);
            counts.off += agents * usize::from(status == FlowStatus::Off);
        }
        if let FlowStatus::Silent(cause) = status {
            let (count, groups) = self.silent.entry(cause).or_default();
            *count += agents;
            groups.extend(group.cloned());
        }
    }

    fn silent(&self) -> Vec<NotReportingAgents> {
        let causes = self.silent.iter().map(|(cause, (agents, groups))| NotReportingAgents {
            cause: (*cause).into(),
            text: values::not_reporting_text(*cause).to_owned(),
            agents: *agents,
            groups: groups.iter().take(NAMED_GROUPS_MAX).cloned().collect(),
        });
        let mut causes: Vec<_> = causes.collect();
        causes.sort_by_key(|cause| Reverse(cause.agents));
        causes
    }
}

/// The request, and everything that was gathered for it other than the [`Figures`].
#[derive(Debug, Default)]
pub(super) struct Overview {
    /// The only signal whose destinations and edges are listed.
    pub(super) signal: Option<rest::Signal>,
    /// The only group whose figures count.
    pub(super) group: Option<Arc<str>>,
    pub(super) since: WallTime,
    pub(super) agent_counts: FlowAgentCounts,
    pub(super) traffic: Traffic,
    pub(super) step_seconds: u32,
    pub(super) points: Vec<FlowPoint>,
    /// For each destination, its rates at each of `points`.
    pub(super) trends: BTreeMap<Arc<str>, Vec<Option<PerSignal<Rates>>>>,
    pub(super) missing: Vec<NodeId>,
}

/// Returns the items on an edge whose delivery is not confirmed.
fn unconfirmed(edge: &PerSignal<Sum>) -> impl Iterator<Item = (Signal, f64)> {
    edge.iter().map(|(signal, sum)| (signal, sum.rates.accepted))
}

impl Overview {
    pub(super) fn render(self, index: &AgentIndex, figures: &Figures) -> FleetFlow {
        let fleet = &index.fleet;
        let tiers = Tiers::of(&index.fleet);
        let mut all = PerSignal::<Sum>::default();
        self.traffic.groups.values().for_each(|sums| all.merge(sums));
        let signals = values::signal_rates(&tiers.end_to_end(&self.traffic), |signal| queue_share(&all[signal]));
        FleetFlow {
            at: figures.at.map(rfc3339),
            agents: self.agent_counts.all,
            silent: self.agent_counts.silent(),
            signals: values::with_unconfirmed(signals, self.traffic.edges.values().flat_map(unconfirmed)),
            groups: self.groups(fleet, &tiers),
            destinations: self.destinations(index, figures, &tiers),
            edges: self.edges(&tiers),
            missing_nodes: self.missing.iter().filter_map(|id| Some(Arc::clone(&fleet.node(*id)?.name))).collect(),
            series: FlowSeries { markers: self.markers(fleet), step_seconds: self.step_seconds, points: self.points },
            incomplete: None,
        }
    }

    /// Returns the requested signals that have an exporter or had traffic.
    fn listed<'a>(&self, sums: &'a PerSignal<Sum>) -> impl Iterator<Item = (Signal, &'a Sum)> + use<'a> {
        let only = self.signal;
        let requested = sums.iter().filter(move |(signal, _)| only.is_none_or(|only| only == signal_name(*signal)));
        requested.filter(|(_, sum)| sum.agents > 0 || sum.rates.sent + sum.rates.failed + sum.rates.accepted > 0.0)
    }

    fn groups(&self, fleet: &Fleet, tiers: &Tiers) -> Vec<GroupFlow> {
        let depths = tiers.depths(&self.traffic);
        // Averages over a past period also include groups that have no members any more.
        let names: BTreeSet<_> = self.agent_counts.groups.keys().chain(self.traffic.groups.keys().flatten()).collect();
        let groups = names.into_iter().map(|name| {
            let key = Some(Arc::clone(name));
            let sums = self.traffic.groups.get(&key).copied().unwrap_or_default();
            let agents = self.agent_counts.groups.get(name).copied().unwrap_or_default();
            // A team's agents may be in a group without a team, which the team cannot see. Then use their status.
            let has_flow = fleet.group(name).map_or(agents.off < agents.total, |group| group.flow);
            let signals = values::signal_rates(&sums.rates(), |signal| queue_share(&sums[signal]));
            let edges = self
                .traffic
                .edges
                .range((key, Arc::<str>::default())..)
                .take_while(|((from, _), _)| from.as_ref() == Some(name));
            GroupFlow {
                name: Arc::clone(name),
                flow: switch_name(has_flow),
                tier: depths.get(name).copied().unwrap_or(0),
                agents,
                signals: values::with_unconfirmed(signals, edges.flat_map(|(_, sums)| unconfirmed(sums))),
                region: None,
            }
        });
        groups.collect()
    }

    fn destinations(&self, index: &AgentIndex, figures: &Figures, tiers: &Tiers) -> Vec<DestinationFlow> {
        let mut rows = Vec::new();
        let mut leaving = self.traffic.clone();
        leaving.edges.retain(|(from, to), _| tiers.group_at(from.as_deref(), to).is_none());
        for (name, sums) in &leaving.destinations() {
            for (signal, sum) in self.listed(sums) {
                let losses = self.at_destination(&figures.losses, tiers, name, signal);
                let fullest =
                    self.at_destination(&figures.queues, tiers, name, signal).max_by(|a, b| a.0.total_cmp(&b.0));
                let trend = self.trends.get(name).into_iter().flatten();
                rows.push(DestinationFlow {
                    name: ampora_redact::arc_str(name),
                    signal: signal_name(signal),
                    sent: rounded(sum.rates.sent),
                    failed: rounded(sum.rates.failed),
                    unconfirmed: rounded(sum.rates.accepted),
                    agents: sum.agents as usize,
                    losing: sum.losing as usize,
                    losing_since: losses.map(|loss: &SharedLoss| loss.since).min().map(rfc3339),
                    fullest_queue: fullest.and_then(|(share, uid)| {
                        let name = index.agent(*uid)?.name(Role::Viewer).into();
                        Some(FullestQueue { share: rounded(*share), instance_uid: *uid, name })
                    }),
                    trend: trend.map(|rates| rates.map(|rates| rounded(rates[signal].sent))).collect(),
                    region: None,
                });
            }
        }
        rows.sort_by_key(|row| Reverse(row.losing));
        rows
    }

    /// Returns the values of the requested groups for one destination and signal.
    fn at_destination<'a, T>(
        &'a self,
        values: &'a BTreeMap<FlowKey, T>,
        tiers: &'a Tiers,
        destination: &'a Arc<str>,
        signal: Signal,
    ) -> impl Iterator<Item = &'a T> {
        let first = FlowKey { destination: Some(Arc::clone(destination)), signal, group: None };
        let places = values.range(first..);
        let places =
            places.take_while(move |(at, _)| at.destination.as_ref() == Some(destination) && at.signal == signal);
        let places = places.filter(|(at, _)| tiers.group_at(at.group.as_deref(), destination).is_none());
        places.filter(|(at, _)| self.group.is_none() || self.group == at.group).map(|(_, value)| value)
    }

    fn edges(&self, tiers: &Tiers) -> Vec<FlowEdge> {
        // Several addresses may lead to one group.
        let mut edges = BTreeMap::<_, PerSignal<Sum>>::new();
        for ((from, destination), sums) in &self.traffic.edges {
            let Some(from) = from else { continue };
            let group = tiers.group_at(Some(&**from), destination);
            edges.entry((from, group.unwrap_or(destination), group.is_some())).or_default().merge(sums);
        }
        let rows = edges.iter().flat_map(|((from, to, to_group), sums)| {
            let to = if *to_group { Arc::clone(to) } else { ampora_redact::arc_str(to) };
            self.listed(sums).map(move |(signal, sum)| FlowEdge {
                from: Arc::clone(from),
                to: Arc::clone(&to),
                to_group: *to_group,
                signal: signal_name(signal),
                sent: rounded(sum.rates.sent),
                failed: rounded(sum.rates.failed),
                unconfirmed: rounded(sum.rates.accepted),
                losing: sum.losing as usize,
                region: None,
            })
        });
        rows.collect()
    }

    fn markers(&self, fleet: &Fleet) -> Vec<RevisionMarker> {
        let rollouts = fleet.rollouts(None).filter(|rollout| rollout.changed_at >= self.since || rollout.is_open());
        let rollouts = rollouts.filter(|rollout| {
            self.traffic.groups.contains_key(&Some(Arc::clone(&rollout.group))) && rollout.may_have_offered()
        });
        let markers = rollouts.take(MARKED_ROLLOUTS_MAX).flat_map(|rollout| {
            let offered_at = rollout.stages.first().map_or(rollout.started_at, |stage| stage.opened_at);
            // A rollout that continues another one changes no version by starting.
            let is_continuation = rollout.continues != rollout.id && offered_at >= self.since;
            values::markers(fleet, rollout, offered_at, self.since).skip(is_continuation.into())
        });
        let mut markers: Vec<_> = markers.collect();
        markers.sort_by(|a, b| a.at.cmp(&b.at));
        markers
    }
}

fn queue_share(sum: &Sum) -> Option<f64> {
    (sum.agents > 0).then_some(sum.queue_share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agents_of_a_hidden_group_tell_whether_it_has_flow() {
        let mut overview = Overview::default();
        overview.agent_counts.add(Some(&"a".into()), FlowStatus::Losing, 1);
        overview.agent_counts.add(Some(&"b".into()), FlowStatus::Off, 1);
        let groups = overview.groups(&Fleet::default(), &Tiers::default());
        let shown: Vec<_> = groups.into_iter().map(|group| group.flow).collect();
        assert_eq!(shown, [true, false].map(switch_name));
    }
}

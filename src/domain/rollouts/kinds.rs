//! Chooses canaries so that they cover the kinds of agent in a group, with the least traffic.
//!
//! A revision often harms only some agents: those in one zone, or those that read a certain file. A *kind* is one value
//! of one trait, such as the zone, so each agent is of several kinds.
//!
//! Each team is a *required* kind, and so are the agents that get a new collector. A rollout cannot go on without
//! evidence from them, so they get a canary even if that makes a stage larger. Other kinds get one as far as a stage has
//! room.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;

use ampora_fleet::records::{AgentRecord, Rollout};
use ampora_flow::AgentTraffic;
use ampora_ids::InstanceUid;

use crate::coverage::UncoveredAgent;

/// The labels that tell an agent's collector, platform and zone.
const COLLECTOR_KEYS: [&str; 2] = ["service.name", "service.version"];
const PLATFORM_KEYS: [&str; 2] = ["os.type", "host.arch"];
const ZONE_KEYS: [&str; 3] = ["cloud.region", "cloud.availability_zone", "topology.kubernetes.io/zone"];

/// The traffic of a group's members before a rollout's first stage. Agents without current rates are left out.
pub type Survey = BTreeMap<InstanceUid, AgentTraffic>;

/// A way in which agents differ. If there are too many kinds, those of the earlier traits are covered first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trait {
    Team,
    /// The agent gets a new collector with the revision. The other agents have no kind of this trait.
    Upgrade,
    Parts,
    /// A receiver or an exporter that has traffic.
    Component,
    Zone,
    Platform,
    Collector,
}

impl Trait {
    const ALL: [Self; 7] =
        [Self::Team, Self::Upgrade, Self::Parts, Self::Component, Self::Zone, Self::Platform, Self::Collector];

    fn is_required(self) -> bool {
        matches!(self, Self::Team | Self::Upgrade)
    }

    fn kind(self, value: impl Hash) -> Kind {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        Kind { of: self, value: hasher.finish() }
    }
}

/// One value of a trait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Kind {
    of: Trait,
    /// A hash of the value.
    value: u64,
}

/// Returns the kinds of an agent that its record shows.
pub(crate) fn kinds_of(rollout: &Rollout, agent: &AgentRecord) -> Vec<Kind> {
    let label = |key: &str| agent.label(key).flatten();
    let parts: Vec<bool> = rollout.to.parts().iter().map(|part| part.applies_to(agent)).collect();
    let package_platform = if rollout.changes_collector() { agent.package_platform() } else { None };
    let mut kinds = vec![
        Trait::Team.kind(agent.team()),
        Trait::Parts.kind(parts),
        Trait::Zone.kind(ZONE_KEYS.map(label)),
        Trait::Platform.kind((PLATFORM_KEYS.map(label), package_platform)),
        Trait::Collector.kind(COLLECTOR_KEYS.map(label)),
    ];
    if package_platform.is_some() {
        kinds.push(Trait::Upgrade.kind(true));
    }
    kinds
}

/// Chooses agents for a stage.
pub(crate) struct Chooser<'a> {
    survey: &'a Survey,
    /// The kinds that have a canary.
    covered: BTreeSet<Kind>,
}

impl<'a> Chooser<'a> {
    pub(crate) fn new(survey: &'a Survey) -> Self {
        Self { survey, covered: BTreeSet::new() }
    }

    /// Notes that the kinds of an agent are covered. `recorded` are those that its record shows.
    pub(crate) fn add_canary(&mut self, uid: InstanceUid, recorded: &[Kind]) {
        let kinds = self.all_kinds(uid, recorded);
        self.covered.extend(kinds);
    }

    fn all_kinds(&self, uid: InstanceUid, recorded: &[Kind]) -> Vec<Kind> {
        let components = self.survey.get(&uid).into_iter().flat_map(|traffic| &traffic.components);
        let components = components.map(|(kind, signal, id)| Trait::Component.kind((*kind as u8, *signal as u8, id)));
        recorded.iter().copied().chain(components).collect()
    }

    fn items_per_minute(&self, uid: InstanceUid) -> u64 {
        self.survey.get(&uid).map_or(0, |traffic| traffic.items_per_minute)
    }

    /// Sorts candidates so that those come first on which a trial says the most and risks the least.
    pub(crate) fn sort(&self, candidates: &mut [&UncoveredAgent]) {
        candidates
            .sort_by_key(|agent| (agent.suitability(), quietness(self.items_per_minute(agent.uid)), agent.placement));
    }

    /// Returns the first of the sorted candidates for each required kind that is not covered, at most `count_max`.
    pub(crate) fn cover_required(&mut self, candidates: &[&UncoveredAgent], count_max: usize) -> Vec<InstanceUid> {
        let mut chosen = Vec::new();
        for agent in candidates {
            let is_needed = agent.kinds.iter().any(|kind| kind.of.is_required() && !self.covered.contains(kind));
            if is_needed && chosen.len() < count_max {
                chosen.push(agent.uid);
                self.add_canary(agent.uid, &agent.kinds);
            }
        }
        chosen
    }

    /// Returns some of the sorted candidates, each of which is the first of a kind that is not covered. Beyond the start
    /// of `count`, a candidate is passed over if the chosen ones would get more than `percent_max` of the traffic.
    pub(crate) fn cover(
        mut self,
        candidates: &[&UncoveredAgent],
        count: RangeInclusive<usize>,
        percent_max: u64,
    ) -> Vec<InstanceUid> {
        let items_max = self.survey.values().map(|traffic| traffic.items_per_minute).sum::<u64>() / 100 * percent_max;
        let mut chosen_items = 0;
        let candidates: Vec<_> =
            candidates.iter().map(|agent| (agent, self.all_kinds(agent.uid, &agent.kinds))).collect();
        let mut chosen = Vec::new();
        for of in Trait::ALL {
            for (agent, kinds) in &candidates {
                // Every team needs a canary, even if it has only guests or unhealthy agents.
                let gives_evidence = of == Trait::Team || agent.is_healthy && !agent.is_guest;
                let is_new = kinds.iter().any(|kind| kind.of == of && !self.covered.contains(kind));
                let items = self.items_per_minute(agent.uid);
                let is_affordable =
                    of.is_required() || chosen.len() < *count.start() || chosen_items + items <= items_max;
                if gives_evidence && is_new && is_affordable && chosen.len() < *count.end() {
                    chosen_items += items;
                    chosen.push(agent.uid);
                    self.covered.extend(kinds);
                }
            }
        }
        chosen
    }
}

/// The rate from which an agent gives a quick verdict: five items a second.
const CLEAR_ITEMS_PER_MINUTE: u64 = 300;

/// Orders agents by how well they suit a trial, which should give a quick verdict and risk little data. The agents with
/// enough traffic for a quick verdict come first, the quietest first. The others follow, the busiest first.
pub(crate) fn quietness(items_per_minute: u64) -> impl Ord {
    (items_per_minute < CLEAR_ITEMS_PER_MINUTE, items_per_minute.abs_diff(CLEAR_ITEMS_PER_MINUTE))
}

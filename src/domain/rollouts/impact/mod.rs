//! Computes the effect of any change, by comparing the fleet before and after it agent by agent.
//!
//! Previews, `max_affected` and the grants of regions all use [`Impact`]. The caller passes in the agents, so that it
//! can skip those which the change cannot affect, and yield to other tasks in between.

mod agent;
mod arrivals;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, Part, RevisionSpecRef};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::PARTS_MAX;
use ampora_ids::{InstanceUid, RevisionSpecId};

pub use self::agent::AgentImpact;
pub use self::arrivals::Arrivals;

/// The maximum number of changed agents that an [`Impact`] lists. Its counts are always exact.
const LISTED_MAX: usize = 1_000;

/// The name of a group, or `None` for no group.
pub type GroupName = Option<Arc<str>>;

/// The effect of a change on the whole fleet.
#[derive(Clone, Debug, Default)]
pub struct Impact {
    /// The number of connected agents that get another configuration.
    pub changed: usize,
    /// The number of those that get it without waiting for a stage, not even for the first.
    pub at_once: usize,
    /// The number of disconnected agents that get another configuration, apart from those that have left.
    pub offline: usize,
    /// The number of connected agents that lose their assignment and keep what they run. One that is first sent its
    /// rollback target counts as changed.
    pub unmanaged: usize,
    /// The number of changed agents that give up a configuration to which they could not return.
    pub without_rollback_target: usize,
    /// The number of changed agents that give up files which a restored backup does not know.
    pub ahead_of_backup: usize,
    /// The secrets in the new files of bridges, which store their files in Kubernetes.
    pub secrets_in_config_maps: BTreeSet<Arc<str>>,
    /// The first of the connected agents that get another configuration.
    pub agents: Vec<InstanceUid>,
    /// The number of those agents in each group.
    pub changed_by_group: BTreeMap<Arc<str>, usize>,
    /// The number of agents, connected or not, that get another configuration in each group.
    pub reached_by_group: BTreeMap<Arc<str>, usize>,
    /// The number of connected agents that get another configuration in each group, or lose the one that it assigned.
    pub affected_by_group: BTreeMap<Arc<str>, usize>,
    /// The number of agents, connected or not, that move from one group to another.
    pub moved: BTreeMap<(GroupName, GroupName), usize>,
    /// The number of agents, connected or not, that make each switch.
    pub switches: BTreeMap<Switch, usize>,
}

/// A move of agents from one revision to another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Switch {
    /// Their group after the change, or else the one before.
    pub group: GroupName,
    /// The revision that they have; `None` if they have none, or an unknown one.
    pub from: Option<RevisionSpecId>,
    /// The revision that they get.
    pub to: RevisionSpecId,
    /// The parts that they have of `from`, and those that they get of `to`.
    pub parts: [PartSet; 2],
}

impl Switch {
    /// Returns the switch of an agent that gets the revision `to`.
    fn of(before: &Fleet, after: &Fleet, agent: &AgentRecord, impact: &AgentImpact, to: &RevisionSpecRef) -> Self {
        let earlier = after.earlier_record(before, agent).unwrap_or(agent);
        let from = before.spec_of(earlier);
        let from_spec = from.and_then(|id| before.revision_spec(id));
        let from_parts = from_spec.map(|spec| PartSet::of(spec.reference.parts(), earlier)).unwrap_or_default();
        Self {
            group: impact.to_group.clone().or_else(|| impact.from_group.clone()),
            from,
            to: to.id,
            parts: [from_parts, PartSet::of(to.parts(), agent)],
        }
    }
}

/// Some of the parts in a list, by their positions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartSet {
    /// Bit `n` is set if the set has the part at position `n`.
    bits: u32,
}

const _: () = assert!(PARTS_MAX <= u32::BITS as usize);

impl PartSet {
    /// Returns the parts that apply to an agent.
    pub fn of(parts: &[Part], agent: &AgentRecord) -> Self {
        parts.iter().map(|part| part.applies_to(agent)).collect()
    }

    /// Returns `true` if the set has the part at this position.
    pub fn contains(self, index: usize) -> bool {
        index < PARTS_MAX && self.bits & (1 << index) != 0
    }
}

/// Collects whether each part of a list is in the set.
impl FromIterator<bool> for PartSet {
    fn from_iter<I: IntoIterator<Item = bool>>(parts: I) -> Self {
        let mut bits = 0;
        for (index, is_included) in parts.into_iter().take(PARTS_MAX).enumerate() {
            bits |= u32::from(is_included) << index;
        }
        Self { bits }
    }
}

impl Impact {
    /// Adds an agent of `after`.
    pub fn add(&mut self, before: &Fleet, after: &Fleet, agent: &AgentRecord) {
        let impact = AgentImpact::of(before, after, agent);
        let is_connected = after.session_valid(agent);
        if is_connected {
            self.add_connected(agent, &impact);
        }
        if impact.is_changed()
            && let Some(group) = &impact.to_group
        {
            *self.reached_by_group.entry(Arc::clone(group)).or_default() += 1;
        }
        if let Some(spec) = impact.revision() {
            *self.switches.entry(Switch::of(before, after, agent, &impact, spec)).or_default() += 1;
            self.offline += usize::from(!is_connected && !agent.has_left());
            if agent.description.is_bridge() {
                self.secrets_in_config_maps.extend(agent.secrets_of(spec).map(|(name, _)| Arc::clone(name)));
            }
        }
        if impact.from_group != impact.to_group {
            *self.moved.entry((impact.from_group, impact.to_group)).or_default() += 1;
        }
    }

    /// Updates the counts that only include connected agents.
    fn add_connected(&mut self, agent: &AgentRecord, impact: &AgentImpact) {
        let is_changed = impact.is_changed();
        if !is_changed && !impact.is_unmanaged {
            return;
        }
        let affected_in = if impact.is_unmanaged { &impact.from_group } else { &impact.to_group };
        if let Some(group) = affected_in {
            *self.affected_by_group.entry(Arc::clone(group)).or_default() += 1;
        }
        if !is_changed {
            self.unmanaged += 1;
            return;
        }
        self.changed += 1;
        self.without_rollback_target += usize::from(impact.lacks_rollback_target);
        self.ahead_of_backup += usize::from(impact.revision().is_some() && agent.rollout_history.has_unknown_files);
        self.at_once += usize::from(impact.at_once.is_some());
        if self.agents.len() < LISTED_MAX {
            self.agents.push(agent.uid);
        }
        if let Some(group) = &impact.to_group {
            *self.changed_by_group.entry(Arc::clone(group)).or_default() += 1;
        }
    }

    /// The number that `max_affected` limits.
    pub fn affected(&self) -> usize {
        self.changed + self.unmanaged
    }
}

//! Computes the effect of any change, by comparing the fleet before and after it agent by agent.
//!
//! Previews, `max_affected` and the grants of regions all use [`Impact`]. The caller passes in the agents, so that it
//! can skip those which the change cannot affect, and yield to other tasks in between.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::{Arrival, Edit};
use ampora_fleet::records::{AgentRecord, Group, Part, RevisionSpecRef, RolloutHistory};
use ampora_fleet::state::limits::{GROUPS_MAX, PARTS_MAX, ROLLBACK_TARGETS_MAX};
use ampora_fleet::state::{Desired, Fleet};
use ampora_ids::{InstanceUid, RevisionSpecId, RolloutId};

/// The maximum number of changed agents that an [`Impact`] lists. Its counts are always exact.
const LISTED_MAX: usize = 1_000;

/// The name of a group, or `None` for no group.
pub type GroupName = Option<Arc<str>>;

/// The effect of a change on one agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentImpact {
    /// The agent's group before the change.
    pub from_group: GroupName,
    /// Its group afterwards.
    pub to_group: GroupName,
    /// The other release that it is offered immediately.
    pub at_once: Option<RevisionSpecRef>,
    /// The other release that it gets when the rollout of its group reaches it.
    pub later: Option<RevisionSpecRef>,
    /// Whether it gets or loses temporary parts.
    pub has_other_temporary_parts: bool,
    /// Whether it loses its assignment.
    pub is_unmanaged: bool,
    /// Whether it gives up a configuration to which it could not return.
    pub lacks_rollback_target: bool,
}

impl AgentImpact {
    /// Compares an agent of `after` with the same agent in `before`, where its labels may differ.
    pub fn of(before: &Fleet, after: &Fleet, agent: &AgentRecord) -> Self {
        let earlier = before.agent(agent.uid).map(Arc::as_ref);
        let old = earlier.map(|agent| desired_on_return(before, agent)).unwrap_or_default();
        let new = desired_on_return(after, agent);
        let [from_group, to_group] = [&old, &new].map(|it| it.group.as_ref().map(|group| Arc::clone(&group.name)));
        let is_counted =
            agent.accepts_config() && !(mutants::is_active(Mutant::MovesNotAnnounced) && from_group != to_group);
        let old_offer = earlier.zip(old.version.as_ref()).map(|(earlier, release)| earlier.offer_of(release));
        // An agent with an unanswered offer may be about to switch, whatever it has confirmed.
        let has = |it: &RevisionSpecRef| agent.stays_on(it);
        let at_once = new
            .version
            .clone()
            .filter(|release| is_counted && old_offer != Some(agent.offer_of(release)) && !has(release));
        let was_coming = coming(before, &old, earlier.unwrap_or(agent)).map(|(id, _)| id);
        let later = coming(after, &new, agent)
            .filter(|(id, release)| is_counted && was_coming != Some(*id) && (new.version.is_some() || !has(release)));
        let is_managed = |it: &Desired| it.assigned().is_some();
        let rollout = to_group.as_ref().and_then(|group| after.open_rollout(group));
        // An agent that has no rollback target of its own falls back on the release that the rollout replaces.
        let is_first_release = rollout.is_some_and(|open| {
            open.is_active() && !open.is_group_rollback && open.from.as_ref().is_none_or(|from| from.id == open.to.id)
        });
        let has_rollback_target = before.rollback_target_of(agent).is_some();
        let has_temporary = [&old, &new].iter().any(|it| it.group.as_ref().is_some_and(|it| !it.temporary.is_empty()));
        let due = |fleet: &Fleet, agent: Option<&AgentRecord>| -> Vec<_> {
            let parts = agent.into_iter().flat_map(|agent| fleet.due_parts(agent));
            parts.map(|it| (it.part.source.hash, it.part.overrides)).collect()
        };
        Self {
            has_other_temporary_parts: has_temporary && due(before, earlier) != due(after, Some(agent)),
            lacks_rollback_target: is_first_release && !has_rollback_target && !agent.is_unconfigured(),
            from_group,
            to_group,
            later: later.map(|(_, release)| release.clone()),
            at_once,
            is_unmanaged: is_managed(&old) && !is_managed(&new),
        }
    }

    /// Returns `true` if the change gives the agent another configuration.
    pub fn is_changed(&self) -> bool {
        self.release().is_some() || self.has_other_temporary_parts
    }

    /// The last release that the change gives the agent, if it gives any.
    pub fn release(&self) -> Option<&RevisionSpecRef> {
        self.later.as_ref().or(self.at_once.as_ref())
    }
}

/// Returns what an agent should run. One that has been away since a restore is taken to run what the backup recorded.
fn desired_on_return(fleet: &Fleet, agent: &AgentRecord) -> Desired {
    if !agent.rollout_history.is_unverified {
        return fleet.desired(agent);
    }
    let rollout_history = Arc::new(RolloutHistory { is_unverified: false, ..(*agent.rollout_history).clone() });
    fleet.desired(&AgentRecord { rollout_history, ..agent.clone() })
}

/// Returns the rollout that has yet to reach an agent, and its release, unless the agent is offered those files.
fn coming<'a>(fleet: &'a Fleet, desired: &Desired, agent: &AgentRecord) -> Option<(RolloutId, &'a RevisionSpecRef)> {
    let open = fleet.rollout(desired.coming?)?;
    let has_it = desired.version.as_ref().is_some_and(|release| agent.offer_of(release) == agent.offer_of(&open.to));
    (!has_it).then_some((open.id, &open.to))
}

/// The effect of a change on the whole fleet.
#[derive(Clone, Debug, Default)]
pub struct Impact {
    /// The number of connected agents that get another configuration.
    pub changed: usize,
    /// The number of those that get it without waiting for a stage, not even for the first.
    pub at_once: usize,
    /// The number of disconnected agents that get another configuration, apart from those that have left.
    pub offline: usize,
    /// The number of connected agents that lose their assignment and keep what they run. One that is first sent its way
    /// back counts as changed.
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
    /// The number of connected agents that get another configuration in each group, or lose the one that it assigned.
    pub affected_by_group: BTreeMap<Arc<str>, usize>,
    /// The number of agents, connected or not, that move from one group to another.
    pub moved: BTreeMap<(GroupName, GroupName), usize>,
    /// The number of agents, connected or not, that make each switch.
    pub switches: BTreeMap<Switch, usize>,
}

/// A step from one release to another that agents make.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Switch {
    /// Their group after the change, or else the one before.
    pub group: GroupName,
    /// The release that they have; `None` if they have none, or an unknown one.
    pub from: Option<RevisionSpecId>,
    /// The release that they get.
    pub to: RevisionSpecId,
    /// The parts that they have of each of the two.
    pub parts: [PartSet; 2],
}

/// Some of the parts in a list, by their positions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartSet(u32);

const _: () = assert!(PARTS_MAX <= u32::BITS as usize);

impl PartSet {
    /// Returns the parts that apply to an agent.
    pub fn of(parts: &[Part], agent: &AgentRecord) -> Self {
        parts.iter().map(|part| part.applies_to(agent)).collect()
    }

    /// Returns `true` if the set has the part at this position.
    pub fn contains(self, index: usize) -> bool {
        index < PARTS_MAX && self.0 >> index & 1 == 1
    }
}

/// Collects whether each part of a list is in the set.
impl FromIterator<bool> for PartSet {
    fn from_iter<I: IntoIterator<Item = bool>>(parts: I) -> Self {
        Self(parts.into_iter().zip(0..PARTS_MAX).fold(0, |set, (is_in, index)| set | u32::from(is_in) << index))
    }
}

impl Impact {
    /// Adds an agent of `after`.
    pub fn add(&mut self, before: &Fleet, after: &Fleet, agent: &AgentRecord) {
        let impact = AgentImpact::of(before, after, agent);
        let is_connected = after.session_valid(agent);
        let is_changed = impact.is_changed();
        self.unmanaged += usize::from(is_connected && impact.is_unmanaged && !is_changed);
        let affected_in = if impact.is_unmanaged { &impact.from_group } else { &impact.to_group };
        if let Some(group) = affected_in.as_ref().filter(|_| is_connected && (impact.is_unmanaged || is_changed)) {
            *self.affected_by_group.entry(Arc::clone(group)).or_default() += 1;
        }
        if let Some(release) = impact.release() {
            let group = impact.to_group.clone().or_else(|| impact.from_group.clone());
            let earlier = before.agent(agent.uid).map_or(agent, Arc::as_ref);
            let from = before.spec_of(earlier);
            let from_parts =
                from.and_then(|id| before.revision_spec(id)).map(|it| PartSet::of(it.reference.parts(), earlier));
            let parts = [from_parts.unwrap_or_default(), PartSet::of(release.parts(), agent)];
            *self.switches.entry(Switch { group, from, to: release.id, parts }).or_default() += 1;
            self.offline += usize::from(!is_connected && !agent.has_left());
            if agent.description.is_bridge() {
                self.secrets_in_config_maps.extend(agent.secrets_of(release).map(|(name, _)| Arc::clone(name)));
            }
        }
        if is_changed && is_connected {
            self.changed += 1;
            self.without_rollback_target += usize::from(impact.lacks_rollback_target);
            self.ahead_of_backup += usize::from(impact.release().is_some() && agent.rollout_history.has_unknown_files);
            self.at_once += usize::from(impact.at_once.is_some());
            self.agents.extend((self.agents.len() < LISTED_MAX).then_some(agent.uid));
            if let Some(group) = &impact.to_group {
                *self.changed_by_group.entry(Arc::clone(group)).or_default() += 1;
            }
        }
        if impact.from_group != impact.to_group {
            *self.moved.entry((impact.from_group, impact.to_group)).or_default() += 1;
        }
    }

    /// The number that `max_affected` limits.
    pub fn affected(&self) -> usize {
        self.changed + self.unmanaged
    }
}

/// Collects the agents that edits of groups move, because the change must state them; see [`Arrival`].
#[derive(Debug, Default)]
pub struct Arrivals(BTreeMap<Arc<str>, Arriving>);

#[derive(Debug, Default)]
struct Arriving {
    left: BTreeSet<GroupName>,
    sources: BTreeSet<Arc<str>>,
    releases: BTreeSet<Option<RevisionSpecId>>,
}

impl Arrivals {
    /// Adds an agent of `before`. `after` is the fleet with the edits applied, which need not include any arrivals.
    pub fn add(&mut self, before: &Fleet, after: &Fleet, agent: &AgentRecord) {
        let name = |group: &Arc<Group>| Arc::clone(&group.name);
        let left = before.group_of(agent).map(name);
        let Some(entered) = after.group_of(agent).filter(|entered| Some(&entered.name) != left.as_ref()) else {
            return;
        };
        let arriving = self.0.entry(name(entered)).or_default();
        let sources = left
            .iter()
            .chain(&agent.rollout_history.group)
            .filter(|source| !before.blocked_revisions(source).is_empty());
        arriving.sources.extend(sources.take(GROUPS_MAX.saturating_sub(arriving.sources.len())).cloned());
        arriving.left.insert(left);
        if agent.accepts_config() && !agent.is_unconfigured() && arriving.releases.len() < ROLLBACK_TARGETS_MAX {
            arriving
                .releases
                .extend([agent.rollout_history.spec, before.rollback_target_of(agent).or(agent.rollout_history.spec)]);
        }
    }

    /// Returns the edits to add to the change.
    pub fn into_edits(self) -> impl Iterator<Item = Edit> {
        self.0.into_iter().map(|(group, mut arriving)| {
            Edit::Arrive(Arrival {
                group,
                sources: arriving.sources.into_iter().collect(),
                only_source: arriving.left.pop_first().flatten().filter(|_| arriving.left.is_empty()),
                specs: arriving.releases.into_iter().collect(),
            })
        })
    }
}

//! Finds the records that differ between two states of the fleet.
//!
//! States share the parts of their maps that did not change. These parts are skipped, so the cost depends on the number
//! of changes and not on the size of the fleet.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::{ChangeRequestId, DispatchId, InstanceUid, RolloutId};
use immutable_chunkmap::map::{Map, NodeRef};

use super::{Fleet, Slot};
use crate::records::AgentRecord;

/// Returns the sorted keys whose values were added, removed or replaced, even by an equal value.
pub(super) fn changed_keys<K: Ord + Clone, V, const N: usize>(
    old: &Map<K, Arc<V>, N>,
    new: &Map<K, Arc<V>, N>,
) -> Vec<K> {
    let mut old = Vec::from_iter(old.root().map(Unvisited::Tree));
    let mut new = Vec::from_iter(new.root().map(Unvisited::Tree));
    let mut keys = Vec::new();
    loop {
        let (order, changed_key) = match (old.last(), new.last()) {
            (None, None) => return keys,
            (Some(Unvisited::Tree(a)), Some(Unvisited::Tree(b))) if a.identity() == b.identity() => {
                (Ordering::Equal, None)
            }
            (Some(Unvisited::Tree(_)), _) | (_, Some(Unvisited::Tree(_))) => {
                expand(&mut old);
                expand(&mut new);
                continue;
            }
            (Some(Unvisited::Pair(key, _)), None) => (Ordering::Less, Some(*key)),
            (None, Some(Unvisited::Pair(key, _))) => (Ordering::Greater, Some(*key)),
            (Some(Unvisited::Pair(a, before)), Some(Unvisited::Pair(b, after))) => {
                let is_same = a == b && Arc::ptr_eq(before, after);
                (a.cmp(b), (!is_same).then_some(*a.min(b)))
            }
        };
        keys.extend(changed_key.cloned());
        if order.is_le() {
            old.pop();
        }
        if order.is_ge() {
            new.pop();
        }
    }
}

/// An element of the stack of an in-order traversal.
enum Unvisited<'a, K: Ord + Clone, V: Clone, const N: usize> {
    Tree(NodeRef<'a, K, V, N>),
    Pair(&'a K, &'a V),
}

/// Replaces a tree on top of the stack with its parts.
fn expand<K: Ord + Clone, V: Clone, const N: usize>(stack: &mut Vec<Unvisited<'_, K, V, N>>) {
    if let Some(Unvisited::Tree(node)) = stack.pop_if(|top| matches!(top, Unvisited::Tree(_))) {
        let start = stack.len();
        stack.extend(node.left().map(Unvisited::Tree));
        stack.extend(node.pairs().map(|(key, value)| Unvisited::Pair(key, value)));
        stack.extend(node.right().map(Unvisited::Tree));
        stack[start..].reverse();
    }
}

fn union<K: Ord>(mut keys: Vec<K>, more: Vec<K>) -> Vec<K> {
    keys.extend(more);
    keys.sort();
    keys.dedup();
    keys
}

impl Fleet {
    /// The agents whose record or recorded period of silence changed since `old`.
    pub fn changed_agents(&self, old: &Self) -> Vec<InstanceUid> {
        let mut uids = Vec::new();
        self.agents.compare(&old.agents, |_, before, after| {
            uids.extend(before.into_iter().chain(after).map(|record| record.uid));
        });
        let mut uids = union(uids, self.silences.changed_since(&old.silences));
        uids.retain(|uid| self.scope().is_none() || old.agent_record(*uid).or(self.agent_record(*uid)).is_some());
        uids
    }

    /// Returns the record that an agent of this fleet had in `old`. Most changes alter no record, so that a scan which
    /// compares all agents need not look each of them up.
    pub fn earlier_record<'a>(&self, old: &'a Self, agent: &'a AgentRecord) -> Option<&'a AgentRecord> {
        if self.agents.is_same(&old.agents) { Some(agent) } else { old.agent(agent.uid).map(Arc::as_ref) }
    }

    /// Like [`Self::changed_agents`], for the slots of agents, in any order and in all teams.
    pub fn changed_slots(&self, old: &Self) -> Vec<Slot> {
        let silent = self.silences.changed_since(&old.silences).into_iter();
        let mut slots: Vec<_> = silent.filter_map(|uid| self.slot_of(uid)).collect();
        self.agents.compare(&old.agents, |slot, _, _| slots.push(slot));
        slots
    }

    /// The groups whose record, blocked revisions or rollout changed since `old`, ignoring the counts of rollouts.
    pub fn changed_groups(&self, old: &Self) -> Vec<Arc<str>> {
        let mut names = self.blocked_revisions.changed_since(&old.blocked_revisions);
        names.retain(|name| self.scope().is_none() || old.group(name).or(self.group(name)).is_some());
        for rollout in self.changed_rollouts(old).into_iter().filter_map(|id| self.rollout(id)) {
            if old.rollout(rollout.id).is_none_or(|before| before.resource_version != rollout.resource_version) {
                names.push(Arc::clone(&rollout.group));
            }
        }
        union(self.groups.changed_since(&old.groups), names)
    }

    /// The configurations that changed since `old`.
    pub fn changed_configurations(&self, old: &Self) -> Vec<Arc<str>> {
        self.configurations.changed_since(&old.configurations)
    }

    /// The teams for which a group, configuration, secret or policy changed since `old`. `None` stands for the agents
    /// without a team. The team filter is ignored.
    ///
    /// A shared configuration counts only for `None`, because a group keeps its version until the group itself changes.
    pub fn teams_affected_since(&self, old: &Self) -> BTreeSet<Option<Arc<str>>> {
        let old = old.unfiltered();
        let new = self.unfiltered();
        let groups = new.changed_groups(&old);
        let configurations = new.changed_configurations(&old);
        let secrets = new.secrets.changed_since(&old.secrets);
        let policies = new.policies.changed_since(&old.policies);
        let is_affected = |fleet: &Self, team: &Option<Arc<str>>| {
            let is_shared_or_own = |owner: &Option<Arc<str>>| owner.is_none() || owner == team;
            let mut configurations = configurations.iter().filter_map(|name| fleet.configuration(name));
            groups.iter().filter_map(|name| fleet.group(name)).any(|group| group.admits(team.as_ref()))
                || configurations.any(|configuration| configuration.team == *team)
                || secrets.iter().filter_map(|key| fleet.secrets.get(key)).any(|secret| secret.team == *team)
                || policies.iter().filter_map(|name| fleet.policy(name)).any(|policy| is_shared_or_own(&policy.team))
        };
        let teams = new.teams(None).map(|team| Some(Arc::clone(&team.name))).chain([None]);
        teams.filter(|team| is_affected(&old, team) || is_affected(&new, team)).collect()
    }

    /// The rollouts whose record changed since `old`.
    pub fn changed_rollouts(&self, old: &Self) -> Vec<RolloutId> {
        self.rollouts.changed_since(&old.rollouts)
    }

    /// The change requests that changed since `old`.
    pub fn changed_requests(&self, old: &Self) -> Vec<ChangeRequestId> {
        self.change_requests.changed_since(&old.change_requests)
    }

    /// The dispatches that changed since `old`.
    pub fn changed_dispatches(&self, old: &Self) -> Vec<DispatchId> {
        self.dispatches.changed_since(&old.dispatches)
    }

    /// The deliveries that changed since `old`.
    pub fn changed_deliveries(&self, old: &Self) -> Vec<(DispatchId, InstanceUid)> {
        let mut keys = self.deliveries.changed_since(&old.deliveries);
        keys.retain(|(id, _)| self.scope().is_none() || self.dispatch(*id).is_some());
        keys
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn exactly_the_changed_keys_are_found(
            keys in vec(any::<u8>(), 0..200),
            edits in vec(any::<(u8, bool)>(), 0..30),
        ) {
            let old: Map<u8, Arc<bool>, 4> = keys.iter().map(|key| (*key, Arc::new(false))).collect();
            let mut new = old.clone();
            for (key, is_insertion) in edits {
                match is_insertion {
                    true => new.insert_cow(key, Arc::new(true)),
                    false => new.remove_cow(&key),
                };
            }
            let expected: Vec<u8> = (0..=255).filter(|key| old.get(key) != new.get(key)).collect();
            prop_assert_eq!(changed_keys(&old, &new), expected);
        }
    }
}

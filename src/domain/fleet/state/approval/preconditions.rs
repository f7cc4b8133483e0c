//! Records the state on which the effect of a stored change depends, and recognizes a change that is repeated.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::proposal::{Change, CreateVersion, Edit, PutGroup, PutSecret, SetLabels};
use crate::records::{Group, Membership, Preconditions, RevisionSpecRef};
use crate::state::Fleet;
use crate::state::limits::DESCRIPTION_BYTES_MAX;
use crate::state::serializer::Digester;
use crate::state::sizes::encoded_bytes;

impl Change {
    /// Returns a digest that is the same for every repetition of the change. Encryption is random, so `secret` must be
    /// a keyed digest of the value that the change sets, if it sets one.
    pub fn fingerprint(&self, secret: Option<[u8; 32]>) -> [u8; 32] {
        let mut digest = Digester::default();
        digest.add(&(secret, self.skip_plan.is_some(), &self.replaces, self.expected_drop, self.is_one_way));
        for edit in &self.edits {
            match edit {
                // These differ between repetitions: agents come and go, and a comment may name the commit from which
                // `ampora apply` runs.
                Edit::Arrive(_) | Edit::Explain(_) | Edit::NoteViolations(_) => {}
                Edit::Declare(declare) => digest.add(&declare.source),
                Edit::CreateVersion(create) => digest.add(&CreateVersion { comment: "".into(), ..create.clone() }),
                Edit::PutSecret(put) => digest.add(&PutSecret { value: None, ..put.clone() }),
                Edit::PutGroup(put) => digest.add(&PutGroup { resource_version: None, ..put.clone() }),
                Edit::DeleteGroup { .. }
                | Edit::RollBackGroup { .. }
                | Edit::RetryGroup { .. }
                | Edit::SetLabels(_)
                | Edit::Steer { .. }
                | Edit::PauseAll
                | Edit::DeleteSecret { .. }
                | Edit::RenewSecret { .. } => digest.add(edit),
            }
        }
        digest.finish()
    }
}

impl Fleet {
    /// Returns the preconditions of a change, without their digest. `self` is the fleet after the change, and
    /// `protected` are the groups that demand approval.
    pub(super) fn preconditions(&self, before: &Self, change: &Change, protected: &[Arc<str>]) -> Preconditions {
        let mut groups: BTreeSet<_> = self.changed_groups(before).into_iter().chain(protected.to_vec()).collect();
        let mut agents = Vec::new();
        for uid in self.changed_agents(before) {
            let agent_groups = [before, self].map(|fleet| fleet.group_of(fleet.agent(uid)?));
            groups.extend(agent_groups.into_iter().flatten().map(|group| Arc::clone(&group.name)));
            agents.extend(
                self.agent(uid).map(|agent| SetLabels { agent: uid, labels: agent.profile.server_labels.clone() }),
            );
        }
        for edit in &change.edits {
            if let Edit::PutGroup(PutGroup { name, .. }) = edit {
                groups.insert(Arc::clone(name));
            } else if let Edit::Arrive(arrival) = edit {
                groups.insert(Arc::clone(&arrival.group));
            }
        }
        let changed_keys = self.secrets.changed_since(&before.secrets);
        let changed = changed_keys.iter().filter_map(|key| self.secrets.get(key).or(before.secrets.get(key)));
        let mut secrets: BTreeSet<_> = changed.map(|secret| (secret.team.clone(), Arc::clone(&secret.name))).collect();
        for group in groups.iter().filter_map(|name| self.group(name)) {
            let used = group.assigned.iter().flat_map(RevisionSpecRef::secrets);
            secrets.extend(used.map(|(name, _)| (group.team.clone(), Arc::clone(name))));
        }
        let mut memberships = Vec::new();
        for name in self.changed_groups(before) {
            let old = before.group(&name);
            let new = self.group(&name);
            if old.map(|group| group.membership()) != new.map(|group| group.membership()) {
                memberships.extend([old, new].into_iter().flatten().map(|group| Membership::of(group)));
            }
        }
        memberships.dedup();
        Preconditions {
            memberships: if encoded_bytes(&memberships) <= DESCRIPTION_BYTES_MAX { memberships } else { Vec::new() },
            alters_membership: self.has_other_membership_than(before),
            groups: groups.into_iter().collect(),
            configurations: self.changed_configurations(before),
            secrets: secrets.into_iter().collect(),
            agents,
            digest: [0; 32],
        }
    }

    /// Returns `true` if a group has been created or deleted since `before`, or selects other agents.
    pub fn has_other_membership_than(&self, before: &Self) -> bool {
        self.changed_groups(before).iter().any(|name| {
            let [old, new] = [before, self].map(|fleet| fleet.group(name).map(|group| group.membership()));
            old != new
        })
    }

    /// Returns the team that owns all that has changed since `before`, and also the groups `protected`.
    pub(super) fn sole_owner(&self, before: &Self, protected: &[Arc<str>]) -> Option<Arc<str>> {
        let mut owners = BTreeSet::new();
        let groups: Vec<_> = self.changed_groups(before).into_iter().chain(protected.to_vec()).collect();
        let configurations = self.changed_configurations(before);
        let agents = self.changed_agents(before);
        let secrets = self.secrets.changed_since(&before.secrets);
        for fleet in [before, self] {
            owners.extend(groups.iter().filter_map(|name| fleet.group(name)).map(|group| group.team.as_ref()));
            owners.extend(
                configurations
                    .iter()
                    .filter_map(|name| fleet.configuration(name))
                    .map(|configuration| configuration.team.as_ref()),
            );
            owners.extend(secrets.iter().filter_map(|key| fleet.secrets.get(key)).map(|secret| secret.team.as_ref()));
            owners.extend(agents.iter().filter_map(|uid| fleet.agent(*uid)).map(|agent| agent.team()));
        }
        if owners.len() == 1 { owners.pop_first().flatten().cloned() } else { None }
    }

    /// Returns the digest of the objects that `preconditions` name, for a request of `team`. The fleet must not have a
    /// team filter.
    pub(super) fn digest_of(&self, preconditions: &Preconditions, team: Option<&Arc<str>>) -> [u8; 32] {
        let mut digest = Digester::default();
        digest.add(&self.meta.lineage);
        for name in &preconditions.groups {
            // A new rollout takes over the plan of one that is under way.
            let planned = self.open_rollout(name).filter(|open| open.is_under_way() && open.staged_plan().is_some());
            let blocked_ids: Vec<_> = self.blocked_revisions(name).iter().map(|blocked| blocked.spec.id).collect();
            digest.add(&(
                self.group(name).map(|group| group.resource_version),
                planned.map(|rollout| rollout.id),
                blocked_ids,
            ));
        }
        for name in &preconditions.configurations {
            digest.add(&self.configuration(name).map(|configuration| {
                (&configuration.team, configuration.newest, configuration.versions.last().map(|version| version.hash))
            }));
        }
        for (team, name) in &preconditions.secrets {
            let value = self.secret(team.as_ref(), name).and_then(|secret| self.secret_value(secret.value));
            digest.add(&(value.map(|value| (value.id, &value.hosts)), self.keyring.newest_data_key()));
        }
        for SetLabels { agent, labels } in &preconditions.agents {
            digest.add(&self.agent(*agent).map(|old| {
                let new = old.with_server_labels(labels.clone());
                (&old.profile.server_labels, [&**old, &new].map(|agent| self.group_of(agent).map(|group| &group.name)))
            }));
        }
        if preconditions.alters_membership {
            let is_rival = |group: &&Arc<Group>| match &preconditions.memberships[..] {
                [] => team.is_none() || group.admits(team),
                memberships => memberships.iter().any(|membership| group.may_overlap(membership)),
            };
            for rival in self.groups.values().filter(is_rival) {
                digest.add(&(&rival.name, &rival.selector.source, rival.priority, &rival.admitted_teams));
            }
        }
        digest.finish()
    }
}
